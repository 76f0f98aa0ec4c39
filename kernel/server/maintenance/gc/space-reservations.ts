/**
 * Space reservations: a download writes file data only into space reserved for it, and reservations leave the disk's
 * reserve free.
 *
 *   prepare with an advance -> the remainder fits: reserved -> fetch and commit
 *      ^                   `-> does not fit: free space (`history/eviction.ts`), measure again -> still does not fit: `no_space`
 *
 * The space that a stage needs is known only after its files are linked. To avoid a second pass in the common case, the
 * preparation gets a provisional reservation (the advance), and copies blocks immediately if all of them fit. Otherwise
 * it is repeated after the reservation is made.
 *
 * A repair, or a version smaller than the one it replaces, may use half of all free space, including the reserve. This
 * lets a deployment free up a full disk.
 */
import { getEntry } from "../../../reconciliation/catalog.ts";
import { sparseMetadataAt } from "../../../reconciliation/sparse-metadata.ts";
import { setRetryBackoff } from "../../replication/downloads/retry-backoff.ts";
import type { DiskSpace } from "../../../boundary/event.ts";
import type { DownloadDiskPurpose, Download } from "../../../block-scheduling/download-state.ts";
import { freeSpaceFor, pruneEstimates } from "../../releases/history/eviction.ts";
import type { MonoMs } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { clearExpiringProblem, reportExpiringProblem } from "../../monitoring/problems/expiring-problems.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import type { DiskRequest, DiskResult, DiskValue } from "../../../storage/disk-requests.ts";
import { missingBytes, remainingBytes, stageBytesMax } from "../../../storage/staging/stage-size.ts";
import { diskReserveOf } from "./free-space-monitor.ts";
import type { SpaceReservation } from "../../state/maintenance/gc.ts";

type PreparedStage = Extract<DiskValue, { kind: "stage" }>;

/** Delay before measuring free space, because a measurement does not reflect very recent deletions. */
const MEASUREMENT_DELAY_MS = 1_000;
/**
 * How long we remember that a version did not fit on the disk. After this time its retry backoff has expired anyway.
 */
const OVERSIZED_EXPIRY_MS = 120_000;

/** Recomputes reservations from a new free-space measurement, and ends the backoff of aborted versions that now fit. */
export function recomputeReservations(node: NodeState, volumes: readonly DiskSpace[]): void {
  const { space } = node.gc;
  const running = new Map(Array.from(node.downloads.running.values(), (each) => [each.pending.stage, each]));
  space.volumes = new Map(volumes.map((volume) => [volume.root, volume]));
  space.measuredAt = node.now.mono;
  space.chargedBytes.clear();
  for (const stage of space.awaitingMeasurement.keys())
    if (!running.has(stage)) space.awaitingMeasurement.delete(stage);
  pruneEstimates(node);
  for (const [stage, reservation] of space.reservations) {
    const download = running.get(stage);
    if (download === undefined) space.reservations.delete(stage);
    else {
      deductWritten(reservation, download);
      chargeSpace(node, download.directory.root, reservedBytesOf(reservation));
    }
  }
  for (const [path, { version, root, bytes, at }] of space.oversized) {
    const fits = bytes <= availableSpaceIn(node, root).available;
    if (fits) {
      setRetryBackoff(node.downloads, path, version, node.now.mono);
      clearExpiringProblem(node, `download ${path}`);
    }
    if (fits || node.now.mono - at >= OVERSIZED_EXPIRY_MS) space.oversized.delete(path);
  }
}

/**
 * Requests a free-space measurement for waiting stages once the running deletions have finished. Called on each
 * periodic sweep.
 */
export function requestMeasurement(node: NodeState): void {
  const { awaitingMeasurement, measuredAt } = node.gc.space;
  const due = [...awaitingMeasurement].filter(([, after]) => measuredAt < after && after <= node.now.mono);
  if (due.length === 0) return;
  const isDeleting =
    node.gc.oldTrees.some(({ at }) => at <= node.now.mono) ||
    [...node.runtime.operations.waiting.values()].some(({ kind }) => kind === "cleanup");
  if (isDeleting)
    for (const [stage] of due)
      awaitingMeasurement.set(stage, (node.now.mono + MEASUREMENT_DELAY_MS) as MonoMs);
  else node.effects.push({ kind: "measure_space" });
}

