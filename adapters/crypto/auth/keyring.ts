/**
 * Holds a server's current security mode, cluster keys, tokens and certificate. Adapters read it on every use, so that
 * a changed file takes effect without a restart.
 */
import type { SecurityMode } from "../../../kernel/boundary/security-mode.ts";
import type { TlsCertificate } from "./self-signed-certificate.ts";
import type { ClusterKey } from "./cluster-key.ts";
import type { NamedToken } from "./page-token.ts";

export type ServerCredentials = {
  readonly mode: SecurityMode;
  /**
   * The cluster keys. The server accepts all of them and sends with the first. The list is empty only in `open` mode.
   */
  readonly keys: readonly ClusterKey[];
  /** The named tokens that grant access to the status pages. */
  readonly tokens?: readonly NamedToken[];
  /**
   * The operator's CA-signed certificate, for browsers. Ciruela clients and servers always get the cluster key's
   * certificate.
   */
  readonly certificate: TlsCertificate | null;
};

export const OPEN_MODE_CREDENTIALS: ServerCredentials = { mode: "open", keys: [], certificate: null };

export type Keyring = {
  now(): ServerCredentials;
  replace(next: ServerCredentials): void;
  /** Registers a listener that is called whenever the server's credentials change. */
  onChange(listener: () => void): void;
};

export function createKeyring(initial: ServerCredentials = OPEN_MODE_CREDENTIALS): Keyring {
  let credentials = initial;
  const listeners: (() => void)[] = [];
  return {
    now: () => credentials,
    replace(next) {
      credentials = next;
      for (const listener of listeners) listener();
    },
    onChange: (listener) => void listeners.push(listener),
  };
}
