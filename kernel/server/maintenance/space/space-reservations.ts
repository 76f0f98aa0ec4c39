/**
 * Space reservations: a download writes file data only into space reserved for it, and reservations leave the disk's
 * reserve free. Space means both bytes and inodes.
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
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import type { SpaceReservation } from "../../state/maintenance/space.ts";
import { setRetryBackoff } from "../../state/replication/retry-backoff.ts";
import type { DiskSpace } from "../../../boundary/event.ts";
import type { DownloadDiskPurpose, Download } from "../../../block-scheduling/download-state.ts";
import { freeSpaceFor, pruneEstimates } from "../../releases/history/eviction.ts";
import type { MonoMs } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { clearExpiringProblem, reportExpiringProblem } from "../../monitoring/problems/expiring-problems.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../storage/disk-requests.ts";
import {
  fitsIn,
  missingBytes,
  missingFiles,
  NO_SPACE,
  remainingBytes,
  RESOURCES,
  type Space,
  spaceOf,
  stageSpaceMax,
} from "../../../storage/staging/stage-size.ts";
import { usageOf } from "./free-space-monitor.ts";
import type { DiskResult, DiskValue } from "../../../storage/disk-results.ts";
import { versionFor } from "../../state/path-state.ts";

type PreparedStage = Extract<DiskValue, { kind: "stage" }>;

/** Delay before measuring free space, because a measurement does not reflect very recent deletions. */
const MEASUREMENT_DELAY_MS = 1_000;
/**
 * How long we remember that a version did not fit on the disk. After this time its retry backoff has expired anyway.
 */
const OVERSIZED_EXPIRY_MS = 120_000;

