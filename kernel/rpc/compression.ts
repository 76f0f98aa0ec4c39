/**
 * Compression of responses that carry indexes or blocks (the `compression` feature).
 *
 *   responder: response -> `compress` effect -> `compressed` event -> frame
 *   requester: frame -> length checked -> `decompress` effect -> `decompressed` event -> response
 *
 * Each response is one brotli stream, so a connection keeps no compression state. A responder starts at the highest
 * level, because a short transfer ends before the link can be measured. The requester measures the link
 * (`link-speed.ts`), and asks for a lower level if the CPU would be the bottleneck.
 *
 * Only the response to an outstanding request is decompressed, and only if its declared length is plausible. The
 * request stays outstanding meanwhile, so timeouts and closed connections need no special case.
 *
 * Never inspect the data here. A flight recording replaces it with zeros, and its replay must decide the same.
 */
import type { Effect } from "../boundary/effect.ts";
import type { Event } from "../boundary/event.ts";
import { registerOperation, takeOperation } from "../boundary/pending-operations.ts";
import type { ConnId, MonoMs } from "../core/model/ids.ts";
import { type CompressedData, type DataResponse, isCompressible } from "../core/wire/compression.ts";
import { COMPRESSION_LEVEL_MAX, LARGE_RESPONSE_BYTES_MAX } from "../core/wire/limits.ts";
import type { RequestId, Response, ResponseMessage } from "../core/wire/messages/message-types.ts";
import { type ConnectionTable, connSupports, sendRpcMessage } from "./connections.ts";
import { compressionRatioOf, type LinkEstimate, recordResponse, speedOf } from "./link-speed.ts";
import type { RateLimit } from "./rate-limiter.ts";

const BYTES_PER_MS_PER_MBIT = 125;
/**
 * The brotli level for links below each speed, in bytes per millisecond. On text, one core compresses about 40 MB/s at
 * level 5, 120 MB/s at level 2 and 250 MB/s at level 1. Faster links are not compressed.
 */
const LEVELS_BY_SPEED = [
  { below: 150 * BYTES_PER_MS_PER_MBIT, level: COMPRESSION_LEVEL_MAX },
  { below: 400 * BYTES_PER_MS_PER_MBIT, level: 2 },
  { below: 800 * BYTES_PER_MS_PER_MBIT, level: 1 },
] as const;
/**
 * On a loopback connection, both ends compete for the same CPUs, whose delays then look like a slow link. One response
 * above this speed therefore shows that there is no slow tunnel behind the address, and the link counts as unlimited.
 */
const LOOPBACK_SPEED_MIN = 150 * BYTES_PER_MS_PER_MBIT;
const LOOPBACK_ADDRESS = /^(127\.|\[::1\])/;
/** The level rises again only if the link is slower than a threshold by this factor, so that it does not oscillate. */
const HYSTERESIS = 2;
/** Shorter data saves too little to be worth a trip to another thread. */
const DATA_BYTES_MIN = 256;
/** An index consists mostly of hashes, on which higher levels take up to ten times as long and give a larger result. */
const INDEX_LEVEL_MAX = 1;
/** Limit on the total declared length of the responses that are being decompressed. It fits the largest index. */
const DECOMPRESSING_BYTES_MAX = 128 * 1024 * 1024;

/** Returns the level for a link of this speed, in bytes per millisecond. Level 0 means no compression. */
function levelForSpeed(speed: number): number {
  return LEVELS_BY_SPEED.find(({ below }) => speed < below)?.level ?? 0;
}

/**
 * Returns the level at which to compress a response, or 0 to send it as it is.
 * @param uploadRate  our own bandwidth limit, which short bursts would hide from the requester
 */
export function compressionLevelFor<Tag>(
  table: ConnectionTable<Tag>,
  id: ConnId,
  response: Response,
  uploadRate: RateLimit = null,
): number {
  if (!isCompressible(response) || response.data.length < DATA_BYTES_MIN) return 0;
  const level = sendLevelOf(table, id, uploadRate);
  const isIndex = response.type === "GetIndex" || response.type === "GetIndexAt";
  return isIndex ? Math.min(level, INDEX_LEVEL_MAX) : level;
}

/** Returns the level at which blocks are compressed on this connection. */
export function sendLevelOf<Tag>(table: ConnectionTable<Tag>, id: ConnId, uploadRate: RateLimit): number {
  const compression = table.conns.get(id)?.compression;
  if (compression === undefined || !connSupports(table, id, "compression")) return 0;
  return Math.max(compression.sendLevel, uploadRate === null ? 0 : levelForSpeed(uploadRate / 1000));
}

