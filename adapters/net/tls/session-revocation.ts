/** Closes a kept-alive TLS session as soon as the key or token that authenticated it is revoked. */
import type { Duplex } from "node:stream";
import type { Keyring, ServerCredentials } from "../../crypto/auth/keyring.ts";

type ValidityCheck = (credentials: ServerCredentials) => boolean;

/** Registers a session. `isStillValid` returns true while the session's most recent credentials are still valid. */
export type SessionWatch = (session: Duplex, isStillValid: ValidityCheck) => void;

export function createSessionWatch(keyring: Keyring): SessionWatch {
  const sessions = new Map<Duplex, ValidityCheck>();
  keyring.onChange(() => {
    for (const [session, isStillValid] of sessions) if (!isStillValid(keyring.now())) session.destroy();
  });
  return (session, isStillValid) => {
    if (session.destroyed) return;
    if (!sessions.has(session)) session.once("close", () => sessions.delete(session));
    sessions.set(session, isStillValid);
  };
}