/** Returns true if free space has been measured again since this download's stage failed to fit. */
export function isMeasured({ gc: { space } }: NodeState, { pending }: Download): boolean {
  return space.measuredAt >= (space.awaitingMeasurement.get(pending.stage) ?? Infinity);
}

/** Returns the disk request with a limit on the bytes that it may use for copying files. */
export function withSpaceLimit(node: NodeState, download: Download, request: DiskRequest): DiskRequest {
  const { reservations } = node.gc.space;
  const { index, pending, directory } = download;
  if (request.kind === "ready_stage" || request.kind === "commit") {
    const reservation = reservations.get(pending.stage);
    return reservation === undefined ? request : { ...request, copyBytesMax: reservation.copyBytes };
  }
  if (request.kind !== "prepare_stage" || index === null) return request;
  const { available } = availableSpaceIn(node, directory.root);
  if (available === Infinity) return request;
  const reservation = reservations.get(pending.stage) ?? { blockBytes: 0, copyBytes: 0, advanceBytes: 0 };
  reservations.set(pending.stage, reservation);
  // Provisionally reserve at most half of the available disk space. The other half is left for uploads that arrive in
  // the meantime.
  const advance = Math.max(
    0,
    Math.min(stageBytesMax(index) - reservedBytesOf(reservation), Math.floor(available / 2)),
  );
  reservation.advanceBytes += advance;
  chargeSpace(node, directory.root, advance);
  return { ...request, copyBytesMax: reservedBytesOf(reservation) };
}

/** Updates a download's space reservation after any disk result other than a successfully prepared stage. */
export function updateReservation(
  node: NodeState,
  download: Download,
  purpose: DownloadDiskPurpose,
  result: DiskResult,
): void {
  const { reservations, awaitingMeasurement } = node.gc.space;
  if (!result.ok) awaitingMeasurement.delete(download.pending.stage); // use the failure's normal backoff
  const reservation = reservations.get(download.pending.stage);
  if (reservation === undefined) return;
  // Subtract the bytes already written from the reservation now, because after a failure the download forgets which
  // blocks it has stored.
  if (!result.ok) deductWritten(reservation, download);
  // Preparing the stage failed, so end its provisional reservation. It may have written those bytes, so they stay in
  // `chargedBytes` until free space is measured again.
  if (purpose.kind === "prepare") reservation.advanceBytes = 0;
  if (purpose.kind === "ready" && result.ok) reservation.copyBytes = 0;
}

function deductWritten(reservation: SpaceReservation, { index, slots, stored, early }: Download): void {
  if (index === null || slots === null || early !== null) return;
  reservation.blockBytes = Math.min(reservation.blockBytes, missingBytes(index, stored));
}

function reservedBytesOf({ blockBytes, copyBytes, advanceBytes }: SpaceReservation): number {
  return blockBytes + copyBytes + advanceBytes;
}

/**
 * Reserves the space that a prepared stage still needs. Before returning "never", it reports a problem with the reason.
 */
