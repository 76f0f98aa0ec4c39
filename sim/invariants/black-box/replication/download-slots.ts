/**
 * Checks the limit on concurrent downloads from peers in each base directory.
 *
 * The limit lets a new server complete a few images quickly, instead of holding parts of all of them.
 */
import { MILLISECOND } from "../../../world/hosts/timeline.ts";
import type { Checker } from "../checker.ts";
import { Violation } from "../../violation.ts";
import { DOWNLOAD_END_EVENTS } from "../../dispatch.ts";
import { baseOf } from "../upload-ledger.ts";
import { getOrCreate } from "../../tables.ts";

/**
 * The checker uses only this fraction of the timeout after which an idle download releases its slot, because a server's
 * clock may run fast.
 */
const IDLE_FRACTION = 0.9;
/** Time that a slow disk needs to write an upload record, in virtual microseconds. */
const RECORD_WRITE_MICROS = 2_000 * MILLISECOND;

/** A download releases its slot after `idleMs` without receiving a block. */
export function createDownloadSlotChecker(
  perBaseMax: number,
  idleMs: number,
): Checker<"onStart" | "onTraceEvent"> {
  /** When each download from peers took its download slot, keyed by server and path. */
  const slots = new Map<string, Map<string, number>>();
  const learntFromPeers = new Set<string>();
  /**
   * For each superseded download, the time at which it took the slot that the newer version inherits. The value is null
   * for a client's upload, which needs no slot.
   */
  const superseded = new Map<string, number | null>();
  /** By host and path: the time at which the last client upload completed. */
  const endedAt = new Map<string, number>();
  return {
    onStart: (host) => void slots.delete(host),
    onTraceEvent({ host, mark, path, time }) {
      const paths = getOrCreate(slots, host, () => new Map());
      const location = `${host} ${path}`;
      const before = paths.get(path);
      if (mark === "download_superseded") superseded.set(location, before ?? null);
      // A client's upload may finish after a newer version was admitted, while that version's upload record is still
      // being written. Remember when it finished.
      if (mark === "download_done" && before === undefined) endedAt.set(location, time);
      if (DOWNLOAD_END_EVENTS.includes(mark)) paths.delete(path);
      if (mark === "upload_learnt") learntFromPeers.add(location);
      // A version that only adds a signature to an existing image starts no download, and so takes no slot.
      if (mark !== "download_started") return;
      const isLate = time - (endedAt.get(location) ?? -Infinity) < RECORD_WRITE_MICROS;
      const slotTime = superseded.get(location) ?? (superseded.has(location) || isLate ? null : undefined);
      superseded.delete(location);
      if (!learntFromPeers.delete(location) || slotTime === null) return;
      paths.set(path, slotTime ?? time);
      const base = baseOf(path);
      const since = time - idleMs * IDLE_FRACTION * MILLISECOND;
      const concurrent = [...paths].filter(([each, at]) => baseOf(each) === base && at > since);
      if (concurrent.length > perBaseMax)
        throw new Violation("too_many", `${host} downloads ${concurrent.length} images of ${base}/ at once`);
    },
  };
}
