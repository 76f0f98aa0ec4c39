/**
 * Encodes RPC messages as frames, and decodes frames into messages.
 *
 * An invalid frame is rejected with a reason code. If its request ID is readable, the error includes it, so that we can
 * still respond to an invalid request, or fail our own request whose response is invalid.
 */
import { unreachable } from "../../base/assert.ts";
import { decodeCbor, encodeCbor, encodeCborEndingIn, encodeCborEndingInMap } from "../cbor/codec.ts";
import { BAD_FIELD, Malformed, type MalformedReason } from "../cbor/schema.ts";
import type { CborError } from "../cbor/validator.ts";
import { readUnsigned, truncateText } from "../cbor/value-codecs.ts";
import { readDataEncoding, withDataEncoding } from "../compression.ts";
import { encodeListingCached } from "../files/state-file.ts";
import { CBOR_ITEMS_MAX, REQUEST_ITEMS_MAX } from "../limits.ts";
import {
  type Message,
  NOTIFICATIONS,
  type RequestId,
  REQUESTS,
  type Response,
  type ResponseMessage,
  RESPONSES,
} from "./message-types.ts";
import { listingRequestIdOf, readStreamedListing } from "./streaming-listing.ts";

export type FrameError = CborError | MalformedReason;

/**
 * Identifies the request that an invalid frame belongs to: either an incoming request, or the response to one of ours.
 */
export type FrameRequestRef = { readonly kind: "request" | "response"; readonly id: RequestId };

export type DecodedFrame =
  | { readonly ok: true; readonly message: Message }
  | {
      readonly ok: false;
      readonly code: FrameError;
      readonly detail: string;
      readonly about: FrameRequestRef | null;
    };

const NOTIFICATION = 0;
const REQUEST = 1;
const RESPONSE = 2;

/** Returns true if the frame is a response. This lets callers drop unsolicited responses without decoding them. */
export function isResponse(bytes: Uint8Array): boolean {
  return bytes[1] === RESPONSE; // the message kind follows the one-byte array header
}

export function isRequest(bytes: Uint8Array): boolean {
  return bytes[1] === REQUEST;
}

/**
 * Returns the ID of a request or response that `encodeFrame` has produced, without decoding its body. For any other bytes, the
 * number has no meaning.
 */
export function peekRequestId(bytes: Uint8Array): number {
  const at = 3 + ((bytes[2] ?? 0) & 0x1f); // Every type name is short enough for a one-byte header.
  const head = bytes[at] ?? 0;
  if (head < 24) return head;
  return bytes.subarray(at + 1, at + 1 + 2 ** (head & 3)).reduce((id, byte) => id * 256 + byte, 0);
}

export function decodeFrame(bytes: Uint8Array): DecodedFrame {
  const streamed = readStreamedListing(bytes);
  const decoded = decodeMessage(streamed?.head ?? bytes);
  if (streamed === null || !decoded.ok || decoded.message.kind !== "response") return decoded;
  const { id, response } = decoded.message;
  if (response.type !== "GetBaseDir") return decoded;
  return {
    ok: true,
    message: { kind: "response", id, response: { ...response, listing: streamed.listing } },
  };
}

function decodeMessage(bytes: Uint8Array): DecodedFrame {
  const decoded = decodeCbor(bytes, "refuse", isResponse(bytes) ? CBOR_ITEMS_MAX : REQUEST_ITEMS_MAX);
  if (!decoded.ok) {
    const id = listingRequestIdOf(bytes);
    const about: FrameRequestRef | null = id === null ? null : { kind: "response", id };
    return { ok: false, code: decoded.code, detail: decoded.detail, about };
  }
  const frame = decoded.value;
  if (!Array.isArray(frame)) return unknownMessage("not an array");
  const [kind, type] = frame as readonly unknown[];
  if (typeof type !== "string") return unknownMessage("no type");
  if (kind === NOTIFICATION && frame.length === 3) {
    const notification = NOTIFICATIONS.decode(type, frame[2]);
    return notification instanceof Malformed
      ? malformedMessage(notification, type, null)
      : { ok: true, message: { kind: "notification", notification } };
  }
  const id = readUnsigned(frame[2]);
  if (id === null || frame.length !== 4) return unknownMessage(truncateText(type));
  if (kind === REQUEST) {
    const request = REQUESTS.decode(type, frame[3]);
    return request instanceof Malformed
      ? malformedMessage(request, type, { kind: "request", id })
      : { ok: true, message: { kind: "request", id, request } };
  }
  if (kind !== RESPONSE) return unknownMessage(truncateText(type));
  const response = readResponse(type, frame[3]);
  const about = { kind: "response", id } as const;
  if (response instanceof Malformed) return malformedMessage(response, type, about);
  const encoding = readDataEncoding(response, frame[3]);
  if (encoding === undefined) return malformedMessage(BAD_FIELD, type, about);
  return { ok: true, message: encoding === null ? { ...about, response } : { ...about, response, encoding } };
}

function unknownMessage(detail: string): DecodedFrame {
  return { ok: false, code: "unknown_message", detail, about: null };
}

function malformedMessage(
  { malformed }: Malformed,
  type: string,
  about: FrameRequestRef | null,
): DecodedFrame {
  return { ok: false, code: malformed, detail: truncateText(type), about };
}

function readResponse(type: string, body: unknown): Response | Malformed {
  if (type !== "Error") return RESPONSES.decode(type, body);
  return typeof body === "string" ? { type, text: truncateText(body) } : BAD_FIELD;
}

export function encodeFrame(message: Message): Uint8Array<ArrayBuffer> {
  switch (message.kind) {
    case "request":
      return encodeCbor([REQUEST, message.request.type, message.id, REQUESTS.encode(message.request)]);
    case "response":
      return encodeResponse(message);
    case "notification":
      return encodeCbor([
        NOTIFICATION,
        message.notification.type,
        NOTIFICATIONS.encode(message.notification),
      ]);
    default:
      return unreachable(message);
  }
}

function encodeResponse({ id, response, encoding }: ResponseMessage): Uint8Array<ArrayBuffer> {
  if (response.type === "Error") return encodeCbor([RESPONSE, response.type, id, response.text]);
  const body = RESPONSES.encode(response);
  if (isBulk(response)) body.set("data", NO_BYTES); // a placeholder for the bytes that are appended below
  const frame = [RESPONSE, response.type, id, withDataEncoding(body, encoding)];
  if (response.type === "GetBaseDir")
    return encodeCborEndingInMap(frame, encodeListingCached(response.listing));
  return isBulk(response) ? encodeCborEndingIn(frame, response.data) : encodeCbor(frame);
}

function isBulk(response: Response): response is Extract<Response, { readonly data: Uint8Array }> {
  return response.type === "GetBlock" || response.type === "GetBlocks" || response.type === "GetIndex";
}

const NO_BYTES = new Uint8Array();
