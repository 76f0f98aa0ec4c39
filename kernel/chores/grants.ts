/**
 * Space reservations: a download writes file data only into space reserved for it, and reservations leave the disk's
 * reserve free.
 *
 *   prepare with an advance -> the remainder fits: reserved -> fetch and commit
 *      ^                   `-> does not fit: free space (`eviction.ts`), measure again -> still does not fit: `no_space`
 *
 * The space that a stage needs is known only after its files are linked. To avoid a second pass in the common case, the
 * preparation gets a provisional reservation (the advance), and copies blocks immediately if all of them fit. Otherwise
 * it is repeated after the reservation is made.
 *
 * A repair, or a version smaller than the one it replaces, may use half of all free space, including the reserve. This
 * lets a deployment free up a full disk.
 */
import { getEntry } from "../catalog/catalog.ts";
import { rareAt } from "../catalog/rare.ts";
import { avoidFor } from "../downloads/avoided.ts";
import type { Space } from "../event.ts";
import type { DiskPurpose, Download } from "../fetch/state.ts";
import { freeSpaceFor, pruneEstimates } from "../history/eviction.ts";
import type { MonoMs } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { endSeen, tellSeen } from "../problems/sightings.ts";
import type { RootName } from "../storage/call.ts";
import type { DiskRequest, DiskResult, DiskValue } from "../storage/request.ts";
import { missingBytes, remainingBytes, stageBytesMax } from "../storage/stage-size.ts";
import { reserveOf } from "./space.ts";
import type { Reservation } from "./state.ts";

type Stage = Extract<DiskValue, { kind: "stage" }>;

/** Delay before measuring free space, because a measurement does not reflect very recent deletions. */
const DELETING_MS = 1_000;
/** How long we remember a version that did not fit. After that its retry backoff has expired anyway. */
const UNFIT_MS = 120_000;

/** Recomputes reservations from a new free-space measurement, and ends the backoff of aborted versions that now fit. */
export function grantsAnew(node: NodeState, places: readonly Space[]): void {
  const { space: room } = node.gc;
  const running = new Map(Array.from(node.downloads.running.values(), (each) => [each.pending.stage, each]));
  room.volumes = new Map(places.map((place) => [place.root, place]));
  room.measuredAt = node.now.mono;
  room.chargedBytes.clear();
  for (const stage of room.awaitingMeasurement.keys()) if (!running.has(stage)) room.awaitingMeasurement.delete(stage);
  pruneEstimates(node);
  for (const [stage, reservation] of room.reservations) {
    const download = running.get(stage);
    if (download === undefined) room.reservations.delete(stage);
    else {
      deductWritten(reservation, download);
      take(node, download.directory.root, bytesOf(reservation));
    }
  }
  for (const [path, { version, root, bytes, at }] of room.oversized) {
    const fits = bytes <= roomIn(node, root).available;
    if (fits) {
      avoidFor(node.downloads, path, version, node.now.mono);
      endSeen(node, `download ${path}`);
    }
    if (fits || node.now.mono - at >= UNFIT_MS) room.oversized.delete(path);
  }
}

/**
 * Requests a free-space measurement for waiting stages once the running deletions have finished. Called on each
 * periodic sweep.
 */
export function requestMeasurement(node: NodeState): void {
  const { awaitingMeasurement: awaited, measuredAt: lookedAt } = node.gc.space;
  const due = [...awaited].filter(([, after]) => lookedAt < after && after <= node.now.mono);
  if (due.length === 0) return;
  const isDeleting =
    node.gc.oldTrees.some(({ at }) => at <= node.now.mono) ||
    [...node.runtime.operations.waiting.values()].some(({ kind }) => kind === "cleanup");
  if (isDeleting) for (const [stage] of due) awaited.set(stage, (node.now.mono + DELETING_MS) as MonoMs);
  else node.effects.push({ kind: "measure_space" });
}

