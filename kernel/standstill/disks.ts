/**
 * Detects unresponsive disks. On a frozen file system, or a network file system that has lost its server, every call
 * blocks forever. Long requests report progress periodically, so a disk counts as stalled only if it makes no progress
 * at all.
 */
import type { OpId } from "../ids.ts";
import type { RootName } from "../storage/call.ts";
import { rowOf } from "../storage/program.ts";
import type { DiskRequest } from "../storage/request.ts";

export const DATABASE = "the database";
/** Identifies a disk by a root directory of images, or as the database. */
export type DiskName = RootName | typeof DATABASE;
/** Reads and writes are tracked separately, because a frozen file system still serves reads. */
type Use = `${"reads" | "writes"} ${DiskName}`;

export type Disks = {
  /** Disk requests in flight, oldest first. */
  readonly inFlight: Map<OpId, Use>;
  /** The disks that have made progress since the last stall check. */
  readonly progressed: Set<Use>;
  /** How long each disk has had requests in flight without making progress. */
  readonly stalledMs: Map<Use, number>;
  /** Disks that a write probe found frozen. This works even when no requests are in flight. */
  frozen: readonly DiskName[];
};

export function createDisks(): Disks {
  return { inFlight: new Map(), progressed: new Set(), stalledMs: new Map(), frozen: [] };
}

function diskOf(request: DiskRequest): DiskName {
  if (request.kind === "adopt") return request.root;
  return "place" in request && !rowOf(request).work.isInDatabase ? request.place.root : DATABASE;
}

export function diskAsked({ inFlight: asked }: Disks, op: OpId, request: DiskRequest): void {
  asked.set(op, `${rowOf(request).work.isWrite ? "writes" : "reads"} ${diskOf(request)}`);
}

/** Records progress on a disk request. `isAbandoned` is true if the request has completed. */
export function diskMoved({ inFlight: asked, progressed: moved }: Disks, op: OpId, isOver: boolean): void {
  const use = asked.get(op);
  if (use !== undefined) moved.add(use);
  if (isOver) asked.delete(op);
}

/** Updates how long each disk has been stalled. `ms` is the time since the last check. */
export function lookAtDisks({ inFlight: asked, progressed: moved, stalledMs: stillMs }: Disks, ms: number): void {
  const waited = new Set(asked.values());
  for (const use of stillMs.keys()) if (!waited.has(use)) stillMs.delete(use);
  for (const use of waited) {
    const before = stillMs.get(use);
    stillMs.set(use, before === undefined || moved.has(use) ? 0 : before + ms);
  }
  moved.clear();
}

/**
 * Returns the disk that has made no progress for `longMs`, or null. Requests to other disks may be queued behind it, so
 * only the disk with the oldest stalled request is blamed.
 */
export function stillDisk({ inFlight: asked, stalledMs: stillMs }: Disks, longMs: number): DiskName | null {
  for (const use of asked.values())
    if ((stillMs.get(use) ?? 0) >= longMs) return use.slice(use.indexOf(" ") + 1) as DiskName;
  return null;
}
