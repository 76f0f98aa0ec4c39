/**
 * Tracks which client connections receive receipts. A connection watches the paths that it uploaded to, and declares
 * the images whose blocks it can serve. Both last until it closes. Any client can declare an image, so only a client
 * that supplied a valid signature is trusted as its uploader.
 *
 * The 0.6.12 protocol has no request to watch a path: uploading to it starts the watch.
 */
import { setNewest } from "../../../core/base/bounded-map.ts";
import type { Limits } from "../../../boundary/config.ts";
import type { ConnId, ImageId, MachineId, MonoMs, VPath } from "../../../core/model/ids.ts";
import type { UploadShare } from "../../../core/wire/messages/message-types.ts";

type ClientWatches = {
  /**
   * Watched paths, each with the signature timestamp of the client's latest upload, in milliseconds since the Unix
   * epoch.
   */
  readonly paths: Map<VPath, number>;
  readonly images: Set<ImageId>;
  /** For each image, this server's share: the blocks that it should request from this client first. */
  readonly shares: Map<ImageId, UploadShare>;
  /** Images for which an upload on this connection was accepted. */
  readonly uploaded: Set<ImageId>;
  /**
   * Receipts already sent to the client: for the latest image at each path, the servers that were reported to have it.
   */
  readonly notified: Map<VPath, { readonly image: ImageId; readonly machines: Set<string> }>;
};

export type ReceiptsState = {
  readonly paths: Map<VPath, Set<ConnId>>;
  readonly images: Map<ImageId, Set<ConnId>>;
  readonly byConn: Map<ConnId, ClientWatches>;
  /**
   * When a connection last stopped watching each path, oldest first. Peers may still believe that the path is watched.
   */
  readonly endedAt: Map<VPath, MonoMs>;
};

/**
 * How many closed watches are remembered, and for how long. By then even a large cluster knows that they have ended.
 */
export const ENDED_WATCHES_MAX = 1_000;
const ENDED_WATCH_MEMORY_MS = 600_000;
/**
 * Limit on watched paths, and on declared images, across all connections. Beyond it, each connection is allowed only a
 * few.
 */
const WATCHED_MAX = 8_192;
const OVERLOAD_WATCHES_PER_CONN = 8;
/**
 * Number of paths per connection for which sent receipts are remembered. Receipts for older paths may be sent twice.
 * It exceeds a client's batch of uploads.
 */
export const NOTIFIED_PATHS_MAX = 128;

export function createReceiptsState(): ReceiptsState {
  return { paths: new Map(), images: new Map(), byConn: new Map(), endedAt: new Map() };
}

/**
 * Returns how many paths one connection may watch for receipts. The limit is lower once the server has reached
 * `WATCHED_MAX` in total.
 */
function watchLimitOf(all: ReadonlyMap<unknown, unknown>, { watchesPerConnMax }: Limits): number {
  return all.size < WATCHED_MAX ? watchesPerConnMax : OVERLOAD_WATCHES_PER_CONN;
}

/** Registers a connection for the receipts of a path. Returns false if the connection has reached its limit. */
export function watchPath(
  state: ReceiptsState,
  conn: ConnId,
  { path, timestamp }: { readonly path: VPath; readonly timestamp: number },
  limits: Limits,
): boolean {
  const watches = watchesOf(state, conn);
  if (!watches.paths.has(path) && watches.paths.size >= watchLimitOf(state.paths, limits)) return false;
  watches.paths.set(path, timestamp);
  watches.notified.delete(path); // a repeated upload gets its receipts again
  addTo(state.paths, path, conn);
  return true;
}

/** Records that a connection can serve an image's blocks. Returns false if the connection has reached its limit. */
export function declareImage(
  state: ReceiptsState,
  conn: ConnId,
  image: ImageId,
  limits: Limits,
  part?: UploadShare,
): boolean {
  const watches = watchesOf(state, conn);
  if (!watches.images.has(image) && watches.images.size >= watchLimitOf(state.images, limits)) return false;
  if (part !== undefined) watches.shares.set(image, part);
  watches.images.add(image);
  addTo(state.images, image, conn);
  return true;
}

