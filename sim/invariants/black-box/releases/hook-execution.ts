/**
 * Checks the operator's hooks. The `check` hook sees each complete version before applications do, and a version that
 * it rejects is never served. The `after` hook runs exactly once for each version that stays current.
 *
 * State of the `after` hook for the current version of a path:
 *
 *   due --hook exits--> ended --result is durable, or a client gets a receipt--> over
 */
import { byteString } from "../../../../kernel/core/base/text.ts";
import type { HookRun } from "../../../../kernel/boundary/effect.ts";
import { type HookOutcome, CHECK_REFUSED } from "../../../../kernel/core/model/hook-report.ts";
import type { DiskRequest } from "../../../../kernel/storage/disk-requests.ts";
import type { Content } from "../../../world/disk/content/generated-trees.ts";
import { isOlderVersion, type UploadLedger, pathDepthOf, formatUploadIds } from "../upload-ledger.ts";
import {
  relativeDiskPath,
  directoriesInUse,
  type CheckedServer,
  type PublishedTreeChecker,
  hiddenTreePath,
} from "../storage/published-trees.ts";
import { Violation } from "../../violation.ts";
import { locationKey, deleteHost, getOrCreate } from "../../tables.ts";
import type { CheckerHandlers } from "../checker.ts";

export type HookChecker = Partial<CheckerHandlers> & {
  /** Checks that a hook may start now. Returns the contents of the files in the directory that the hook is given. */
  onHookStart(server: CheckedServer, run: HookRun): ReadonlyMap<string, Uint8Array>;
  /** Records that a hook has exited or timed out. */
  onHookExit(server: CheckedServer, run: HookRun, end: HookOutcome): void;
  /**
   * Records that the hooks of a running server were reconfigured. Uploads that it has already accepted may use the old
   * or the new hooks.
   */
  recordReconfigured(server: CheckedServer): void;
  /** Returns true if the `after` hook is pending or still running for the current image at a path. */
  isDue(host: string, path: string, image: string): boolean;
  /** Checks that the `after` hook has finished when a client gets the receipt for its upload. */
  checkReceipt(server: CheckedServer, upload: number): void;
  /** Returns true if a damaged file made a check hook accept a version that it rejects on other servers. */
  wasMisled(): boolean;
  /** Returns the paths at which the check hook has rejected a version that is newer than the current one. */
  rejectedPaths(server: CheckedServer): readonly string[];
  /** Describes the first current version whose `after` hook has not finished, or returns null if there is none. */
  findUnfinished(servers: readonly CheckedServer[]): string | null;
};

/** The current image at a path and the state of its `after` hook, which is `unknown` if a fault makes it uncertain. */
type CurrentHookState = { readonly image: string; readonly after: "due" | "ended" | "over" | "unknown" };

/**
 * @param hasDiskFault returns true if a disk call of the server has failed, so it may have lost hook state across a
 *   restart
 */