/** Applies the level that the remote side has asked for. */
export function setSendLevel<Tag>(table: ConnectionTable<Tag>, id: ConnId, level: number): void {
  const conn = table.conns.get(id);
  if (conn !== undefined) conn.compression.sendLevel = Math.min(level, COMPRESSION_LEVEL_MAX);
}

/** Records when a request arrived, so that its response can state how long we held it. */
export function recordRequestArrival<Tag>(
  table: ConnectionTable<Tag>,
  id: ConnId,
  request: RequestId,
  now: MonoMs,
): void {
  if (connSupports(table, id, "compression")) table.conns.get(id)?.compression.arrivals.set(request, now);
}

/**
 * Builds the message for a response.
 * @param compressed  the stream that replaces its data, or null to send the data as it is
 * @param now  null to report no held time, so that the requester treats our delays as those of a slow link
 */
export function responseMessageOf<Tag>(
  table: ConnectionTable<Tag>,
  conn: ConnId,
  id: RequestId,
  response: Response,
  compressed: Omit<CompressedData, "level"> | null,
  now: MonoMs | null,
): ResponseMessage {
  const message = { kind: "response", id, response } as const;
  if (!isCompressible(response) || (compressed ?? response.data).length < DATA_BYTES_MIN) return message;
  if (!connSupports(table, conn, "compression")) return message;
  const heldMs =
    now === null ? 0 : Math.floor(now - (table.conns.get(conn)?.compression.arrivals.get(id) ?? now));
  if (compressed === null) return { ...message, encoding: { heldMs, decompressedBytes: null } };
  return {
    ...message,
    response: { ...response, data: compressed.bytes },
    encoding: { heldMs, decompressedBytes: compressed.length },
  };
}

export type ResponseOutcome =
  /** The response can be handled. `wireBytes` is the size that its data had on the link. */
  | {
      readonly kind: "ready";
      readonly conn: ConnId;
      readonly id: RequestId;
      readonly response: Response;
      readonly wireBytes: number;
      /** The data as it arrived, if it was compressed. */
      readonly compressed?: CompressedData;
    }
  /** The request has failed. `busy` means that we are decompressing too much, which is not the responder's fault. */
  | {
      readonly kind: "failed";
      readonly conn: ConnId;
      readonly id: RequestId;
      readonly code: "bad_compression" | "busy";
      readonly detail: string;
    }
  /** The response is being decompressed, or is not expected. */
  | { readonly kind: "none" };

/** What a requester knows about the responses to its requests, which it identifies by their tags. */
export type ResponsePolicy<Tag> = {
  /** Returns the exact length that the response's data must have, or null if only its maximum is known. */
  readonly expectedBytes?: (tag: Tag, response: DataResponse) => number | null;
  /** Returns the speed, in bytes per millisecond, above which the link is limited or expensive. */
  readonly speedLimit?: (tag: Tag) => number;
};

/** Examines a response that has just arrived: measures the link, and starts to decompress the data if necessary. */
export function receiveResponse<Tag>(
  table: ConnectionTable<Tag>,
  conn: ConnId,
  { id, response, encoding }: ResponseMessage,
  policy: ResponsePolicy<Tag>,
  now: MonoMs,
  out: Effect[],
): ResponseOutcome {
  const connection = table.conns.get(conn);
  const call = connection?.calls.get(id);
  const wireBytes = "data" in response ? (response.data?.length ?? 0) : 0;
  const ready = { kind: "ready", conn, id, response, wireBytes } as const;
  if (encoding === undefined || !isCompressible(response)) return ready;
  if (connection === undefined || call === undefined || call.isDecompressing) return { kind: "none" };
  const { heldMs, decompressedBytes: length } = encoding;
  if (!connSupports(table, conn, "compression"))
    return length === null ? ready : rejectData(table, conn, id, "compression was not negotiated", out);
  if (length !== null) {
    if (response.type !== call.type)
      return rejectData(table, conn, id, `${response.type} does not match the request`, out);
    const expected = policy.expectedBytes?.(call.tag, response) ?? length;
    if (length !== expected)
      return rejectData(table, conn, id, `declared ${length} bytes instead of ${expected}`, out);
  }
  const level = connection.compression.receiveLevel;
  if (call.sentAt !== null) {
    const sample = { wireBytes, dataBytes: length ?? wireBytes, readyAt: call.sentAt + heldMs };
    recordResponse(connection.compression.link, sample, now);
    adjustLevel(table, conn, policy.speedLimit?.(call.tag) ?? Infinity, out);
  }
  if (length === null) return ready;
  const { decompression } = table;
  // Blocks are exempt, because the windows of their requesters already limit them.
  if (length > LARGE_RESPONSE_BYTES_MAX && decompression.bytes + length > DECOMPRESSING_BYTES_MAX)
    return { kind: "failed", conn, id, code: "busy", detail: "too many indexes are being decompressed" };
  const compressed = { bytes: response.data, length, level };
  const pending = { conn, id, response: { ...response, data: NO_BYTES }, compressed };
  const op = registerOperation(decompression, pending);
  decompression.bytes += length;
  call.isDecompressing = true;
  out.push({ kind: "decompress", op, bytes: response.data, length });
  return { kind: "none" };
}

