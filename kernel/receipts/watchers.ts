/**
 * Tracks which client connections receive receipts. A connection watches the paths that it uploaded to, and declares
 * the images whose blocks it can serve. Both last until it closes. Any client can declare an image, so only a client
 * that supplied a valid signature is trusted as its uploader.
 *
 * The 0.6.12 protocol has no request to watch a path: uploading to it starts the watch.
 */
import { dropOldest, setNewest } from "../bounded.ts";
import type { Limits } from "../config.ts";
import type { ConnId, ImageId, MachineId, MonoMs, VPath } from "../ids.ts";
import type { Part } from "../wire/message.ts";

type Own = {
  /**
   * Watched paths, each with the signature timestamp of the client's latest upload, in milliseconds since the Unix
   * epoch.
   */
  readonly paths: Map<VPath, number>;
  readonly images: Set<ImageId>;
  /** The share of each image that this server should request from the client first. */
  readonly shares: Map<ImageId, Part>;
  /** Images for which an upload on this connection was accepted. */
  readonly uploaded: Set<ImageId>;
  /**
   * Receipts already sent to the client: for the latest image at each path, the servers that were reported to have it.
   */
  readonly notified: Map<VPath, { readonly image: ImageId; readonly machines: Set<string> }>;
};

export type WatchState = {
  readonly paths: Map<VPath, Set<ConnId>>;
  readonly images: Map<ImageId, Set<ConnId>>;
  readonly byConn: Map<ConnId, Own>;
  /**
   * When a connection last stopped watching each path, oldest first. Peers may still believe that the path is watched.
   */
  readonly endedAt: Map<VPath, MonoMs>;
};

/**
 * How many closed watches are remembered, and for how long. By then even a large cluster knows that they have ended.
 */
const ENDED_MAX = 1_000;
const ENDED_MS = 600_000;
/**
 * Limit on watched paths, and on declared images, across all connections. Beyond it, each connection is allowed only a
 * few.
 */
const WATCHED_MAX = 8_192;
const WATCHED_FEW = 8;
/**
 * Number of paths per connection for which sent receipts are remembered. Receipts for older paths may be sent twice.
 */
const TOLD_PATHS_MAX = 64;

export function createWatch(): WatchState {
  return { paths: new Map(), images: new Map(), byConn: new Map(), endedAt: new Map() };
}

/** Returns the per-connection limit on watches, which is lowered once the global limit is reached. */
function boundOf(all: ReadonlyMap<unknown, unknown>, { watchesPerConnMax }: Limits): number {
  return all.size < WATCHED_MAX ? watchesPerConnMax : WATCHED_FEW;
}

/** Registers a connection for the receipts of a path. Returns false if the connection has reached its limit. */
export function watchPath(
  state: WatchState,
  conn: ConnId,
  { path, timestamp }: { readonly path: VPath; readonly timestamp: number },
  limits: Limits,
): boolean {
  const own = ownOf(state, conn);
  if (!own.paths.has(path) && own.paths.size >= boundOf(state.paths, limits)) return false;
  own.paths.set(path, timestamp);
  own.notified.delete(path); // a repeated upload gets its receipts again
  addTo(state.paths, path, conn);
  return true;
}

/** Records that a connection can serve an image's blocks. Returns false if the connection has reached its limit. */
export function declareImage(
  state: WatchState,
  conn: ConnId,
  image: ImageId,
  limits: Limits,
  part?: Part,
): boolean {
  const own = ownOf(state, conn);
  if (!own.images.has(image) && own.images.size >= boundOf(state.images, limits)) return false;
  if (part !== undefined) own.shares.set(image, part);
  own.images.add(image);
  addTo(state.images, image, conn);
  return true;
}

/**
 * Records a connection as an image's uploader. This also declares the image, in case the client's own declaration was
 * lost.
 */
export function uploadedImage(state: WatchState, conn: ConnId, image: ImageId, limits: Limits): void {
  const own = state.byConn.get(conn); // undefined if the connection has closed
  if (own === undefined || own.uploaded.size >= limits.watchesPerConnMax) return;
  own.uploaded.add(image);
  own.images.add(image);
  addTo(state.images, image, conn);
}

export function partOf(state: WatchState, conn: ConnId, image: ImageId): Part | null {
  return state.byConn.get(conn)?.shares.get(image) ?? null;
}

export function isUploader(state: WatchState, conn: ConnId, image: ImageId): boolean {
  return state.byConn.get(conn)?.uploaded.has(image) === true;
}

export function connectionEnded(
  state: WatchState,
  conn: ConnId,
  now: MonoMs,
): { readonly images: readonly ImageId[] } {
  const own = state.byConn.get(conn);
  state.byConn.delete(conn);
  for (const path of own?.paths.keys() ?? []) {
    removeFrom(state.paths, path, conn);
    state.endedAt.delete(path);
    state.endedAt.set(path, now);
  }
  dropOldest(state.endedAt, ENDED_MAX);
  for (const image of own?.images ?? []) removeFrom(state.images, image, conn);
  return { images: [...(own?.images ?? [])] };
}

/** Returns true if peers may believe that a client of this server is waiting for the path. */
export function mayBeAwaited({ paths, endedAt }: WatchState, path: VPath, now: MonoMs): boolean {
  const ended = endedAt.get(path);
  return paths.has(path) || (ended !== undefined && now - ended < ENDED_MS);
}

/** Returns the connections that should receive receipts for this image or path, sorted by ID. */
export function toldAbout(state: WatchState, path: VPath, image: ImageId): readonly ConnId[] {
  const all = new Set([...(state.paths.get(path) ?? []), ...(state.images.get(image) ?? [])]);
  return [...all].toSorted((a, b) => a - b);
}

/**
 * Records that a server's receipt or rejection is being sent on a connection. Returns false for a duplicate, which is
 * common because servers repeat them in every gossip round.
 */
export function isNews(
  state: WatchState,
  conn: ConnId,
  path: VPath,
  image: ImageId,
  machine: MachineId | `${"refused" | "hooks of"} ${MachineId}`,
): boolean {
  const { notified: told } = ownOf(state, conn);
  const before = told.get(path);
  if (before?.image === image) {
    if (before.machines.has(machine)) return false;
    before.machines.add(machine);
    return true;
  }
  setNewest(told, path, { image, machines: new Set<string>([machine]) }, TOLD_PATHS_MAX);
  return true;
}

/** Returns the signature timestamp of a connection's latest upload to a path, or 0 if there is none. */
export function signedBy({ byConn }: WatchState, conn: ConnId, path: VPath): number {
  return byConn.get(conn)?.paths.get(path) ?? 0;
}

/** Returns the client connections that can serve an image's blocks, sorted by ID. */
export function servers(state: WatchState, image: ImageId): readonly ConnId[] {
  return [...(state.images.get(image) ?? [])].toSorted((a, b) => a - b);
}

function ownOf(state: WatchState, conn: ConnId): Own {
  const own: Own = state.byConn.get(conn) ?? {
    paths: new Map(),
    images: new Set(),
    shares: new Map(),
    uploaded: new Set(),
    notified: new Map(),
  };
  state.byConn.set(conn, own);
  return own;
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
