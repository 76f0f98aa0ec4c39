/**
 * Opens TLS sessions to servers. Which server it is follows from the public key of its certificate alone: authority, names and
 * dates are not looked at.
 */
import { X509Certificate } from "node:crypto";
import { connect } from "node:net";
import { connect as secure, type SecureVersion, type TLSSocket } from "node:tls";
import type { Address } from "../../kernel/ids.ts";
import type { KeyId } from "../../kernel/security.ts";
import { splitAddress } from "../net/address.ts";
import { startTimeout } from "../net/timeout.ts";
import { fingerprintOf } from "./cluster-key.ts";

/** Of connection and handshake together: two retransmissions of a lost SYN. */
const HANDSHAKE_MS = 3_000;
export const TLS_VERSION: SecureVersion = "TLSv1.3";
/** The fastest one first, where a processor has instructions for AES. */
export const TLS_CIPHERS = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";

/** Node would read the certificates of all authorities first, which takes longer than the whole handshake. */
export const NO_AUTHORITIES: string[] = [];

/** The cause of an error: a program has answered, and begins no session. */
export const NO_SESSION = "no_session";

/** The cause of an error: nothing has answered in time. */
const NO_ANSWER = "no_answer";

export function isUnanswered(error: unknown): boolean {
  return error instanceof Error && error.cause === NO_ANSWER;
}

export type Connected = {
  readonly socket: TLSSocket;
  /** Fingerprint of the server's public key, whose private part it has. */
  readonly server: KeyId;
};

export type ConnectOptions = {
  readonly address: Address;
  readonly localAddress: string | undefined;
  /** Of the key whose certificate the server is to show; without it the server chooses. */
  readonly serverName?: string | undefined;
};

/** Rejects when there is no session in time. The caller looks at `server` before it says anything. */
export async function connectTls({ address, localAddress, serverName }: ConnectOptions): Promise<Connected> {
  const { host, port } = splitAddress(address);
  const raw = connect({ host, port, noDelay: true, ...(localAddress === undefined ? {} : { localAddress }) });
  const socket = secure({
    socket: raw,
    minVersion: TLS_VERSION,
    ciphers: TLS_CIPHERS,
    rejectUnauthorized: false,
    ca: NO_AUTHORITIES,
    ...(serverName === undefined ? {} : { servername: serverName }),
  });
  return new Promise((opened, failed) => {
    const cancelTimeout = startTimeout(HANDSHAKE_MS, () => {
      socket.destroy(
        new Error(`${address} did not complete the TLS handshake within ${HANDSHAKE_MS} ms`, {
          cause: NO_ANSWER,
        }),
      );
    });
    const closed = (): void =>
      failed(new Error(`${address} closed the connection during the TLS handshake`, { cause: NO_SESSION }));
    socket.once("error", failed);
    socket.once("close", closed);
    socket.once("secureConnect", () => {
      cancelTimeout();
      socket.off("close", closed);
      socket.off("error", failed);
      socket.on("error", () => socket.destroy()); // until its user listens
      opened({ socket, server: keyOf(socket) });
    });
    socket.once("close", cancelTimeout);
  });
}

function keyOf(socket: TLSSocket): KeyId {
  const { raw } = socket.getPeerCertificate();
  return fingerprintOf(new X509Certificate(raw).publicKey.export({ type: "spki", format: "der" }));
}