/** Returns true if free space has been measured again since this download's stage failed to fit. */
export function isMeasured({ gc: { space: room } }: NodeState, { pending: promised }: Download): boolean {
  return room.measuredAt >= (room.awaitingMeasurement.get(promised.stage) ?? Infinity);
}

/** Returns the disk request with a limit on the bytes that it may use for copying files. */
export function withRoom(node: NodeState, download: Download, request: DiskRequest): DiskRequest {
  const { reservations } = node.gc.space;
  const { index, pending: promised, directory } = download;
  if (request.kind === "ready_stage" || request.kind === "commit") {
    const reservation = reservations.get(promised.stage);
    return reservation === undefined ? request : { ...request, copyBytesMax: reservation.copyBytes };
  }
  if (request.kind !== "prepare_stage" || index === null) return request;
  const { available: spare } = roomIn(node, directory.root);
  if (spare === Infinity) return request;
  const reservation = reservations.get(promised.stage) ?? { blockBytes: 0, copyBytes: 0, advanceBytes: 0 };
  reservations.set(promised.stage, reservation);
  // Advance at most half of the available space. The other half is left for uploads that arrive in the meantime.
  const advance = Math.max(0, Math.min(stageBytesMax(index) - bytesOf(reservation), Math.floor(spare / 2)));
  reservation.advanceBytes += advance;
  take(node, directory.root, advance);
  return { ...request, copyBytesMax: bytesOf(reservation) };
}

/** Updates a download's space reservation after any disk result other than a successfully prepared stage. */
export function updateReservation(
  node: NodeState,
  download: Download,
  purpose: DiskPurpose,
  result: DiskResult,
): void {
  const { reservations, awaitingMeasurement: awaited } = node.gc.space;
  if (!result.ok) awaited.delete(download.pending.stage); // use the failure's normal backoff
  const reservation = reservations.get(download.pending.stage);
  if (reservation === undefined) return;
  // Deduct the written bytes now, because after a failure the download forgets which blocks it has stored.
  if (!result.ok) deductWritten(reservation, download);
  // A failed preparation may have used its advance, so those bytes stay in `chargedBytes` until the next measurement.
  if (purpose.kind === "prepare") reservation.advanceBytes = 0;
  if (purpose.kind === "ready" && result.ok) reservation.copyBytes = 0;
}

function deductWritten(reservation: Reservation, { index, slots, stored, early }: Download): void {
  if (index === null || slots === null || early !== null) return;
  reservation.blockBytes = Math.min(reservation.blockBytes, missingBytes(index, stored));
}

function bytesOf({ blockBytes, copyBytes, advanceBytes }: Reservation): number {
  return blockBytes + copyBytes + advanceBytes;
}

/**
 * Reserves the space that a prepared stage still needs. Before returning "never", it reports a problem with the reason.
 */
