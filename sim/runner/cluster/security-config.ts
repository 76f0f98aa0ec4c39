/** Derives a server's security mode and cluster keys from the `secure` lines of a script. */
import { OPEN_SECURITY, type Security } from "../../../kernel/boundary/security-mode.ts";
import { fakeKeyId } from "../../world/network/fake-crypto.ts";
import type { SecureVerb } from "../../scenarios/script/operator-verbs.ts";
import type { Script } from "../../scenarios/script/script.ts";

/** Returns the `secure` actions at time zero, which apply before any server starts. */
export function initialSecureActions({ lines }: Script): SecureVerb[] {
  return lines.flatMap(({ at, verb }) => (at === 0 && verb.kind === "secure" ? [verb] : []));
}

/** Returns the settings of the last `secure` action that applies to this server. A 0.6.12 server is always open. */
export function scriptedSecurityOf(
  actions: readonly SecureVerb[],
  name: string,
  isLegacy: boolean,
): Security {
  const last = actions.findLast(({ host }) => host === "*" || host === name);
  if (last === undefined || isLegacy) return OPEN_SECURITY;
  return {
    mode: last.mode,
    keys: last.keys.map(fakeKeyId),
    ...(last.follows === true ? { follows: true } : {}),
  };
}
