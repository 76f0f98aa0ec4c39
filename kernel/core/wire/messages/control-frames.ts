/**
 * The control frames of the `multiplex` feature, which shares one connection between streams and status pages.
 *
 * A stream behaves like a connection of its own. Its frames are ordinary RPC frames without a prefix, so that block data is
 * never copied: a `Select` names the stream of all later frames in its direction. Both directions start at stream 0, which
 * stands for the connection itself.
 *
 * A control frame is `[3, checksum, body]`. Pages carry no signature, and a wrong stream number would misdirect responses,
 * so the checksum covers both. It detects corruption, not tampering.
 */
import { decodeCbor, encodeCbor } from "../cbor/codec.ts";
import { type Decoded, decodeFile, keyed, listOf, optional, union, where } from "../cbor/schema.ts";
import { bytes, machine, shortText, text, unsigned } from "../cbor/value-codecs.ts";
import { ENTRIES_MAX, REQUEST_ITEMS_MAX } from "../limits.ts";

/** Maximum number of open streams on a connection. */
export const STREAMS_MAX = 120;
/** Maximum number of pages that await their response on a connection. */
export const PAGES_IN_FLIGHT_MAX = 64;
/** Maximum length of a page's target. An HTTP request has the same limit for all of its headers. */
export const TARGET_LENGTH_MAX = 8 * 1024;
/** A larger page would delay the streams. Its response has the status `PAGE_TOO_LARGE`, and the client uses HTTP. */
export const MULTIPLEXED_PAGE_BYTES_MAX = 1024 * 1024;
/** Also the status of a page that the server has no memory to copy. */
export const PAGE_TOO_LARGE = 413;
/** A server with more peers names none, because a client does not connect to all servers of a large cluster. */
export const NAMED_PEERS_MAX = 7;

const CONTROL = 3;

const firstId = where(unsigned, (id) => id <= Number.MAX_SAFE_INTEGER - PAGES_IN_FLIGHT_MAX);
const target = where(text, ({ length }) => length <= TARGET_LENGTH_MAX);

const CONTROL_MESSAGE = union({
  /** From a client, the first `Select` of a number opens that stream. Numbers are opened in ascending order. */
  Select: { stream: unsigned },
  /** A client has finished with a stream, or a server has no capacity for it. */
  Close: { stream: unsigned },
  /** Requests status pages. They have consecutive IDs from `first`, and each gets its own response, in any order. */
  GetPages: { first: firstId, targets: listOf(target, PAGES_IN_FLIGHT_MAX) },
  /** The fields are those of the HTTP response. `body` is empty unless the status is 200. */
  Page: {
    id: unsigned,
    status: unsigned,
    machine: keyed("machine_id", optional(machine)),
    date: optional(unsigned),
    body: bytes,
  },
  /** A server's first frame: the `IP:PORT` of its peers. */
  Peers: { addresses: listOf(shortText, NAMED_PEERS_MAX) },
  /** The fingerprints of the accepted cluster keys, sent to an authenticated user whenever they change. */
  Keys: { fingerprints: listOf(shortText, ENTRIES_MAX) },
});
export type ControlMessage = Decoded<typeof CONTROL_MESSAGE>;

export function isControlFrame(frame: Uint8Array): boolean {
  return frame[1] === CONTROL;
}

export function encodeControlFrame(message: ControlMessage): Uint8Array<ArrayBuffer> {
  const body = encodeCbor(CONTROL_MESSAGE.encode(message));
  return encodeCbor([CONTROL, fnv1a(body), body]);
}

/** Returns null for an invalid frame, after which the connection must be closed. */
export function decodeControlFrame(frame: Uint8Array): ControlMessage | null {
  const decoded = decodeCbor(frame, "refuse", REQUEST_ITEMS_MAX);
  const [, checksum, body] = decoded.ok && Array.isArray(decoded.value) ? (decoded.value as unknown[]) : [];
  if (!(body instanceof Uint8Array) || checksum !== fnv1a(body)) return null;
  return decodeFile(CONTROL_MESSAGE, body, REQUEST_ITEMS_MAX);
}

/** The streams to which the frames of each direction of a connection currently belong. */
export type StreamSelection = { sending: number; receiving: number };

/** Returns the control frames that must precede a frame of this stream. */
export function selectStream(selection: StreamSelection, stream: number): readonly Uint8Array[] {
  if (selection.sending === stream) return [];
  selection.sending = stream;
  return [encodeControlFrame({ kind: "Select", stream })];
}

function fnv1a(data: Uint8Array): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < data.length; at++) hash = Math.imul(hash ^ (data[at] ?? 0), 0x01000193);
  return hash >>> 0;
}
