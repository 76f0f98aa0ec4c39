/**
 * The interface for opening TLS sessions. Servers and clients each have an implementation, which decides which servers
 * to trust.
 */
import type { IncomingMessage } from "node:http";
import type { TLSSocket } from "node:tls";
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { AuthProof } from "../../../kernel/boundary/security-mode.ts";
import type { Tunnel } from "../proxy/tunnel.ts";

/**
 * Response header for authenticated clients: the space-separated fingerprints of all cluster keys that the server
 * accepts.
 */
export const CLUSTERS_HEADER = "ciruela-clusters";

/**
 * A client sends this header with a plaintext request if it would rather use TLS. A mixed server then responds as a
 * closed one does, and repeats the header to show that it would also accept plaintext.
 */
export const OPTIONAL_TLS_HEADER = "ciruela-optional-tls";

export type TlsSession = {
  readonly socket: TLSSocket;
  /** The identity that the remote server has proved. */
  readonly proved: AuthProof | null;
  /** The `ciruela-proof` header for requests in this session, or null if this side does not authenticate. */
  readonly proof: string | null;
};

export type Dialler = {
  /** Opens connections through a proxy. `open` already uses it; a caller needs it only for plaintext. */
  readonly tunnel?: Tunnel | undefined;
  /** True if every server that offers TLS should be reached with it. */
  readonly prefersTls?: boolean;
  /**
   * Returns true if a connection to this address should use TLS. `requested` is true if the state machine has requested
   * TLS for it.
   */
  wantsTls(address: Address, requested: boolean): boolean;
  /** Called when a server rejects a plaintext request because it requires or offers TLS. Returns true to retry with TLS. */
  plainRefused(address: Address, isOptional: boolean): boolean;
  /** Called when a server responds with 401 over TLS. Returns true to retry in a new session with a different proof. */
  proofRefused?(address: Address): boolean;
  /** Called with the `ciruela-clusters` header of a TLS response, which lists all keys that the server accepts. */
  acceptsKeys?(address: Address, fingerprints: string): void;
  /**
   * Opens a session. Rejects if the handshake times out or the server is not trusted. This may prompt the user for a
   * passphrase, so callers must start their own timeouts only once it resolves.
   */
  open(address: Address, localAddress: string | undefined): Promise<TlsSession>;
};

/** Returns the headers that a request without TLS carries. */
export function plaintextHeadersOf(dialler: Dialler | undefined): Readonly<Record<string, string>> {
  return dialler?.prefersTls === true ? { [OPTIONAL_TLS_HEADER]: "1" } : {};
}

/** Returns true if a rejected request should be retried, with TLS or with a different proof. */
export function shouldRetryRequest(
  dialler: Dialler,
  address: Address,
  { statusCode: status, headers }: IncomingMessage,
  isSecure: boolean,
): boolean {
  if (status === 426) return !isSecure && dialler.plainRefused(address, OPTIONAL_TLS_HEADER in headers);
  return status === 401 && isSecure && dialler.proofRefused?.(address) === true;
}

/**
 * Passes a response's cluster keys to the dialler. Use only over TLS, since an attacker could add a key to a plaintext
 * response.
 */
export function learnClusterKeys(
  dialler: Dialler | undefined,
  address: Address,
  { headers }: IncomingMessage,
): void {
  const keys = headers[CLUSTERS_HEADER];
  if (typeof keys === "string") dialler?.acceptsKeys?.(address, keys);
}
