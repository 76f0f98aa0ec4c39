/**
 * Connections that are told that an image is complete. A connection watches the paths that it has uploaded to, and declares
 * images whose blocks it can serve; both end with the connection. Any client can declare an image: only one that brought a
 * good signature for it is known to mean it.
 *
 * The protocol of 0.6.12 has no request to watch a path: the upload is that request.
 */
import { dropOldest, setNewest } from "../bounded.ts";
import type { Limits } from "../config.ts";
import type { ConnId, ImageId, MachineId, MonoMs, VPath } from "../ids.ts";
import type { Part } from "../wire/message.ts";

type Own = {
  /** When it has signed what it has uploaded there last, in milliseconds since 1970. */
  readonly paths: Map<VPath, number>;
  readonly images: Set<ImageId>;
  /** The part of an image that this server requests from the connection first. */
  readonly parts: Map<ImageId, Part>;
  /** Its upload of these was accepted. */
  readonly uploaded: Set<ImageId>;
  /** Of which servers it was told that they have the image that came last at a path. */
  readonly told: Map<VPath, { readonly image: ImageId; readonly machines: Set<string> }>;
};

export type WatchState = {
  readonly paths: Map<VPath, Set<ConnId>>;
  readonly images: Map<ImageId, Set<ConnId>>;
  readonly byConn: Map<ConnId, Own>;
  /** When the last connection stopped to watch a path, the oldest first: peers may not know that yet. */
  readonly endedAt: Map<VPath, MonoMs>;
};

/** Paths of ended connections that are remembered, and for how long: by then a large cluster has heard of it. */
const ENDED_MAX = 1_000;
const ENDED_MS = 600_000;
/** Paths, and images, of all connections together: any client can name some. Beyond it each connection has a few. */
const WATCHED_MAX = 8_192;
const WATCHED_FEW = 8;
/** Paths of a connection whose known holders are remembered; holders of older ones are reported again. */
const TOLD_PATHS_MAX = 64;

export function createWatch(): WatchState {
  return { paths: new Map(), images: new Map(), byConn: new Map(), endedAt: new Map() };
}

/** How much one more connection may add to what all of them have. */
function boundOf(all: ReadonlyMap<unknown, unknown>, { watchesPerConnMax }: Limits): number {
  return all.size < WATCHED_MAX ? watchesPerConnMax : WATCHED_FEW;
}

/** False when the connection watches as much as it may. */
export function watchPath(
  state: WatchState,
  conn: ConnId,
  { path, timestamp }: { readonly path: VPath; readonly timestamp: number },
  limits: Limits,
): boolean {
  const own = ownOf(state, conn);
  if (!own.paths.has(path) && own.paths.size >= boundOf(state.paths, limits)) return false;
  own.paths.set(path, timestamp);
  own.told.delete(path); // a client that uploads an image once more gets its receipts once more
  addTo(state.paths, path, conn);
  return true;
}

/** False when the connection declares as many images as it may. */
export function declareImage(
  state: WatchState,
  conn: ConnId,
  image: ImageId,
  limits: Limits,
  part?: Part,
): boolean {
  const own = ownOf(state, conn);
  if (!own.images.has(image) && own.images.size >= boundOf(state.images, limits)) return false;
  if (part !== undefined) own.parts.set(image, part);
  own.images.add(image);
  addTo(state.images, image, conn);
  return true;
}

/** An upload of this connection was accepted: it has that image, also if its own word for it was lost on the way. */
export function uploadedImage(state: WatchState, conn: ConnId, image: ImageId, limits: Limits): void {
  const own = state.byConn.get(conn); // none: it has ended meanwhile
  if (own === undefined || own.uploaded.size >= limits.watchesPerConnMax) return;
  own.uploaded.add(image);
  own.images.add(image);
  addTo(state.images, image, conn);
}

export function partOf(state: WatchState, conn: ConnId, image: ImageId): Part | null {
  return state.byConn.get(conn)?.parts.get(image) ?? null;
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

/** Whether peers may believe that a client waits here for a path. */
export function mayBeAwaited({ paths, endedAt }: WatchState, path: VPath, now: MonoMs): boolean {
  const ended = endedAt.get(path);
  return paths.has(path) || (ended !== undefined && now - ended < ENDED_MS);
}

/** Connections that are told about this image at this path, in the order of their numbers. */
export function toldAbout(state: WatchState, path: VPath, image: ImageId): readonly ConnId[] {
  const all = new Set([...(state.paths.get(path) ?? []), ...(state.images.get(image) ?? [])]);
  return [...all].toSorted((a, b) => a - b);
}

/**
 * Whether a connection has not been told yet that this server has the image, or has refused it; counted as told. Servers say it
 * in each round.
 */
export function isNews(
  state: WatchState,
  conn: ConnId,
  path: VPath,
  image: ImageId,
  machine: MachineId | `${"refused" | "hooks of"} ${MachineId}`,
): boolean {
  const { told } = ownOf(state, conn);
  const before = told.get(path);
  if (before?.image === image) {
    if (before.machines.has(machine)) return false;
    before.machines.add(machine);
    return true;
  }
  setNewest(told, path, { image, machines: new Set<string>([machine]) }, TOLD_PATHS_MAX);
  return true;
}

/** When a connection has signed its last upload to a path; 0: it has none there. */
export function signedBy({ byConn }: WatchState, conn: ConnId, path: VPath): number {
  return byConn.get(conn)?.paths.get(path) ?? 0;
}

/** Connections that can serve an image, in the order of their numbers. */
export function servers(state: WatchState, image: ImageId): readonly ConnId[] {
  return [...(state.images.get(image) ?? [])].toSorted((a, b) => a - b);
}

function ownOf(state: WatchState, conn: ConnId): Own {
  const own: Own = state.byConn.get(conn) ?? {
    paths: new Map(),
    images: new Set(),
    parts: new Map(),
    uploaded: new Set(),
    told: new Map(),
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
