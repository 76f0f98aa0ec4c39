/**
 * Opens TLS sessions to servers. A server is identified only by the public key in its certificate; the issuer, names
 * and dates are ignored.
 */
import { X509Certificate } from "node:crypto";
import { connect } from "node:net";
import { connect as secure, type SecureVersion, type TLSSocket } from "node:tls";
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { KeyId } from "../../../kernel/boundary/security-mode.ts";
import { splitAddress } from "../address.ts";
import { startTimeout } from "../pause-aware-timeout.ts";
import type { Tunnel } from "../proxy/tunnel.ts";
import { clusterFingerprintOf } from "../../crypto/auth/cluster-key.ts";
import { destroyOnAbort } from "../abort.ts";

/** Time limit for the TCP and TLS handshakes together. It allows for two retransmissions of a lost SYN. */
const HANDSHAKE_TIMEOUT_MS = 3_000;
export const TLS_VERSION: SecureVersion = "TLSv1.3";
/** Cipher suites, fastest first on a CPU with AES instructions. */
export const TLS_CIPHERS = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";

/** An empty CA list. Otherwise Node loads all root certificates, which takes longer than the whole handshake. */
export const NO_AUTHORITIES: string[] = [];

/** Error cause for a handshake that timed out. */
const TIMED_OUT = "no_answer";

export function isHandshakeTimeout(error: unknown): boolean {
  return error instanceof Error && error.cause === TIMED_OUT;
}

export type TlsConnection = {
  readonly socket: TLSSocket;
  /** Fingerprint of the server's public key. The handshake has proved that it holds the private key. */
  readonly server: KeyId;
};

export type TlsConnectOptions = {
  readonly address: Address;
  readonly localAddress: string | undefined;
  /**
   * The SNI name that selects the cluster key whose certificate the server should present. If absent, the server
   * chooses.
   */
  readonly serverName?: string | undefined;
  readonly tunnel?: Tunnel | undefined;
  /** Closes the connection, during or after the handshake. */
  readonly signal?: AbortSignal | undefined;
};

/**
 * Opens a TLS connection, and rejects if the handshake fails or times out. Before sending anything, the caller must
 * check the key fingerprint in the result's `server` field.
 */
export async function connectTls({
  address,
  localAddress,
  serverName,
  tunnel,
  signal,
}: TlsConnectOptions): Promise<TlsConnection> {
  signal?.throwIfAborted();
  const { host, port } = splitAddress(address);
  const raw =
    tunnel !== undefined
      ? await tunnel(address)
      : connect({ host, port, noDelay: true, ...(localAddress === undefined ? {} : { localAddress }) });
  const socket = secure({
    socket: raw,
    minVersion: TLS_VERSION,
    ciphers: TLS_CIPHERS,
    rejectUnauthorized: false,
    ca: NO_AUTHORITIES,
    ...(serverName === undefined ? {} : { servername: serverName }),
  });
  destroyOnAbort(socket, signal);
  return new Promise((opened, failed) => {
    const cancelTimeout = startTimeout(HANDSHAKE_TIMEOUT_MS, () => {
      socket.destroy(
        new Error(`${address} did not complete the TLS handshake within ${HANDSHAKE_TIMEOUT_MS} ms`, {
          cause: TIMED_OUT,
        }),
      );
    });
    const closed = (): void => failed(new Error(`${address} closed the connection during the TLS handshake`));
    socket.once("error", failed);
    socket.once("close", closed);
    socket.once("secureConnect", () => {
      cancelTimeout();
      socket.off("close", closed);
      socket.off("error", failed);
      socket.on("error", () => socket.destroy()); // Needed until the caller adds its own error listener.
      opened({ socket, server: serverFingerprintOf(socket) });
    });
    socket.once("close", cancelTimeout);
  });
}

export function serverFingerprintOf(socket: TLSSocket): KeyId {
  const { raw } = socket.getPeerCertificate();
  return clusterFingerprintOf(new X509Certificate(raw).publicKey.export({ type: "spki", format: "der" }));
}
