/**
 * Checks that servers detect damaged images: by the next scrub pass, and before they send a receipt to a client that
 * uploads the same image again. A new version must also replace a file that another program has edited, and a restored
 * version must be verified at once.
 */
import { DEFAULT_LIMITS, type Limits } from "../../../../kernel/boundary/config.ts";
import { MILLISECOND } from "../../../world/hosts/timeline.ts";
import { hasRetainedVersion } from "../retention/retained-versions.ts";
import { expectedBlocksOf } from "../network/expected-blocks.ts";
import type { Checker } from "../checker.ts";
import type { UploadLedger } from "../upload-ledger.ts";
import type { CheckedServer, PublishedTreeChecker } from "./published-trees.ts";
import { Violation } from "../../violation.ts";
import { locationKey, deleteHost } from "../../tables.ts";
import { DOWNLOAD_END_EVENTS } from "../../dispatch.ts";
import { ownReceiptIn } from "../../frame-decoder.ts";

export type DamageDetectionChecker = Checker<"onStart" | "onTraceEvent" | "onStep"> & {
  /** Records that a fault has modified a server's files or replaced its disk. An edit also changes the file's times. */
  recordFault(host: string, time: number, isEdit?: boolean): void;
  /**
   * Returns the path of the first damaged image that the server should have detected. `isRegular` means that scrubs run
   * every few seconds.
   */
  findUndetected(server: CheckedServer, isRegular: boolean): string | null;
  /** Returns the number of disk requests that one scrub pass needs on this server, at `blocks` blocks per request. */
  scrubRequestsOf(server: CheckedServer, blocks: number): number;
};

/** Trace events that show activity at a path. A scrub pass skips an image while its path is busy. */
const ACTIVITY_EVENTS: readonly string[] = ["upload_accepted", "download_started", ...DOWNLOAD_END_EVENTS];

/** After these trace events, the disk may hold a version that the current process did not commit. */
const INTERRUPTION_EVENTS: readonly string[] = ["download_aborted", "directory_added", "disk_failed"];
/** The simulation does not wait for a first scrub pass that starts later than this. */
const FIRST_PASS_MS_MAX = 12_000;
const PAGE_BYTES = 4_096;

/**
 * Creates the checker. A server may confirm an image of more than `readAtOnceBlocks` blocks before it has verified it
 * again.
 */