export const NO_BYTES = new Uint8Array();

export function handleDecompressed<Tag>(
  table: ConnectionTable<Tag>,
  { op, bytes }: Extract<Event, { kind: "decompressed" }>,
  out: Effect[],
): ResponseOutcome {
  const { decompression } = table;
  const pending = takeOperation(decompression, op);
  if (pending === null) return { kind: "none" };
  const { conn, id, response, compressed } = pending;
  const { length, bytes: stream } = compressed;
  decompression.bytes -= length;
  if (table.conns.get(conn)?.calls.has(id) !== true) return { kind: "none" };
  if (bytes === null) return rejectData(table, conn, id, `not a brotli stream of ${length} bytes`, out);
  return {
    kind: "ready",
    conn,
    id,
    response: { ...response, data: bytes },
    wireBytes: stream.length,
    compressed,
  };
}

/** Fails a request because of its compressed data, and asks the responder to stop compressing. */
function rejectData<Tag>(
  table: ConnectionTable<Tag>,
  conn: ConnId,
  id: RequestId,
  detail: string,
  out: Effect[],
): ResponseOutcome {
  const compression = table.conns.get(conn)?.compression;
  if (compression !== undefined && connSupports(table, conn, "compression")) {
    compression.hasFailed = true;
    requestLevel(table, conn, 0, out);
  }
  return { kind: "failed", conn, id, code: "bad_compression", detail };
}

function adjustLevel<Tag>(table: ConnectionTable<Tag>, id: ConnId, speedLimit: number, out: Effect[]): void {
  const conn = table.conns.get(id);
  const measured = conn === undefined ? null : speedOf(conn.compression.link);
  if (conn === undefined || conn.compression.hasFailed || measured === null) return;
  const { link, receiveLevel } = conn.compression;
  const isLoopback = LOOPBACK_ADDRESS.test(conn.address);
  const levelAt = (factor: number): number => {
    const isUnlimited = isLoopback && link.peakSpeed * factor >= LOOPBACK_SPEED_MIN;
    return levelForSpeed(Math.min(isUnlimited ? Infinity : measured * factor, speedLimit));
  };
  requestLevel(table, id, Math.min(levelAt(1), Math.max(levelAt(HYSTERESIS), receiveLevel)), out);
}

function requestLevel<Tag>(table: ConnectionTable<Tag>, id: ConnId, level: number, out: Effect[]): void {
  const compression = table.conns.get(id)?.compression;
  if (compression === undefined || compression.receiveLevel === level) return;
  compression.receiveLevel = level;
  sendRpcMessage(table, id, { kind: "notification", notification: { type: "Compression", level } }, out);
}

/**
 * Returns the speed of a connection's link in bytes per millisecond, or null if it has not been measured.
 * @param kind  `peak` selects the fastest recent response, which is known at once but can exceed a shaped link's rate
 */
export function linkSpeedOf<Tag>(
  table: ConnectionTable<Tag>,
  id: ConnId | null,
  kind?: "peak",
): number | null {
  const conn = id === null ? undefined : table.conns.get(id);
  if (conn === undefined) return null;
  const { link } = conn.compression;
  if (kind === "peak") return link.peakSpeed;
  const measured = speedOf(link);
  const isUnlimited = link.peakSpeed >= LOOPBACK_SPEED_MIN && LOOPBACK_ADDRESS.test(conn.address);
  return measured !== null && isUnlimited ? Math.max(measured, link.peakSpeed) : measured;
}

/** Returns the factor by which compression has shrunk the recent responses on a connection. */
export function receivedRatioOf<Tag>(table: ConnectionTable<Tag>, id: ConnId | null): number {
  const link = linkOf(table, id);
  return link === undefined ? 1 : compressionRatioOf(link);
}

function linkOf<Tag>(table: ConnectionTable<Tag>, id: ConnId | null): LinkEstimate | undefined {
  return id !== null && connSupports(table, id, "compression")
    ? table.conns.get(id)?.compression.link
    : undefined;
}
