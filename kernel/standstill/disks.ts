/**
 * Disks that do not answer: a frozen file system, or one behind a network that is gone, lets each call wait for ever. A long request
 * tells now and then that it goes on, so that only a disk counts on which nothing moves at all.
 */
import type { OpId } from "../ids.ts";
import type { RootName } from "../storage/call.ts";
import { rowOf } from "../storage/program.ts";
import type { DiskRequest } from "../storage/request.ts";

export const DATABASE = "the database";
/** The directory of some images, or the database. */
export type DiskName = RootName | typeof DATABASE;
/** A frozen file system goes on reading. */
type Use = `${"reads" | "writes"} ${DiskName}`;

export type Disks = {
  /** Requests without an answer, the oldest first. */
  readonly asked: Map<OpId, Use>;
  /** What has moved since the last look. */
  readonly moved: Set<Use>;
  /** For how long nothing has moved although something waits. */
  readonly stillMs: Map<Use, number>;
  /** Found frozen by a try, also while nothing is asked of them. */
  frozen: readonly DiskName[];
};

export function createDisks(): Disks {
  return { asked: new Map(), moved: new Set(), stillMs: new Map(), frozen: [] };
}

function diskOf(request: DiskRequest): DiskName {
  if (request.kind === "adopt") return request.root;
  return "place" in request && !rowOf(request).work.isRecord ? request.place.root : DATABASE;
}

export function diskAsked({ asked }: Disks, op: OpId, request: DiskRequest): void {
  asked.set(op, `${rowOf(request).work.isChange ? "writes" : "reads"} ${diskOf(request)}`);
}

/** A request has its answer, or goes on. */
export function diskMoved({ asked, moved }: Disks, op: OpId, isOver: boolean): void {
  const use = asked.get(op);
  if (use !== undefined) moved.add(use);
  if (isOver) asked.delete(op);
}

/** @param ms  since the last look */
export function lookAtDisks({ asked, moved, stillMs }: Disks, ms: number): void {
  const waited = new Set(asked.values());
  for (const use of stillMs.keys()) if (!waited.has(use)) stillMs.delete(use);
  for (const use of waited) {
    const before = stillMs.get(use);
    stillMs.set(use, before === undefined || moved.has(use) ? 0 : before + ms);
  }
  moved.clear();
}

/**
 * The disk on which nothing has moved for so long; null if there is none. Requests to other disks may wait behind its own, so that
 * only the one with the oldest request counts.
 */
export function stillDisk({ asked, stillMs }: Disks, longMs: number): DiskName | null {
  for (const use of asked.values())
    if ((stillMs.get(use) ?? 0) >= longMs) return use.slice(use.indexOf(" ") + 1) as DiskName;
  return null;
}