export function reserveSpace(
  node: NodeState,
  download: Download,
  stage: PreparedStage,
): "now" | "later" | "never" {
  const { index, path, pending, directory } = download;
  const { root } = directory;
  const { space, fullRoots } = node.gc;
  const before = space.reservations.get(pending.stage);
  const reservedBytes = before === undefined ? 0 : reservedBytesOf(before);
  if (index === null) return "now"; // it is prepared again once its index is reloaded
  space.reservations.delete(pending.stage);
  chargeSpace(node, root, -reservedBytes);
  const remaining = remainingBytes(index, stage);
  const bytes = remaining + stage.reusedBytes;
  const { available, urgentLimit, capacity } = availableSpaceIn(node, root);
  const isUrgent = isRepair(node, download) || index.totalBytes < (stage.replacedBytes ?? 0);
  // A version that needs space only for directories may use the reserve, so that a full disk does not block it.
  const mayUseReserve = isUrgent || bytes === (stage.directoryBytes ?? 0);
  chargeSpace(node, root, stage.reusedBytes);
  if (bytes <= Math.max(reservedBytes, available) || (mayUseReserve && bytes <= urgentLimit)) {
    if (space.volumes.size === 0) return "now";
    const copyBytes = stage.pendingCopies?.diskBytes ?? 0;
    space.reservations.set(pending.stage, { blockBytes: remaining - copyBytes, copyBytes, advanceBytes: 0 });
    space.awaitingMeasurement.delete(pending.stage);
    chargeSpace(node, root, remaining);
    return "now";
  }
  const measureAfter = space.awaitingMeasurement.get(pending.stage);
  if (measureAfter !== undefined && space.measuredAt < measureAfter) return "later";
  const isConfirmedFull = measureAfter !== undefined || fullRoots.has(root) || fullRoots.has(null);
  space.awaitingMeasurement.delete(pending.stage);
  const excessBytes = bytes - available - advancesOn(node, root);
  if (excessBytes <= 0) return "later";
  // Compute how many bytes to free. A download that uses the disk's reserve may take only half of the free space, so it
  // needs twice its deficit.
  const shortfall = mayUseReserve ? Math.min(excessBytes, 2 * (bytes - urgentLimit)) : excessBytes;
  if (bytes <= capacity && (freeSpaceFor(node, pending.stage, root, shortfall) || !isConfirmedFull)) {
    space.awaitingMeasurement.set(pending.stage, (node.now.mono + MEASUREMENT_DELAY_MS) as MonoMs);
    return "later";
  }
  space.oversized.set(path, {
    version: { image: pending.image, timestamp: pending.timestamp },
    root,
    bytes,
    at: node.now.mono,
  });
  const needs = `the version needs ${Math.ceil(bytes / 2 ** 20)} MiB, but only ${Math.floor(available / 2 ** 20)} MiB are free above the reserve`;
  const remedy = "free up disk space; the server then downloads the version if another server has it";
  clearExpiringProblem(node, `download ${path}`);
  reportExpiringProblem(node, `download ${path}`, `${needs} (no_space): ${remedy}`);
  return "never";
}

function isRepair({ catalog }: NodeState, { path, pending }: Download): boolean {
  return (
    getEntry(catalog, path).committed?.image === pending.image &&
    !sparseMetadataAt(catalog.sparse, path).isMissing
  );
}

/** Returns the bytes provisionally reserved on this disk for stages being prepared. They may be released soon. */
function advancesOn({ gc: { space }, downloads }: NodeState, root: RootName): number {
  let bytes = 0;
  for (const { pending, directory } of downloads.running.values())
    if (deviceOf(space.volumes, directory.root) === deviceOf(space.volumes, root))
      bytes += space.reservations.get(pending.stage)?.advanceBytes ?? 0;
  return bytes;
}

/**
 * Available disk space in bytes. Infinite before the first measurement, or if the file system does not report its size.
 */
type AvailableSpace = {
  /** Free bytes in excess of the disk's reserve. */
  readonly available: number;
  /** The most bytes that an urgent download may use: half of all free bytes, including the reserve. */
  readonly urgentLimit: number;
  /** Total size of the disk minus its reserve. */
  readonly capacity: number;
};

function availableSpaceIn({ gc: { space, fullRoots } }: NodeState, root: RootName): AvailableSpace {
  const { totalBytes = 0, freeBytes = 0 } = space.volumes.get(root) ?? {};
  const isKnown = totalBytes > 0;
  const free = isKnown
    ? Math.max(0, freeBytes - (space.chargedBytes.get(deviceOf(space.volumes, root)) ?? 0))
    : Infinity;
  const reserve = diskReserveOf(totalBytes);
  return {
    available: fullRoots.has(null) ? 0 : Math.max(0, free - reserve),
    urgentLimit: Math.floor(free / 2),
    capacity: isKnown ? totalBytes - reserve : Infinity,
  };
}

function chargeSpace({ gc: { space } }: NodeState, root: RootName, bytes: number): void {
  const device = deviceOf(space.volumes, root);
  space.chargedBytes.set(device, (space.chargedBytes.get(device) ?? 0) + bytes);
}

/** Returns the device ID for a root directory. Directories on the same device share its free space. */
function deviceOf(volumes: ReadonlyMap<DiskSpace["root"], DiskSpace>, root: RootName): string {
  return volumes.get(root)?.identity?.split(":")[0] ?? root;
}
