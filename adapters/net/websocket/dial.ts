/** Opens an outgoing WebSocket connection, in plaintext or inside a TLS session. */
import { randomFillSync } from "node:crypto";
import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import { WebSocket } from "ws";
import { FEATURES_HEADER } from "../../../kernel/core/features/handshake-header.ts";
import type { Address } from "../../../kernel/core/model/ids.ts";
import { FRAME_BYTES_MAX } from "../../../kernel/core/wire/limits.ts";
import type { TlsSession } from "../tls/dialler.ts";
import { PROOF_HEADER } from "../../crypto/auth/proof-header.ts";
import type { Tunnel } from "../proxy/tunnel.ts";

export const FRAGMENTS_MAX = 16; // Our protocol never fragments messages, but RFC 6455 allows it.

/** The request header that carries a first frame, in Base64. */
const EARLY_FRAME_HEADER = "ciruela-frame";

export type DialOptions = {
  readonly address: Address;
  readonly localAddress: string | undefined;
  /** The protocol features that this side offers. */
  readonly offer: string;
  readonly headers: Readonly<Record<string, string>>;
  /** Returns the features that the remote side offers, once it has responded. */
  readonly remoteOffer: () => string | undefined;
  /** Returns the frame to send with the upgrade request, if there is one. */
  readonly earlyFrame: () => Uint8Array | null;
  /** Opens the TLS session, or is null for a plaintext connection. */
  readonly session: (() => Promise<TlsSession>) | null;
  /** Opens a plaintext connection through a proxy. */
  readonly tunnel?: Tunnel | undefined;
};

/**
 * Starts opening a WebSocket connection. Returns null if the address cannot be written as a URL: an IPv6 address with a
 * zone, or a port above 65535.
 */
export function dialSocket({
  address,
  localAddress,
  offer,
  headers,
  remoteOffer,
  earlyFrame,
  session,
  tunnel,
}: DialOptions): WebSocket | null {
  const url = `ws://${address}/`;
  if (!URL.canParse(url)) return null;
  const connection = session?.() ?? tunnel?.(address).then((socket) => ({ socket, proof: null }));
  return new WebSocket(url, {
    generateMask: (key) => maskKey(key, remoteOffer()),
    perMessageDeflate: false,
    maxPayload: FRAME_BYTES_MAX,
    maxFragments: FRAGMENTS_MAX,
    autoPong: false,
    localAddress,
    headers: {
      ...headers,
      host: "ciruela_internal",
      origin: "http://ciruela_internal/",
      ...(offer === "" ? {} : { [FEATURES_HEADER]: offer }),
    },
    ...(connection === undefined ? {} : overConnection(connection)),
    finishRequest(request) {
      const finish = (proof: string | null): void => {
        if (request.destroyed) return;
        const frame = earlyFrame();
        if (frame !== null) request.setHeader(EARLY_FRAME_HEADER, Buffer.from(frame).toString("base64"));
        if (proof !== null) request.setHeader(PROOF_HEADER, proof);
        request.end();
      };
      // The request waits for the connection, so that it can carry the pages that are requested meanwhile. An error of
      // the TLS session or the tunnel is reported through `createConnection`.
      if (connection !== undefined) connection.then(({ proof }) => finish(proof)).catch(() => {});
      else request.once("socket", (socket) => socket.once("connect", () => finish(null)));
    },
  });
}

function overConnection(session: Promise<{ readonly socket: Socket }>): WebSocket.ClientOptions {
  return {
    createConnection: ((_: unknown, created: (error: Error | null, socket?: Socket) => void) => {
      session.then(({ socket }) => created(null, socket), created);
    }) as never, // `ws` passes this to node:http, which allows an asynchronous callback.
  };
}

/**
 * Chooses the mask of an outgoing frame. Masking exists to stop web pages from sending bytes that a proxy mistakes for
 * HTTP, and no web page is involved here. If the server offers features, we use the all-zero key, so that neither side
 * spends time on masking.
 */
function maskKey(key: Buffer, offer: string | undefined): void {
  if (offer === undefined) randomFillSync(key);
  else key.fill(0);
}

export function featureOfferOf({ headers }: IncomingMessage): string | undefined {
  const offer = headers[FEATURES_HEADER];
  return Array.isArray(offer) ? offer.join() : offer;
}

export function earlyFrameOf({ headers }: IncomingMessage): Buffer | null {
  const text = headers[EARLY_FRAME_HEADER];
  return typeof text === "string" ? Buffer.from(text, "base64") : null;
}
