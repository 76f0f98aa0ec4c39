/**
 * Credit-based flow control for responses. Without it, a host that requests blocks and never reads them could exhaust
 * the server's memory.
 *
 *   request -> has credit -> reading from disk -> unsent (queued on the connection) -> sent
 *          \-> parked until credit is available
 *
 * Each connection has its own window, and also draws from a shared byte pool. Peers have a separate pool, so that
 * unlisted hosts cannot partition the cluster by exhausting it. Parked requests from unlisted hosts are limited in
 * total, with a small guaranteed allowance per connection. A connection that sends nothing for too long is closed.
 *
 * Parked requests for smaller images go first, because they finish quickly and barely delay large ones. Every fourth
 * request is chosen round-robin instead, so that a large image never starves.
 */
import { assert } from "../core/base/assert.ts";
import type { ConnId, MonoMs } from "../core/model/ids.ts";
import { CREDIT_UNIT_BYTES, BLOCKS_RESPONSE_BYTES_MAX } from "../core/wire/limits.ts";
import { LARGE_BLOCK_BYTES } from "../core/index/packed.ts";

/**
 * Maximum number of responses per connection that are being read from disk or waiting to be sent. Ciruela 0.6.12
 * requests ten blocks at a time.
 */
export const RESPONSES_PER_CONN_MAX = 10;
/**
 * Maximum total bytes of responses that are being read from disk or waiting to be sent. Peers share one allowance of
 * this size, and unlisted hosts share another.
 */
export const CREDIT_BYTES_MAX = 32 * 1024 * 1024;
/**
 * Maximum responses in progress for all followers (servers that download from our announcements) together. A low limit
 * lets each response arrive quickly, so that its latency shows how busy this server is.
 */
export const CREDIT_SHARED_MAX = 3;
/**
 * Maximum number of parked requests from all unlisted hosts together. Each is small, but hundreds of thousands would
 * use too much memory.
 */
export const PARKED_MAX = 16_384;
/**
 * Every connection may park this many requests even when `PARKED_MAX` has been reached, so that a client with few
 * requests is still served.
 */
const PARKED_PER_CONN_MIN = RESPONSES_PER_CONN_MAX;
/**
 * Bytes of credit reserved for an index response while the index is read from disk. Its real size is unknown until
 * then, and may be large.
 */
export const INDEX_CREDIT_BYTES_MAX = 8 * 1024 * 1024;
/** Frames of at least this size hold credit until they are sent. Smaller frames are not tracked. */
export const TRACKED_FRAME_BYTES_MIN = 4_096;
/** Base timeout for sending one frame. It grows with the frame's size, so that a 100 MB index can cross a slow link. */
export const UNSENT_MS_MAX = 20_000;
/** The slowest supported link speed, in bytes per millisecond (256 kbit/s). */
const UNSENT_RATE_MIN = 32;
/** A large block cannot be requested in parts, so it must also pass a link that this many transfers between servers share. */
const PEER_TRANSFERS_PER_LINK = 8;

type Account<Parked> = {
  readonly isPeer: boolean;
  /**
   * True if this connection's responses count towards `CREDIT_SHARED_MAX`, the limit on responses in progress to all
   * followers together.
   */
  readonly isShared: boolean;
  reading: number;
  /** Estimated bytes reserved for the responses that are still being read. */
  readingBytes: number;
  /** The size of each unsent frame, oldest first. */
  readonly unsent: number[];
  /** When the oldest unsent frame reached the front of the queue. */
  since: MonoMs;
  /** Requests waiting for credit. Those for smaller images come first, and ties are in order of arrival. */
  readonly parked: ParkedRequest<Parked>[];
};

type ParkedRequest<Parked> = {
  readonly request: Parked;
  readonly bytes: number;
  readonly imageBytes: number;
};

export type FlowControl<Parked> = {
  readonly accounts: Map<ConnId, Account<Parked>>;
  /** Connections that have parked requests, in round-robin order. */
  readonly waiting: Set<ConnId>;
  unlistedBytes: number;
  peerBytes: number;
  /** Number of responses in progress to followers, which `CREDIT_SHARED_MAX` limits. */
  shared: number;
  /** Number of parked requests from unlisted hosts. */
  parked: number;
  /**
   * Total number of parked requests resumed so far. Used to give every `ROUND_ROBIN_PERIOD`-th turn to the next
   * connection in round-robin order.
   */
  resumed: number;
  /**
   * Number of responses for small images that were allowed to exceed the `CREDIT_SHARED_MAX` limit since the last
   * response for a large image.
   */
  overtakes: number;
};

/** Whether a request is served now, parked until credit is available, or rejected. */
export type CreditDecision = "now" | "later" | "never";