export function createHookChecker(
  ledger: UploadLedger,
  trees: PublishedTreeChecker,
  hasDiskFault: (host: string) => boolean,
): HookChecker {
  const present = new Map<string, CurrentHookState>();
  /** Versions whose `after` hook has finished, keyed by host, path and image. */
  const ended = new Set<string>();
  /** Versions whose `after` hook has failed, keyed by host, path and image. */
  const failed = new Set<string>();
  /**
   * For each path whose `after` hook failed in the current process, the number of signatures that the image had at that
   * time.
   */
  const signaturesAtFailure = new Map<string, number>();
  /** By host and path: the image that the check hook last rejected, and its number of signatures at that time. */
  const refused = new Map<string, { readonly image: string; readonly signings: number }>();
  /** By server: the uploads that it had already accepted when its hooks were reconfigured. */
  const acceptedBeforeReload = new Map<string, Set<number>>();
  /** Versions that passed the check hook on a damaged disk, where the hook may have read corrupted files. */
  const passedOnDamagedDisk = new Set<string>();
  let wasMisled = false;

  function imageOf(ids: readonly number[]): string | null {
    return ledger.imagesOf(ids)[0] ?? null;
  }

  function wasAcceptedBeforeReload(host: string, path: string, image: string): boolean {
    const ids = acceptedBeforeReload.get(host);
    return ids !== undefined && ledger.uploadsOf(path, image).some(({ id }) => ids.has(id));
  }

  function onCheckHookStart(server: CheckedServer, run: HookRun): void {
    const { path } = run.place;
    const before = refused.get(locationKey(server.host, path));
    // Signing the image again creates a new version, which may be checked again.
    if (before?.image === run.image && before.signings === 1 && countSignatures(path, run.image) === 1)
      throw new Violation(
        "hook_again",
        `${server.host} ran the check hook again for ${path}, which it had already rejected`,
      );
  }

  function countSignatures(path: string, image: string): number {
    return ledger.uploadsOf(path, image).length;
  }

  function onAfterHookStart({ host }: CheckedServer, { place: { path }, image }: HookRun): void {
    const now = present.get(locationKey(host, path));
    // A failed `after` hook may run again if its image is signed again.
    const mayRun = failed.has(`${locationKey(host, path)} ${image}`) && countSignatures(path, image) > 1;
    if (now?.image === image && now.after === "over" && !mayRun)
      throw new Violation("hook_again", `${host} ran the after hook again for ${path}`);
  }

  /**
   * Checks that a hook sees the version that it runs for, and returns the files. An `after` hook may also see a newer
   * version.
   */
  function readHookDirectory(server: CheckedServer, run: HookRun): ReadonlyMap<string, Uint8Array> {
    const { place, stage, image } = run;
    const seen =
      stage === null ? relativeDiskPath(server, place.path) : hiddenTreePath(server, place.path, stage);
    const [upload] = ledger.uploadsOf(place.path, image);
    if (stage === null) checkServedVersion(server, run);
    else if (upload !== undefined) {
      const difference = trees.differenceAt(server, seen, upload.content);
      if (difference !== null)
        throw new Violation(
          "hook_blind",
          `the check hook of ${server.host} saw an incomplete tree at ${place.path}: ${difference}`,
        );
    }
    const entries = server.disk.subtree(server.root, seen)?.entries ?? [];
    return new Map(
      [...entries].flatMap(([name, entry]) => (entry.kind === "file" ? [[name, entry.bytes]] : [])),
    );
  }

  function checkServedVersion({ host }: CheckedServer, { place: { path }, image }: HookRun): void {
    const { ids, isCorrupted } = trees.shownAt(host, path);
    if (isCorrupted || trees.hasLost(host, path) || imageOf(ids) === image) return;
    const served = ledger.versionOf(ids);
    const own = ledger.versionOf(ledger.uploadsOf(path, image).map(({ id }) => id));
    if (served !== null && own !== null && !isOlderVersion(served, own)) return;
    throw new Violation("hook_blind", `the after hook of ${host} saw ${formatUploadIds(ids)} at ${path}`);
  }

  function onHookStateWritten(
    host: string,
    { place: { path }, mark }: Extract<DiskRequest, { kind: "put_mark" }>,
  ): void {
    const location = locationKey(host, path);
    const now = present.get(location);
    if (now === undefined || mark.owed.some(({ image }) => image === now.image)) return;
    if (now.after === "ended") present.set(location, { ...now, after: "over" });
    if (now.after === "due" && !signaturesAtFailure.has(location))
      throw new Violation("hook_forgotten", `${host} recorded that no hook is pending for ${path}`);
  }

  return {
    wasMisled: () => wasMisled,
    onHookStart(server, run) {
      const files = readHookDirectory(server, run);
      if (run.event === "check") onCheckHookStart(server, run);
      else onAfterHookStart(server, run);
      return files;
    },
    onHookExit({ host }, { event, place, image }, end) {
      const location = locationKey(host, place.path);
      if (event === "check" && end.kind === "ok" && trees.isDamaged(host))
        passedOnDamagedDisk.add(`${location} ${image}`);
      if (event === "check") return;
      const now = present.get(location);
      ended.add(`${location} ${image}`);
      if (end.kind !== "ok") failed.add(`${location} ${image}`);
      signaturesAtFailure.delete(location);
      if (now?.image !== image) return;
      if (end.kind !== "ok") signaturesAtFailure.set(location, countSignatures(place.path, image));
      present.set(location, { image, after: now.after === "over" ? "over" : "ended" });
    },
    onTreeChange(server, path, ids, afterPowerCut) {
      const { host, hooks } = server;
      const image = imageOf(ids);
      const location = locationKey(host, path);
      const before = present.get(location)?.image;
      // If a fault has damaged the only file in which two images differ, the tree matches both, although it has not
      // been replaced.
      const isUnchanged = ids.some((id) => before !== undefined && ledger.signed.get(id)?.image === before);
      if (hooks === null || isUnchanged) return;
      signaturesAtFailure.delete(location);
      if (image === null) {
        present.delete(location);
        return;
      }
      const hasLost = trees.hasLost(host, path) || wasAcceptedBeforeReload(host, path, image);
      const content = ledger.uploadsOf(path, image)[0]?.content;
      const isUnwanted = !hasLost && content !== undefined && isRejectedByCheckHook(server, content);
      wasMisled ||= isUnwanted;
      if (isUnwanted && !passedOnDamagedDisk.has(`${location} ${image}`))
        throw new Violation(
          "refused_shown",
          `${host} serves ${formatUploadIds(ids)} at ${path}, which its check hook rejects`,
        );
      const isCertain = hooks.after !== null && !afterPowerCut && !hasLost;
      present.set(location, { image, after: isCertain ? "due" : "unknown" });
    },
    isDue(host, path, image) {
      const now = present.get(locationKey(host, path));
      return now?.image === image && now.after === "due" && !signaturesAtFailure.has(locationKey(host, path));
    },
    onTraceEvent({ host, server, mark, fields, path, image, reason }) {
      const location = locationKey(host, path);
      // The server must remember the last rejected version of each path across restarts.
      if (mark === "hook_failed" && fields["hook"] === "check") refused.delete(location);
      if (mark === "download_aborted" && reason === CHECK_REFUSED && !hasDiskFault(host))
        refused.set(location, { image, signings: countSignatures(path, image) });
      // Re-signing an image whose `after` hook failed makes the server run that hook again.
      if (mark !== "upload_accepted" || present.get(location)?.image !== image || server.isChanged) return;
      const times = ledger.uploadsOf(path, image).map(({ id }) => ledger.signed.get(id)?.timestamp ?? 0);
      const isNewerSignature = times
        .slice(0, signaturesAtFailure.get(location))
        .every((time) => time < Number(fields["timestamp"]));
      if (signaturesAtFailure.has(location) && isNewerSignature && !hasDiskFault(host))
        present.set(location, { image, after: "due" });
    },
    onStart(host) {
      for (const [location, now] of present)
        if (location.startsWith(`${host} `) && signaturesAtFailure.delete(location) && now.after === "due")
          present.set(location, { ...now, after: "unknown" });
    },
    // A server that could not see all of its disk may download the missing images again and rerun their hooks.
    onAnyTraceEvent({ host, mark }) {
      if (mark !== "looks_again") return;
      for (const [place, now] of present)
        if (now.after === "over" && place.startsWith(`${host} `))
          present.set(place, { ...now, after: "unknown" });
    },
    recordReconfigured(server) {
      const { host } = server;
      const ids = getOrCreate(acceptedBeforeReload, host, () => new Set());
      for (const [id, hosts] of ledger.accepted) if (hosts.has(host)) ids.add(id);
      for (const path of directoriesInUse(server, ledger).flatMap(({ key }) => ledger.pathsBelow(key))) {
        const location = locationKey(host, path);
        const image = imageOf(trees.shownAt(host, path).ids);
        const now = present.get(location);
        refused.delete(location);
        if (image === null) present.delete(location);
        else if (now?.image !== image || now.after === "due")
          present.set(location, { image, after: "unknown" });
      }
    },
    onStep({ host, finished }) {
      if (finished?.request.kind === "put_mark" && finished.result.ok)
        onHookStateWritten(host, finished.request);
    },
    checkReceipt({ host, hooks }, upload) {
      const path = ledger.uploads.get(upload)?.path ?? "";
      const image = ledger.signed.get(upload)?.image;
      if (hooks === null || hooks.after === null || image === undefined || trees.hasLost(host, path)) return;
      const location = locationKey(host, path);
      const now = present.get(location);
      // A server reports a hook's success only once that result is on disk. It reports a failure immediately, so that
      // the rollback does not wait for the disk.
      if (
        now?.after === "ended" &&
        !signaturesAtFailure.has(location) &&
        now.image === image &&
        !hasDiskFault(host) &&
        !ledger.hasReportedBefore(host, upload)
      )
        present.set(location, { image, after: "over" });
      if (ended.has(`${location} ${image}`) || wasAcceptedBeforeReload(host, path, image)) return;
      throw new Violation("received_early", `${host} confirmed #${upload} before its after hook finished`);
    },
    onDataLoss(host, path) {
      if (path === undefined) deleteHost(host, present, refused);
      else for (const states of [present, refused]) states.delete(locationKey(host, path));
    },
    rejectedPaths(server) {
      const { host, key } = server;
      return ledger.pathsBelow(key).filter((path) => {
        const { image, signings } = refused.get(locationKey(host, path)) ?? { image: "", signings: 0 };
        const uploads = ledger.uploadsOf(path, image);
        // A rejected version is not listed, so a signature that only other servers have accepted never arrives here.
        const own = uploads.filter(({ id }) => ledger.hasAccepted(host, id));
        const version = ledger.versionOf((own.length > 0 ? own : uploads).map(({ id }) => id));
        // The served image may have been re-signed since its commit. Servers do not log a new signature, so consider
        // all uploads of the image.
        const served = imageOf(trees.shownAt(host, path).ids) ?? "";
        const isNewer =
          version !== null &&
          !ledger.signaturesOf(path, served).some((each) => isOlderVersion(version, each));
        return isNewer && signings === uploads.length && !trees.hasLost(host, path) && !hasDiskFault(host);
      });
    },
    findUnfinished(servers) {
      for (const { host, key, levels } of servers.flatMap((server) => directoriesInUse(server, ledger)))
        for (const path of ledger.pathsBelow(key))
          if (pathDepthOf(path) === levels && present.get(locationKey(host, path))?.after === "due")
            return `${host} has ${path}, but its after hook never finished`;
      return null;
    },
  };
}

/**
 * Returns true if the server's check hook rejects this content. Like the simulated hook, it decides by the file
 * `number`.
 */
export function isRejectedByCheckHook({ hooks }: CheckedServer, content: Content): boolean {
  return hooks?.check?.includes(contentNumberOf(content)) === true;
}

/** Returns the number in a generated tree's file `number`, or NaN if it has none. */
export function contentNumberOf(content: Content): number {
  const entry = content.get("number");
  return entry?.kind === "file" ? Number(byteString(entry.bytes)) : NaN;
}
