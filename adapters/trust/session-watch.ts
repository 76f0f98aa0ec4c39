/** TLS sessions stay for the next request. Each ends as soon as the key or token that has opened it is removed. */
import type { Duplex } from "node:stream";
import type { Keyring, Trusted } from "./keyring.ts";

type Counts = (trusted: Trusted) => boolean;

/** @param counts  whether the last proof of this session still counts */
export type SessionWatch = (session: Duplex, counts: Counts) => void;

export function createSessionWatch(keyring: Keyring): SessionWatch {
  const sessions = new Map<Duplex, Counts>();
  keyring.changed(() => {
    for (const [session, counts] of sessions) if (!counts(keyring.now())) session.destroy();
  });
  return (session, counts) => {
    if (session.destroyed) return;
    if (!sessions.has(session)) session.once("close", () => sessions.delete(session));
    sessions.set(session, counts);
  };
}