export function createDamageDetectionChecker(
  ledger: UploadLedger,
  trees: Pick<PublishedTreeChecker, "shownAt">,
  { readAtOnceBlocks, scrubAfterMs, spareEntriesMin, verifiedCacheBytesMin }: Limits = DEFAULT_LIMITS,
): DamageDetectionChecker {
  /** By server: the time of the last file corruption, and the time at which the server detected an unclean shutdown. */
  const changedAt = new Map<string, number>();
  const uncleanStartAt = new Map<string, number>();
  /** The servers that may have damaged files whose times are unchanged. */
  const silentlyDamaged = new Set<string>();
  /**
   * By host and path: the damaged images that the current process has detected, and the time of the last upload
   * activity.
   */
  const detected = new Set<string>();
  const busyAt = new Map<string, number>();
  /** By host and path, and then by image: when the server accepted the earliest upload that has no receipt yet. */
  const acceptedAt = new Map<string, Map<string, number>>();

  /**
   * By server: the earliest possible start of its first scrub pass, allowing for a fast clock. By host and path: the
   * first commit since startup.
   */
  const firstPassAt = new Map<string, number>();
  const committedAt = new Map<string, number>();
  /** By host and path: when this process restored the current image from a retained version. */
  const restoredAt = new Map<string, number>();

  /**
   * Returns true if the first scrub pass must read this image even if new versions arrive, because a commit that reuses
   * a spare tree or the verified-file cache does not read every file. This applies only if all images use one of them,
   * and to damage that precedes the first pass.
   */
  function mustScrub({ host, append }: CheckedServer, location: string): boolean {
    if (Math.min(spareEntriesMin, verifiedCacheBytesMin) > 1 || scrubAfterMs > FIRST_PASS_MS_MAX || append)
      return false;
    const changed = changedAt.get(host) ?? 0;
    return (committedAt.get(location) ?? Infinity) < changed && changed < (firstPassAt.get(host) ?? 0);
  }

  /**
   * Returns true if all images together are so small that a server verifies each one immediately when it is uploaded
   * again, in any order.
   */
  function fitsImmediateCheck(): boolean {
    const all = [...ledger.uploads.values()].map(({ content }) => expectedBlocksOf(content).length);
    return all.reduce((sum, blocks) => sum + blocks, 0) <= readAtOnceBlocks;
  }

  /**
   * Returns true if a new version may inherit undetected damage: bit rot if it uses the verified-file cache, and any
   * damage if it is built from a spare tree without that cache, which only lowered limits allow.
   */
  function mayInherit(host: string, path: string, ids: readonly number[]): boolean {
    if (detected.has(locationKey(host, path))) return false;
    const entries = [...(ledger.firstContentOf(ids)?.values() ?? [])];
    const bytes = entries.reduce(
      (sum, each) => sum + PAGE_BYTES + (each.kind === "file" ? each.bytes.length : 0),
      PAGE_BYTES,
    );
    return bytes >= verifiedCacheBytesMin ? silentlyDamaged.has(host) : entries.length + 1 >= spareEntriesMin;
  }

  function checkReceipt(host: string, path: string, image: string, isCommit: boolean): void {
    const location = locationKey(host, path);
    const since = acceptedAt.get(location)?.get(image);
    acceptedAt.get(location)?.delete(image);
    const { ids, isCorrupted } = trees.shownAt(host, path);
    if (!isCorrupted || since === undefined || since <= (changedAt.get(host) ?? 0) || !fitsImmediateCheck())
      return;
    if (isCommit && mayInherit(host, path, ids)) return;
    if (ledger.imagesOf(ids).includes(image))
      throw new Violation("damage_unfound", `${host} confirmed ${path}, but its copy is damaged`);
  }

  return {
    onStart(host, time) {
      firstPassAt.set(host, time + 0.9 * scrubAfterMs * MILLISECOND);
      uncleanStartAt.delete(host);
      deleteHost(host, detected, acceptedAt, committedAt, restoredAt);
    },
    recordFault(host, time, isEdit = false) {
      changedAt.set(host, time);
      if (!isEdit) silentlyDamaged.add(host);
    },
    onTraceEvent({ host, server, mark, path, image, time }) {
      if (mark === "last_run_cut") uncleanStartAt.set(host, time);
      const location = locationKey(host, path);
      if (mark === "image_damaged") detected.add(location);
      if (mark === "download_done") for (const map of [detected, acceptedAt]) map.delete(location);
      if (mark === "download_done" && !committedAt.has(location)) committedAt.set(location, time);
      if (mark === "download_started") restoredAt.delete(location);
      const mayBeDamaged = mark === "download_done" && changedAt.has(host);
      if (mayBeDamaged && hasRetainedVersion(server, path, { image, limit: Infinity }))
        restoredAt.set(location, time);
      if (INTERRUPTION_EVENTS.includes(mark)) firstPassAt.delete(host);
      if (mark === "upload_accepted" && acceptedAt.get(location)?.has(image) !== true)
        acceptedAt.set(location, new Map(acceptedAt.get(location)).set(image, time));
      if (ACTIVITY_EVENTS.includes(mark)) busyAt.set(location, time);
    },
    onStep({ host, event, effects, sent, isHostile }) {
      const result = event.kind === "disk_done" && event.result.ok ? event.result.value : null;
      // After an unclean shutdown, the first scrub pass starts immediately.
      if (result?.kind === "recovered" && !result.wasClean) firstPassAt.delete(host);
      if (isHostile) return;
      for (const receipt of sent.map(ownReceiptIn)) {
        if (receipt === null) continue;
        const isCommit = effects.some((each) => each.kind === "trace" && each.mark === "download_done");
        checkReceipt(host, ...receipt, isCommit);
      }
    },
    findUndetected(server, isRegular) {
      const { host, key } = server;
      const uncleanStart = uncleanStartAt.get(host) ?? 0;
      for (const path of ledger.pathsBelow(key)) {
        const location = locationKey(host, path);
        if (!trees.shownAt(host, path).isCorrupted || detected.has(location)) continue;
        const wasRead =
          uncleanStart > (changedAt.get(host) ?? 0) && uncleanStart > (busyAt.get(location) ?? 0);
        const wasRestored = (restoredAt.get(location) ?? 0) > (changedAt.get(host) ?? 0);
        if (isRegular || wasRead || wasRestored || mustScrub(server, location)) return path;
      }
      return null;
    },
    scrubRequestsOf({ host, key }, blocks) {
      return ledger.pathsBelow(key).reduce((sum, path) => {
        const content = ledger.firstContentOf(trees.shownAt(host, path).ids);
        return content === null ? sum : sum + 1 + Math.ceil(expectedBlocksOf(content).length / blocks);
      }, 0);
    },
  };
}
