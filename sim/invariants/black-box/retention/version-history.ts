/**
 * Checks the retained versions that a server reports: the previous version is listed, and rolled-back versions are
 * flagged.
 */
import type { HistoryPage } from "../../../../kernel/server/monitoring/status/status.ts";
import type { Checker } from "../checker.ts";
import type { UploadLedger } from "../upload-ledger.ts";
import type { CheckedServer, PublishedTreeChecker } from "../storage/published-trees.ts";
import { Violation } from "../../violation.ts";
import { locationKey, deleteHost } from "../../tables.ts";

export type VersionHistoryChecker = Checker<"onTreeChange" | "onTraceEvent" | "onDataLoss"> & {
  /** Records that a process has exited while a disk operation may have been changing its retained versions. */
  recordInterruption(host: string): void;
  /** Checks the retained versions of a quiescent server. */
  checkQuiescent(site: CheckedServer, histories: ReadonlyMap<string, HistoryPage["versions"]>): void;
};

type CurrentVersion = {
  readonly image: string;
  /** The replaced version and whether it was rolled back, or null if a fault makes that uncertain. */
  readonly before: { readonly image: string; readonly isRolledBack: boolean } | null;
};

/**
 * Creates the checker. `hasDiskFault` returns true if a server's disk call has failed, or a fault has modified its
 * files.
 */
export function createVersionHistoryChecker(
  ledger: UploadLedger,
  trees: Pick<PublishedTreeChecker, "hasLost">,
  hasDiskFault: (host: string) => boolean,
): VersionHistoryChecker {
  const currentVersions = new Map<string, CurrentVersion>();
  /** Failed canary releases, keyed by host, path and image. The next version at such a path counts as a rollback. */
  const failed = new Set<string>();

  /** Returns the newest signature timestamp (Unix milliseconds) under which the server accepted an image. */
  function signedAt(host: string, path: string, image: string): number {
    const accepted = ledger.uploadsOf(path, image).filter(({ id }) => ledger.accepted.get(id)?.has(host));
    return Math.max(...accepted.map(({ id }) => ledger.signed.get(id)?.timestamp ?? 0));
  }

  return {
    onTreeChange({ host }, path, ids, afterPowerCut) {
      const location = locationKey(host, path);
      const [image] = ledger.imagesOf(ids);
      const now = currentVersions.get(location);
      if (now?.image === image) return;
      if (image === undefined) currentVersions.delete(location);
      else if (now === undefined || afterPowerCut) currentVersions.set(location, { image, before: null });
      else {
        const isNext = signedAt(host, path, image) === signedAt(host, path, now.image) + 1;
        // A rollback is signed 1 ms after the version that it replaces. That gap does not reliably identify a rollback
        // if the image was not the previous version, or was re-signed since.
        const last = Math.max(...ledger.timestampsOf(path, image));
        const isUnclear = isNext && (now.before?.image !== image || last > signedAt(host, path, image));
        currentVersions.set(location, {
          image,
          before: isUnclear ? null : { image: now.image, isRolledBack: isNext },
        });
      }
    },
    onTraceEvent({ host, mark, path, image }) {
      if (mark === "canary_failed") failed.add(locationKey(host, path, image));
    },
    recordInterruption(host) {
      // The most recently replaced version may not be recorded on disk yet.
      for (const [location, { image }] of currentVersions)
        if (location.startsWith(`${host} `)) currentVersions.set(location, { image, before: null });
    },
    checkQuiescent({ host }, histories) {
      if (hasDiskFault(host)) return;
      for (const [location, { before }] of currentVersions) {
        const path = location.slice(host.length + 1);
        if (location !== locationKey(host, path) || before === null || trees.hasLost(host, path)) continue;
        const row = histories
          .get(path)
          ?.find(({ image, state }) => state === "kept" && image === before.image);
        const name = `${before.image.slice(0, 8)} of ${path}`;
        const hasFailedCanary = failed.has(`${location} ${before.image}`);
        // A rolled-back version may be deleted early to make space for other versions.
        if (row === undefined && !before.isRolledBack && !hasFailedCanary)
          throw new Violation("wrong_history", `${host} did not retain the previous version, ${name}`);
        if (
          row !== undefined &&
          row.taken_back !== before.isRolledBack &&
          !(row.taken_back && hasFailedCanary)
        )
          throw new Violation(
            "wrong_history",
            `${host} reports that ${name} was ${row.taken_back ? "" : "not "}rolled back`,
          );
      }
    },
    onDataLoss: (host) => deleteHost(host, currentVersions),
  };
}
