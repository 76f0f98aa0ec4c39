/** Derives a server's security mode and cluster keys from the `secure` lines of a script. */
import { OPEN, type Security } from "../../kernel/security.ts";
import { keyNamed } from "../network/secrets.ts";
import type { SecureVerb } from "../script/life.ts";
import type { Script } from "../script/script.ts";

/** Returns the `secure` actions at time zero, which apply before any server starts. */
export function securedAtFirst({ lines }: Script): SecureVerb[] {
  return lines.flatMap(({ at, verb }) => (at === 0 && verb.kind === "secure" ? [verb] : []));
}

/** Returns the settings of the last `secure` action that applies to this server. A 0.6.12 server is always open. */
export function securityOf(secured: readonly SecureVerb[], name: string, isOld: boolean): Security {
  const last = secured.findLast(({ host }) => host === "*" || host === name);
  if (last === undefined || isOld) return OPEN;
  return {
    mode: last.mode,
    keys: last.keys.map(keyNamed),
    ...(last.follows === true ? { follows: true } : {}),
  };
}