export function createFlowControl<Parked>(): FlowControl<Parked> {
  return {
    accounts: new Map(),
    waiting: new Set(),
    unlistedBytes: 0,
    peerBytes: 0,
    shared: 0,
    parked: 0,
    resumed: 0,
    overtakes: 0,
  };
}

/**
 * An image of up to this many bytes counts as small. For its blocks, the limit on responses in progress to followers
 * (`CREDIT_SHARED_MAX`) is doubled.
 */
export const SMALL_IMAGE_BYTES = 1024 * 1024;
/**
 * Parked requests for small images are normally resumed first. So that large images do not starve, one turn in this
 * many goes to the largest image of the next connection in round-robin order.
 */
const ROUND_ROBIN_PERIOD = 4;
/** Maximum number of connections that are examined to find the parked request for the smallest image. */
const COMPARED_MAX = 64;

export type CreditRequest = {
  /** The estimated size of the response. */
  readonly bytes?: number;
  /** The size of the image that the request is for, or `Infinity` if unknown. */
  readonly imageBytes?: number;
  /** If true, the request is parked even if credit is available. */
  readonly isHeld?: boolean;
};

/** Acquires credit for one response, or parks the request if none is available. */
export function acquireCredit<Parked>(
  credit: FlowControl<Parked>,
  conn: ConnId,
  role: "unlisted" | "peer" | "follower",
  request: Parked,
  { bytes = CREDIT_UNIT_BYTES, imageBytes = Infinity, isHeld = false }: CreditRequest = {},
): CreditDecision {
  const account = accountOf(credit, conn, role);
  const { isPeer } = account;
  const before = queuePositionFor(account.parked, imageBytes);
  if (!isHeld && before === 0 && hasCredit(credit, account, imageBytes)) {
    takeCredit(credit, account, { bytes, imageBytes });
    return "now";
  }
  if (!isPeer && credit.parked >= PARKED_MAX && account.parked.length >= PARKED_PER_CONN_MIN) return "never";
  account.parked.splice(before, 0, { request, bytes, imageBytes });
  if (!isPeer) credit.parked += 1;
  credit.waiting.add(conn);
  return "later";
}

/**
 * Records that a response was queued for sending. `bytes` is its tracked size or 0; `reservedBytes` is the estimate given to
 * `acquireCredit`.
 */
export function markResponseQueued<Parked>(
  credit: FlowControl<Parked>,
  conn: ConnId,
  bytes: number,
  now: MonoMs,
  reservedBytes = CREDIT_UNIT_BYTES,
): void {
  const account = credit.accounts.get(conn);
  if (account === undefined) return; // the connection closed while the response was being read
  assert(account.reading > 0, "a response is only queued after it acquired credit");
  account.reading -= 1;
  account.readingBytes -= reservedBytes;
  adjustPoolBytes(credit, account, bytes - reservedBytes);
  if (bytes === 0) {
    if (account.isShared) credit.shared -= 1;
    return;
  }
  if (account.unsent.length === 0) account.since = now;
  account.unsent.push(bytes);
}

/** Releases the credit of the connection's oldest tracked frame, which has now been sent. */
export function markFrameSent<Parked>(credit: FlowControl<Parked>, conn: ConnId, now: MonoMs): void {
  const account = credit.accounts.get(conn);
  const bytes = account?.unsent.shift();
  if (account === undefined || bytes === undefined) return;
  account.since = now;
  if (account.isShared) credit.shared -= 1;
  adjustPoolBytes(credit, account, -bytes);
}

/** Releases all credit of a closed connection and drops its parked requests. */
export function releaseConnectionCredit<Parked>(credit: FlowControl<Parked>, conn: ConnId): void {
  const account = credit.accounts.get(conn);
  if (account === undefined) return;
  const unsent = account.unsent.reduce((sum, bytes) => sum + bytes, 0);
  adjustPoolBytes(credit, account, -unsent - account.readingBytes);
  if (!account.isPeer) credit.parked -= account.parked.length;
  if (account.isShared) credit.shared -= account.reading + account.unsent.length;
  credit.accounts.delete(conn);
  credit.waiting.delete(conn);
}

/** Returns the queue position for a new request: after all requests for images of the same or a smaller size. */
function queuePositionFor<Parked>(parked: readonly ParkedRequest<Parked>[], imageBytes: number): number {
  let position = parked.length;
  while (position > 0 && (parked[position - 1]?.imageBytes ?? 0) > imageBytes) position -= 1;
  return position;
}

/**
 * Acquires credit for the next parked request and returns that request, or null if none can resume. Connections whose
 * requests are for equally large images take turns.
 */
