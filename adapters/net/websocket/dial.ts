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

export type DialOptions = {
  readonly address: Address;
  readonly localAddress: string | undefined;
  /** The protocol features that this side offers. */
  readonly offer: string;
  /** Returns the features that the remote side offers, once it has responded. */
  readonly remoteOffer: () => string | undefined;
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
  remoteOffer,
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
      host: "ciruela_internal",
      origin: "http://ciruela_internal/",
      ...(offer === "" ? {} : { [FEATURES_HEADER]: offer }),
    },
    ...(connection === undefined ? {} : overConnection(connection)),
  });
}

/** Delays the upgrade request until the TLS session or tunnel is ready, and adds the session's proof as a header. */
function overConnection(
  session: Promise<Pick<TlsSession, "proof"> & { readonly socket: Socket }>,
): WebSocket.ClientOptions {
  return {
    createConnection: ((_: unknown, created: (error: Error | null, socket?: Socket) => void) => {
      session.then(({ socket }) => created(null, socket), created);
    }) as never, // `ws` passes this to node:http, which allows an asynchronous callback.
    finishRequest(request) {
      session.then(
        ({ proof }) => {
          if (proof !== null) request.setHeader(PROOF_HEADER, proof);
          request.end();
        },
        () => {}, // The error is reported through `created`.
      );
    },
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