/**
 * Records a connection as an image's uploader. This also declares the image, in case the client's own declaration was
 * lost.
 */
export function recordUploader(state: ReceiptsState, conn: ConnId, image: ImageId, limits: Limits): void {
  const watches = state.byConn.get(conn); // undefined if the connection has closed
  if (watches === undefined || watches.uploaded.size >= limits.watchesPerConnMax) return;
  watches.uploaded.add(image);
  watches.images.add(image);
  addTo(state.images, image, conn);
}

export function assignedShareOf(state: ReceiptsState, conn: ConnId, image: ImageId): UploadShare | null {
  return state.byConn.get(conn)?.shares.get(image) ?? null;
}

export function isUploader(state: ReceiptsState, conn: ConnId, image: ImageId): boolean {
  return state.byConn.get(conn)?.uploaded.has(image) === true;
}

/** Forgets a closed connection, and returns the images that it had declared. */
export function removeClientWatches(state: ReceiptsState, conn: ConnId, now: MonoMs): readonly ImageId[] {
  const watches = state.byConn.get(conn);
  state.byConn.delete(conn);
  for (const path of watches?.paths.keys() ?? []) {
    removeFrom(state.paths, path, conn);
    setNewest(state.endedAt, path, now, ENDED_WATCHES_MAX);
  }
  for (const image of watches?.images ?? []) removeFrom(state.images, image, conn);
  return [...(watches?.images ?? [])];
}

/** Returns true if peers may believe that a client of this server is waiting for the path. */
export function mayBeAwaited({ paths, endedAt }: ReceiptsState, path: VPath, now: MonoMs): boolean {
  const ended = endedAt.get(path);
  return paths.has(path) || (ended !== undefined && now - ended < ENDED_WATCH_MEMORY_MS);
}

/** Returns the connections that should receive receipts for this image or path, sorted by ID. */
export function receiptRecipients(state: ReceiptsState, path: VPath, image: ImageId): readonly ConnId[] {
  const all = new Set([...(state.paths.get(path) ?? []), ...(state.images.get(image) ?? [])]);
  return [...all].toSorted((a, b) => a - b);
}

/**
 * Records that a server's receipt or rejection is being sent on a connection. Returns false for a duplicate, which is
 * common because servers repeat them in every gossip round.
 */
export function recordIfUnsent(
  state: ReceiptsState,
  conn: ConnId,
  path: VPath,
  image: ImageId,
  machine: MachineId | `${"refused" | "hooks of"} ${MachineId}`,
): boolean {
  const { notified } = watchesOf(state, conn);
  const before = notified.get(path);
  if (before?.image === image) {
    if (before.machines.has(machine)) return false;
    before.machines.add(machine);
    return true;
  }
  setNewest(notified, path, { image, machines: new Set<string>([machine]) }, NOTIFIED_PATHS_MAX);
  return true;
}

/** Returns the signature timestamp of a connection's latest upload to a path, or 0 if there is none. */
export function lastUploadTimestamp({ byConn }: ReceiptsState, conn: ConnId, path: VPath): number {
  return byConn.get(conn)?.paths.get(path) ?? 0;
}

/** Returns the client connections that can serve an image's blocks, sorted by ID. */
export function clientsServing(state: ReceiptsState, image: ImageId): readonly ConnId[] {
  return [...(state.images.get(image) ?? [])].toSorted((a, b) => a - b);
}

function watchesOf(state: ReceiptsState, conn: ConnId): ClientWatches {
  const watches: ClientWatches = state.byConn.get(conn) ?? {
    paths: new Map(),
    images: new Set(),
    shares: new Map(),
    uploaded: new Set(),
    notified: new Map(),
  };
  state.byConn.set(conn, watches);
  return watches;
}

function addTo<K>(map: Map<K, Set<ConnId>>, key: K, conn: ConnId): void {
  const set = map.get(key) ?? new Set();
  set.add(conn);
  map.set(key, set);
}

function removeFrom<K>(map: Map<K, Set<ConnId>>, key: K, conn: ConnId): void {
  const set = map.get(key);
  set?.delete(conn);
  if (set?.size === 0) map.delete(key);
}