export function resumeNextParked<Parked>(credit: FlowControl<Parked>): Parked | null {
  const isRoundRobinTurn = credit.resumed % ROUND_ROBIN_PERIOD === ROUND_ROBIN_PERIOD - 1;
  let chosen: { readonly conn: ConnId; readonly place: number; readonly imageBytes: number } | null = null;
  let compared = 0;
  for (const conn of credit.waiting) {
    const parked = credit.accounts.get(conn)?.parked ?? [];
    const largest = parked.at(-1)?.imageBytes;
    assert(largest !== undefined, "a waiting connection has a parked request");
    const isForLargest = isRoundRobinTurn && hasCredit(credit, credit.accounts.get(conn), largest);
    const position = isForLargest ? parked.findIndex((each) => each.imageBytes === largest) : 0;
    const imageBytes = parked[position]?.imageBytes ?? largest;
    if (!hasCredit(credit, credit.accounts.get(conn), imageBytes)) continue;
    if (chosen === null || imageBytes < chosen.imageBytes) chosen = { conn, place: position, imageBytes };
    compared += 1;
    if (isForLargest || compared >= COMPARED_MAX) break;
  }
  if (chosen === null) return null;
  const account = credit.accounts.get(chosen.conn);
  const [taken] = account?.parked.splice(chosen.place, 1) ?? [];
  assert(account !== undefined && taken !== undefined, "the chosen request is still parked");
  if (!account.isPeer) credit.parked -= 1;
  credit.waiting.delete(chosen.conn);
  if (account.parked.length > 0) credit.waiting.add(chosen.conn);
  credit.resumed += 1;
  takeCredit(credit, account, taken);
  return taken.request;
}

/** Returns the connections whose oldest unsent frame has exceeded its send timeout. */
export function stuckConnections<Parked>(credit: FlowControl<Parked>, now: MonoMs): readonly ConnId[] {
  const found: ConnId[] = [];
  if (credit.peerBytes + credit.unlistedBytes === 0) return found; // no response is in progress on any connection
  for (const [conn, { unsent, since, isPeer }] of credit.accounts) {
    const [oldest] = unsent;
    if (oldest === undefined) continue;
    const isShared = isPeer && oldest > 2 * BLOCKS_RESPONSE_BYTES_MAX;
    const bytes = isShared ? Math.max(oldest, PEER_TRANSFERS_PER_LINK * LARGE_BLOCK_BYTES) : oldest;
    if (now - since >= UNSENT_MS_MAX + bytes / UNSENT_RATE_MIN) found.push(conn);
  }
  return found;
}

function accountOf<Parked>(
  credit: FlowControl<Parked>,
  conn: ConnId,
  role: "unlisted" | "peer" | "follower",
): Account<Parked> {
  let account = credit.accounts.get(conn);
  if (account === undefined) {
    const [isPeer, isShared] = [role !== "unlisted", role === "follower"];
    account = { isPeer, isShared, reading: 0, readingBytes: 0, unsent: [], since: 0 as MonoMs, parked: [] };
    credit.accounts.set(conn, account);
  }
  return account;
}

function hasCredit<Parked>(
  credit: FlowControl<Parked>,
  account: Account<Parked> | undefined,
  imageBytes: number,
): boolean {
  assert(account !== undefined, "a waiting connection has a credit account");
  const { isPeer, isShared, reading, unsent } = account;
  const mayExceedLimit = imageBytes <= SMALL_IMAGE_BYTES || credit.overtakes >= ROUND_ROBIN_PERIOD - 1;
  if (isShared && credit.shared >= CREDIT_SHARED_MAX * (mayExceedLimit ? 2 : 1)) return false;
  if (reading + unsent.length >= RESPONSES_PER_CONN_MAX) return false;
  return (isPeer ? credit.peerBytes : credit.unlistedBytes) < CREDIT_BYTES_MAX;
}

function takeCredit<Parked>(
  credit: FlowControl<Parked>,
  account: Account<Parked>,
  { bytes, imageBytes }: Omit<ParkedRequest<Parked>, "request">,
): void {
  account.reading += 1;
  if (account.isShared && imageBytes > SMALL_IMAGE_BYTES) credit.overtakes = 0;
  else if (account.isShared && credit.shared >= CREDIT_SHARED_MAX) credit.overtakes += 1;
  if (account.isShared) credit.shared += 1;
  account.readingBytes += bytes;
  adjustPoolBytes(credit, account, bytes);
}

function adjustPoolBytes<Parked>(
  credit: FlowControl<Parked>,
  { isPeer }: Account<Parked>,
  bytes: number,
): void {
  if (isPeer) credit.peerBytes += bytes;
  else credit.unlistedBytes += bytes;
}