/** Recomputes reservations from a new free-space measurement, and ends the backoff of aborted versions that now fit. */
export function recomputeReservations(node: NodeState, volumes: readonly DiskSpace[]): void {
  const { space } = node;
  const running = new Map(Array.from(node.downloads.running.values(), (each) => [each.pending.stage, each]));
  space.volumes = new Map(volumes.map((volume) => [volume.root, volume]));
  space.measuredAt = node.now.mono;
  space.charged.clear();
  for (const stage of space.awaitingMeasurement.keys())
    if (!running.has(stage)) space.awaitingMeasurement.delete(stage);
  for (const stage of space.unreserved.keys())
    if (!running.has(stage) && !isDeleting(node)) space.unreserved.delete(stage);
  for (const [stage, reservation] of space.reservations) {
    const download = running.get(stage);
    if (download === undefined) space.reservations.delete(stage);
    else {
      deductWritten(reservation, download);
      chargeSpace(node, download.directory.root, totalOf(reservation));
    }
  }
  pruneEstimates(node);
  for (const [path, { version, root, need, at }] of space.oversized) {
    const fits = fitsIn(need, availableSpaceIn(node, root).available);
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
  const { awaitingMeasurement, measuredAt } = node.space;
  const due = [...awaitingMeasurement].filter(([, after]) => measuredAt < after && after <= node.now.mono);
  if (due.length === 0) return;
  if (isDeleting(node))
    for (const [stage] of due)
      awaitingMeasurement.set(stage, (node.now.mono + MEASUREMENT_DELAY_MS) as MonoMs);
  else node.effects.push({ kind: "measure_space" });
}

function isDeleting({ gc, now, runtime }: NodeState): boolean {
  const operations = [...runtime.operations.waiting.values()];
  return gc.oldTrees.some(({ at }) => at <= now.mono) || operations.some(({ kind }) => kind === "cleanup");
}

/** Returns true if free space has been measured again since this download's stage failed to fit. */
export function isMeasured({ space }: NodeState, { pending }: Download): boolean {
  return space.measuredAt >= (space.awaitingMeasurement.get(pending.stage) ?? Infinity);
}

/** Returns the disk request with a limit on the bytes that it may use for copying files. */
export function withSpaceLimit(node: NodeState, download: Download, request: DiskRequest): DiskRequest {
  const { reservations, unreserved } = node.space;
  const { index, pending, directory } = download;
  if (request.kind === "ready_stage" || request.kind === "commit") {
    const reservation = reservations.get(pending.stage);
    return reservation === undefined ? request : { ...request, copyBytesMax: reservation.copies.bytes };
  }
  if (request.kind !== "prepare_stage" || index === null) return request;
  const { available } = availableSpaceIn(node, directory.root);
  if (available.bytes === Infinity && available.inodes === Infinity) return request;
  const reservation = reservations.get(pending.stage) ?? {
    content: NO_SPACE,
    copies: NO_SPACE,
    advance: NO_SPACE,
  };
  const worst = excessOf(stageSpaceMax(index), totalOf(reservation));
  // A disk that is already full is not this stage's doing.
  if (!reservations.has(pending.stage) && !fitsIn(worst, available) && !isExhausted(available))
    unreserved.set(pending.stage, excessOf(worst, available));
  reservations.set(pending.stage, reservation);
  // Provisionally reserve at most half of the available disk space. The other half is left for uploads that arrive in
  // the meantime.
  const advance = spaceOf((each) => Math.min(worst[each], Math.floor(available[each] / 2)));
  reservation.advance = sumOf(reservation.advance, advance);
  chargeSpace(node, directory.root, advance);
  const { bytes, inodes } = totalOf(reservation);
  return { ...request, copyBytesMax: bytes, copyInodesMax: inodes };
}

/** Updates a download's space reservation after any disk result other than a successfully prepared stage. */
export function updateReservation(
  node: NodeState,
  download: Download,
  purpose: DownloadDiskPurpose,
  result: DiskResult,
): void {
  const { reservations, awaitingMeasurement, unreserved } = node.space;
  if (!result.ok && result.code !== "no_space") unreserved.delete(download.pending.stage);
  if (!result.ok) awaitingMeasurement.delete(download.pending.stage); // use the failure's normal backoff
  const reservation = reservations.get(download.pending.stage);
  if (reservation === undefined) return;
  // Subtract the bytes already written from the reservation now, because after a failure the download forgets which
  // blocks it has stored.
  if (!result.ok) deductWritten(reservation, download);
  // Preparing the stage failed, so end its provisional reservation. It may have written those bytes, so they stay in
  // `charged` until free space is measured again.
  if (purpose.kind === "prepare") reservation.advance = NO_SPACE;
  if (purpose.kind === "ready" && result.ok) reservation.copies = NO_SPACE;
}

/** Ends the reservation of a download whose stage may be resumed on another device. It stays charged until the next measurement. */
export function forgetReservation({ space }: NodeState, { pending }: Download): void {
  space.reservations.delete(pending.stage);
}

function deductWritten(reservation: SpaceReservation, { index, slots, stored, early }: Download): void {
  if (index === null || slots === null || early !== null) return;
  const missing = { bytes: missingBytes(index, stored), inodes: missingFiles(index, stored) };
  reservation.content = spaceOf((each) => Math.min(reservation.content[each], missing[each]));
}

export function totalOf({ content, copies, advance }: SpaceReservation): Space {
  return sumOf(content, copies, advance);
}

const sumOf = (...parts: readonly Space[]): Space =>
  spaceOf((each) => parts.reduce((sum, part) => sum + part[each], 0));
const excessOf = (need: Space, limit: Space): Space =>
  spaceOf((each) => Math.max(0, need[each] - limit[each]));
const isExhausted = (available: Space): boolean => RESOURCES.some((each) => available[each] === 0);

/**
 * Handles a write that failed with `no_space`, typically because of a quota, which measurements do not show. Retained
 * versions are evicted only if they cover everything that the stage still needs. The last attempt abandons the version.
 */
export function handleFailedWrite(node: NodeState, download: Download, isLastAttempt: boolean): void {
  const { index, path, pending, directory } = download;
  const { reservations, unreserved } = node.space;
  const reservation = reservations.get(pending.stage);
  const known = unreserved.get(pending.stage) ?? (reservation ? totalOf(reservation) : NO_SPACE);
  // If several downloads fail, another stage may hold the space, and will soon release it.
  const isAlone = downloadsOn(node, directory.root).every(
    (each) => each.path === path || each.failures === 0,
  );
  if (isLastAttempt) reportRefusal(node, download, problemOf("quota_exceeded", { error: "no_space" }));
  else if (isAlone && index !== null)
    freeSpaceFor(node, pending.stage, directory.root, fitsIn(known, NO_SPACE) ? stageSpaceMax(index) : known);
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
  const { space } = node;
  const before = space.reservations.get(pending.stage);
  const reserved = before === undefined ? NO_SPACE : totalOf(before);
  if (index === null) return "now"; // it is prepared again once its index is reloaded
  space.reservations.delete(pending.stage);
  chargeSpace(node, root, reserved, -1);
  const countsLinks = space.volumes.get(root)?.inodes?.countsLinks === true;
  const written = {
    bytes: stage.reusedBytes - (stage.clonedBytes ?? 0) + (stage.pushedBytes ?? 0),
    inodes: countsLinks ? (stage.newLinks ?? 0) : 0,
  };
  const copies = {
    bytes: stage.pendingCopies?.diskBytes ?? 0,
    inodes: countsLinks ? 0 : (stage.pendingInodes ?? 0),
  };
  const content = {
    bytes: remainingBytes(index, stage) - copies.bytes - (stage.unverifiedBytes ?? 0),
    inodes: stage.newInodes ?? 0,
  };
  const need = sumOf(written, content, copies);
  const { available, urgentLimit, capacity } = availableSpaceIn(node, root);
  const isRepair = versionFor(node, path, "hold")?.image === pending.image;
  const isUrgent = isRepair || index.totalBytes < (stage.replacedBytes ?? 0);
  // A version that needs space only for directories may use the reserve, so that a full disk does not block it.
  const mayUseReserve = isUrgent || need.bytes === (stage.directoryBytes ?? 0);
  const urgent = mayUseReserve ? urgentLimit : NO_SPACE;
  const limit = spaceOf((each) => Math.max(reserved[each], available[each], urgent[each]));
  chargeSpace(node, root, written);
  if (fitsIn(need, limit)) {
    if (space.volumes.size === 0) return "now";
    space.reservations.set(pending.stage, { content, copies, advance: NO_SPACE });
    space.awaitingMeasurement.delete(pending.stage);
    space.unreserved.delete(pending.stage);
    chargeSpace(node, root, sumOf(content, copies));
    return "now";
  }
  const measureAfter = space.awaitingMeasurement.get(pending.stage);
  if (measureAfter !== undefined && space.measuredAt < measureAfter) return "later";
  const isConfirmedFull =
    measureAfter !== undefined || space.fullRoots.has(root) || space.fullRoots.has(null);
  space.awaitingMeasurement.delete(pending.stage);
  // The advances of stages that are being prepared may be released soon.
  const advances = downloadsOn(node, root).flatMap(
    (each) => space.reservations.get(each.pending.stage)?.advance ?? [],
  );
  const excess = excessOf(need, sumOf(available, ...advances));
  if (fitsIn(excess, NO_SPACE)) return "later";
  // Compute how much to free. A download that uses the disk's reserve may take only half of the free space, so it
  // needs twice its deficit.
  const shortfall = spaceOf((each) => Math.min(excess[each], 2 * (need[each] - urgent[each])));
  if (fitsIn(need, capacity) && (freeSpaceFor(node, pending.stage, root, shortfall) || !isConfirmedFull)) {
    space.awaitingMeasurement.set(pending.stage, (node.now.mono + MEASUREMENT_DELAY_MS) as MonoMs);
    return "later";
  }
  const version = { image: pending.image, timestamp: pending.timestamp };
  space.oversized.set(path, { version, root, need, at: node.now.mono });
  const unit = need.bytes > limit.bytes ? "bytes" : "inodes";
  const fields = { error: "no_space", unit, needed: need[unit], free: available[unit] };
  reportRefusal(node, download, problemOf("version_too_large", fields));
  return "never";
}

function reportRefusal(node: NodeState, { path }: Download, problem: Problem): void {
  clearExpiringProblem(node, `download ${path}`);
  reportExpiringProblem(node, `download ${path}`, problem);
}

function downloadsOn({ space, downloads }: NodeState, root: RootName): readonly Download[] {
  const device = deviceOf(space.volumes, root);
  return [...downloads.running.values()].filter(
    ({ directory }) => deviceOf(space.volumes, directory.root) === device,
  );
}

type AvailableSpace = {
  /** Free space in excess of the disk's reserve. */
  readonly available: Space;
  /** The most that an urgent download may use: half of all free space, including the reserve. */
  readonly urgentLimit: Space;
  /** Total size of the disk minus its reserve. */
  readonly capacity: Space;
};

function availableSpaceIn({ space }: NodeState, root: RootName): AvailableSpace {
  const volume = space.volumes.get(root);
  const database = space.fullRoots.has(null) ? space.volumes.get(null) : undefined;
  const charged = space.charged.get(deviceOf(space.volumes, root)) ?? NO_SPACE;
  const free = spaceOf((each) => Math.max(0, usageOf(volume, each).free - charged[each]));
  const reserve = spaceOf((each) => usageOf(volume, each).reserve);
  return {
    available: spaceOf((each) => (usageOf(database, each).isLow ? 0 : excessOf(free, reserve)[each])),
    urgentLimit: spaceOf((each) => Math.floor(free[each] / 2)),
    capacity: spaceOf((each) => usageOf(volume, each).total - reserve[each]),
  };
}

function chargeSpace({ space }: NodeState, root: RootName, amount: Space, sign: 1 | -1 = 1): void {
  const device = deviceOf(space.volumes, root);
  const charged = spaceOf((each) => (space.charged.get(device)?.[each] ?? 0) + sign * amount[each]);
  space.charged.set(device, charged);
}

/** Returns the device ID for a root directory. Directories on the same device share its free space. */
export function deviceOf(volumes: ReadonlyMap<DiskSpace["root"], DiskSpace>, root: RootName): string {
  return volumes.get(root)?.identity?.split(":")[0] ?? root;
}
