/**
 * Detects unresponsive disks. On a frozen file system, or a network file system that has lost its server, every call
 * blocks forever. Long requests report progress periodically, so a disk counts as stalled only if it makes no progress
 * at all.
 */
import type { OpId } from "../../../core/model/ids.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import { requestSpecOf } from "../../../storage/request-table.ts";
import type { DiskRequest } from "../../../storage/disk-requests.ts";

export const DATABASE = "the database";
/** Identifies a disk by a root directory of images, or as the database. */
export type DiskName = RootName | typeof DATABASE;
/** Reads and writes are tracked separately, because a frozen file system still serves reads. */
type DiskChannel = `${"reads" | "writes"} ${DiskName}`;

export type DiskActivity = {
  /** Disk requests in flight, oldest first. */
  readonly inFlight: Map<OpId, DiskChannel>;
  /** The disks that have made progress since the last stall check. */
  readonly progressed: Set<DiskChannel>;
  /** How long each disk has had requests in flight without making progress. */
  readonly stalledMs: Map<DiskChannel, number>;
  /** Disks that a write probe found frozen. This works even when no requests are in flight. */
  frozen: readonly DiskName[];
};

export function createDiskActivity(): DiskActivity {
  return { inFlight: new Map(), progressed: new Set(), stalledMs: new Map(), frozen: [] };
}

function diskOf(request: DiskRequest): DiskName {
  if (request.kind === "adopt" || request.kind === "find_deleted") return request.root;
  return "place" in request && !requestSpecOf(request).work.isInDatabase ? request.place.root : DATABASE;
}

export function trackDiskRequest({ inFlight }: DiskActivity, op: OpId, request: DiskRequest): void {
  inFlight.set(op, `${requestSpecOf(request).work.isWrite ? "writes" : "reads"} ${diskOf(request)}`);
}

/** Records that a disk request has made progress or, if the last argument is true, has completed. */
export function recordDiskProgress(
  { inFlight, progressed }: DiskActivity,
  op: OpId,
  isFinished: boolean,
): void {
  const channel = inFlight.get(op);
  if (channel !== undefined) progressed.add(channel);
  if (isFinished) inFlight.delete(op);
}

/** Updates how long each disk has been stalled. `elapsedMs` is the time since the last check. */
export function updateDiskStalls({ inFlight, progressed, stalledMs }: DiskActivity, elapsedMs: number): void {
  const busy = new Set(inFlight.values());
  for (const channel of stalledMs.keys()) if (!busy.has(channel)) stalledMs.delete(channel);
  for (const channel of busy) {
    const before = stalledMs.get(channel);
    stalledMs.set(channel, before === undefined || progressed.has(channel) ? 0 : before + elapsedMs);
  }
  progressed.clear();
}

/**
 * Returns the disk that has made no progress for `thresholdMs`, or null. Requests to other disks may be queued behind it, so
 * only the disk with the oldest stalled request is blamed.
 */
export function findStalledDisk({ inFlight, stalledMs }: DiskActivity, thresholdMs: number): DiskName | null {
  for (const channel of inFlight.values())
    if ((stalledMs.get(channel) ?? 0) >= thresholdMs)
      return channel.slice(channel.indexOf(" ") + 1) as DiskName;
  return null;
}
