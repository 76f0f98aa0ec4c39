/** Closes a kept-alive TLS session as soon as the key or token that authenticated it is revoked. */
import type { Duplex } from "node:stream";
import type { Keyring, Trusted } from "./keyring.ts";

type Counts = (trusted: Trusted) => boolean;

/** Registers a session. `counts` returns true while the session's most recent credentials are still valid. */
export type SessionWatch = (session: Duplex, counts: Counts) => void;

export function createSessionWatch(keyring: Keyring): SessionWatch {
  const sessions = new Map<Duplex, Counts>();
  keyring.onChange(() => {
    for (const [session, counts] of sessions) if (!counts(keyring.now())) session.destroy();
  });
  return (session, counts) => {
    if (session.destroyed) return;
    if (!sessions.has(session)) session.once("close", () => sessions.delete(session));
    sessions.set(session, counts);
  };
}
