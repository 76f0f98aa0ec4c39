/** Which keys and mode a server has, by the lines of a script. */
import { OPEN, type Security } from "../../kernel/security.ts";
import { keyNamed } from "../network/secrets.ts";
import type { SecureVerb } from "../script/life.ts";
import type { Script } from "../script/script.ts";

/** Lines of the beginning count before any server starts. */
export function securedAtFirst({ lines }: Script): SecureVerb[] {
  return lines.flatMap(({ at, verb }) => (at === 0 && verb.kind === "secure" ? [verb] : []));
}

/** What the last line says that is about this server. One of 0.6.12 knows no keys. */
export function securityOf(secured: readonly SecureVerb[], name: string, isOld: boolean): Security {
  const last = secured.findLast(({ host }) => host === "*" || host === name);
  if (last === undefined || isOld) return OPEN;
  return {
    mode: last.mode,
    keys: last.keys.map(keyNamed),
    ...(last.follows === true ? { follows: true } : {}),
  };
}