export function grant(node: NodeState, download: Download, stage: Stage): "now" | "later" | "never" {
  const { index, path, pending: promised, directory } = download;
  const { root } = directory;
  const { space: room, fullRoots } = node.gc;
  const before = room.reservations.get(promised.stage);
  const held = before === undefined ? 0 : bytesOf(before);
  if (index === null) return "now"; // it is prepared again once its index is reloaded
  room.reservations.delete(promised.stage);
  take(node, root, -held);
  const remaining = remainingBytes(index, stage);
  const bytes = remaining + stage.reusedBytes;
  const { available: spare, urgentLimit: utmost, capacity: most } = roomIn(node, root);
  const isUrgent = isRepair(node, download) || index.totalBytes < (stage.replacedBytes ?? 0);
  // A version that needs space only for directories may use the reserve, so that a full disk does not block it.
  const mayUseReserve = isUrgent || bytes === (stage.directoryBytes ?? 0);
  take(node, root, stage.reusedBytes);
  if (bytes <= Math.max(held, spare) || (mayUseReserve && bytes <= utmost)) {
    if (room.volumes.size === 0) return "now";
    const copyBytes = stage.pendingCopies?.diskBytes ?? 0;
    room.reservations.set(promised.stage, { blockBytes: remaining - copyBytes, copyBytes, advanceBytes: 0 });
    room.awaitingMeasurement.delete(promised.stage);
    take(node, root, remaining);
    return "now";
  }
  const awaited = room.awaitingMeasurement.get(promised.stage);
  if (awaited !== undefined && room.measuredAt < awaited) return "later";
  const isSure = awaited !== undefined || fullRoots.has(root) || fullRoots.has(null);
  room.awaitingMeasurement.delete(promised.stage);
  const beyondSpare = bytes - spare - advancesOn(node, root);
  if (beyondSpare <= 0) return "later";
  // A download that uses the reserve gets only half of the free space, so twice the missing amount must be freed.
  const shortfall = mayUseReserve ? Math.min(beyondSpare, 2 * (bytes - utmost)) : beyondSpare;
  if (bytes <= most && (freeSpaceFor(node, promised.stage, root, shortfall) || !isSure)) {
    room.awaitingMeasurement.set(promised.stage, (node.now.mono + DELETING_MS) as MonoMs);
    return "later";
  }
  room.oversized.set(path, {
    version: { image: promised.image, timestamp: promised.timestamp },
    root,
    bytes,
    at: node.now.mono,
  });
  const needs = `the version needs ${Math.ceil(bytes / 2 ** 20)} MiB, but only ${Math.floor(spare / 2 ** 20)} MiB are free above the reserve`;
  const remedy = "free up disk space; the server then downloads the version if another server has it";
  endSeen(node, `download ${path}`);
  tellSeen(node, `download ${path}`, `${needs} (no_space): ${remedy}`);
  return "never";
}

function isRepair({ catalog }: NodeState, { path, pending: promised }: Download): boolean {
  return getEntry(catalog, path).committed?.image === promised.image && !rareAt(catalog.sparse, path).isMissing;
}

/** Returns the bytes provisionally reserved on this disk for stages being prepared. They may be released soon. */
function advancesOn({ gc: { space: room }, downloads }: NodeState, root: RootName): number {
  let bytes = 0;
  for (const { pending: promised, directory } of downloads.running.values())
    if (diskOf(room.volumes, directory.root) === diskOf(room.volumes, root))
      bytes += room.reservations.get(promised.stage)?.advanceBytes ?? 0;
  return bytes;
}

/**
 * Available disk space in bytes. Infinite before the first measurement, or if the file system does not report its size.
 */
type Room = {
  /** Free bytes in excess of the disk's reserve. */
  readonly available: number;
  /** Half of all free bytes, including the reserve: the limit for urgent downloads. */
  readonly urgentLimit: number;
  /** Total size of the disk minus its reserve. */
  readonly capacity: number;
};

function roomIn({ gc: { space: room, fullRoots } }: NodeState, root: RootName): Room {
  const { totalBytes = 0, freeBytes = 0 } = room.volumes.get(root) ?? {};
  const isKnown = totalBytes > 0;
  const free = isKnown
    ? Math.max(0, freeBytes - (room.chargedBytes.get(diskOf(room.volumes, root)) ?? 0))
    : Infinity;
  const reserve = reserveOf(totalBytes);
  return {
    available: fullRoots.has(null) ? 0 : Math.max(0, free - reserve),
    urgentLimit: Math.floor(free / 2),
    capacity: isKnown ? totalBytes - reserve : Infinity,
  };
}

function take({ gc: { space: room } }: NodeState, root: RootName, bytes: number): void {
  const disk = diskOf(room.volumes, root);
  room.chargedBytes.set(disk, (room.chargedBytes.get(disk) ?? 0) + bytes);
}

/** Returns the device ID for a root directory. Directories on the same device share its free space. */
function diskOf(places: ReadonlyMap<Space["root"], Space>, root: RootName): string {
  return places.get(root)?.identity?.split(":")[0] ?? root;
}
