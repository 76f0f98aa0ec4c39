/**
 * Holds a server's current security mode, cluster keys, tokens and certificate. Adapters read it on every use, so that
 * a changed file takes effect without a restart.
 */
import type { SecurityMode } from "../../kernel/security.ts";
import type { Certificate } from "./certificate.ts";
import type { ClusterKey } from "./cluster-key.ts";
import type { NamedToken } from "./page-token.ts";

export type Trusted = {
  readonly mode: SecurityMode;
  /** Set while a new server waits to adopt the security mode of its peers. See `Security`. */
  readonly follows?: true;
  /** All these keys are accepted, and the first is used for sending. Empty only in `open` mode. */
  readonly keys: readonly ClusterKey[];
  /** The named tokens that grant access to the status pages. */
  readonly tokens?: readonly NamedToken[];
  /**
   * The operator's CA-signed certificate, for browsers. Ciruela clients and servers always get the cluster key's
   * certificate.
   */
  readonly certificate: Certificate | null;
};

export const TRUSTS_ALL: Trusted = { mode: "open", keys: [], certificate: null };

export type Keyring = {
  now(): Trusted;
  replace(next: Trusted): void;
  /** Registers a listener that is called after each change. */
  onChange(listener: () => void): void;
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
    onChange: (listener) => void listeners.push(listener),
  };
}
