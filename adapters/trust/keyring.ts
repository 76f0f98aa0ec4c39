/** What a server believes and proves with, as it is now. Ports ask for it each time, so a changed file needs no restart. */
import type { SecurityMode } from "../../kernel/security.ts";
import type { Certificate } from "./certificate.ts";
import type { ClusterKey } from "./cluster-key.ts";
import type { NamedToken } from "./page-token.ts";

export type Trusted = {
  readonly mode: SecurityMode;
  /** As in `Security`. */
  readonly follows?: true;
  /** All are accepted, the first one is used for sending. Empty only in mode `open`. */
  readonly keys: readonly ClusterKey[];
  /** Named page tokens. */
  readonly tokens?: readonly NamedToken[];
  /** Of the operator, for browsers and others that know an authority; programs of ciruela get the cluster's own. */
  readonly certificate: Certificate | null;
};

export const TRUSTS_ALL: Trusted = { mode: "open", keys: [], certificate: null };

export type Keyring = {
  now(): Trusted;
  replace(next: Trusted): void;
  /** Called after each change. */
  changed(listener: () => void): void;
};

export function createKeyring(first: Trusted = TRUSTS_ALL): Keyring {
  let trusted = first;
  const listeners: (() => void)[] = [];
  return {
    now: () => trusted,
    replace(next) {
      trusted = next;
      for (const listener of listeners) listener();
    },
    changed: (listener) => void listeners.push(listener),
  };
}
