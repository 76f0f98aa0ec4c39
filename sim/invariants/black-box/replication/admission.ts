/**
 * Checks each server's decisions to accept, reject or download a version against the current state of the path.
 *
 * An older version never replaces a newer one, a conditional replace is accepted only if its condition holds, and every
 * rejection has a valid reason. The "head" of a path is the version being downloaded there, or else the version being
 * served.
 */
import type { Checker, ObservedTraceEvent } from "../checker.ts";
import {
  isOlderVersion,
  type UploadLedger,
  pathDepthOf,
  formatUploadIds,
  type LedgerVersion,
  type LedgerUpload,
} from "../upload-ledger.ts";
import type { CheckedServer, PublishedTreeChecker } from "../storage/published-trees.ts";
import { Violation } from "../../violation.ts";
import { locationKey, deleteHost } from "../../tables.ts";
import { DOWNLOAD_END_EVENTS } from "../../dispatch.ts";

export type AdmissionChecker = Checker<"onStart" | "onTraceEvent"> & {
  /** Records that the image at a path was removed, together with any download to that path. */
  vanished(host: string, path: string): void;
  /** Returns the image that a server is downloading to a path, or null. */
  downloadingAt(host: string, path: string): string | null;
};

type ObservedDownload = {
  readonly image: string;
  readonly startedAt: number;
  readonly endedAt: number | null;
  /** True if the download ended because another image, which must be newer, superseded it. */
  readonly isSuperseded: boolean;
};
type AdmissionDecision = ObservedTraceEvent & {
  /** The uploads of this image that were signed with authorised keys. */
  readonly offers: readonly LedgerUpload[];
  readonly heads: readonly string[];
};

/**
 * A finished download may count as the head for this long, because a server decides on an upload before it stores it
 * and responds.
 */
const STORING_MAX_MICROS = 30_000_000;
/**
 * A pending upload may be displaced once its client has been absent this long. This is just under the kernel's ten
 * seconds.
 */
const CLIENT_ABSENT_MICROS = 9_900_000;
/**
 * In a fault-free run, a pending upload must be displaced after this long, because by then every server knows that no
 * peer has the image.
 */
const SOURCE_LOST_MICROS = 20_000_000;

export function createAdmissionChecker(
  ledger: UploadLedger,
  trees: PublishedTreeChecker,
  wasRemoved: (path: string, version: LedgerVersion) => boolean,
  lastOfferedAt: (host: string, image: string, time: number) => number,
  /** Returns the images that a server's database refers to at a path. */
  recordedAt: (server: CheckedServer, path: string) => readonly string[],
  /**
   * Returns the last time at which a client offered the image to any server, or null if other faults may be delaying
   * the download.
   */
  lostSince: (image: string, time: number) => number | null = () => null,
): AdmissionChecker {
  const downloads = new Map<string, ObservedDownload>();

  function servedImages(host: string, path: string): readonly string[] {
    return ledger.imagesOf(trees.shownAt(host, path).ids);
  }

  /**
   * Returns the images that may be the head of a path (its pending upload, or else its committed version), judging only
   * by what the server has shown.
   */
  function headsOf(host: string, path: string, time: number): readonly string[] {
    const download = downloads.get(locationKey(host, path));
    if (download !== undefined && download.endedAt === null) return [download.image];
    const served = servedImages(host, path);
    const isRecent = download !== undefined && time - (download.endedAt ?? time) < STORING_MAX_MICROS;
    return [...new Set(isRecent ? [...served, download.image] : served)];
  }

  const acceptedVersions = new Set<string>();
  const unguardedVersions = new Set<string>();
  const committedVersions = new Set<string>();

  function isAborted({ host }: CheckedServer, path: string): boolean {
    const download = downloads.get(locationKey(host, path));
    return download !== undefined && download.endedAt !== null && !download.isSuperseded;
  }

  function isGone(server: CheckedServer, path: string, image: string): boolean {
    return isAborted(server, path) && !servedImages(server.host, path).includes(image);
  }

  function versions(uploads: readonly LedgerUpload[]): readonly LedgerVersion[] {
    return uploads.flatMap(({ id }) => ledger.signed.get(id) ?? []);
  }

  /**
   * Returns true if the offered image is older than every image that may be the path's head, even if they have several
   * signatures.
   */
  function isOlder({ server, path, offers, heads, image }: AdmissionDecision): boolean {
    if (heads.length === 0 || heads.includes(image)) return false;
    // If the path is empty and its download was aborted, the server has no version there, so no offer counts as older.
    if (isAborted(server, path) && trees.shownAt(server.host, path).ids.length === 0) return false;
    const offeredVersions = versions(offers);
    return heads.every((head) => {
      const existing = versions(ledger.uploadsOf(path, head).filter(({ id }) => ledger.accepted.has(id)));
      return (
        existing.length > 0 &&
        offeredVersions.every((offer) => existing.every((each) => isOlderVersion(offer, each)))
      );
    });
  }

  function fail(
    code: "older_taken" | "condition_ignored" | "wrongly_refused",
    decision: AdmissionDecision,
  ): never {
    const { server, path, offers, heads, reason } = decision;
    const { host } = server;
    const existing = heads.flatMap((head) => ledger.uploadsOf(path, head).map(({ id }) => id));
    const why = reason === "" ? "" : ` as ${reason}`;
    const verb = { older_taken: "took", condition_ignored: "accepted", wrongly_refused: "refused" }[code];
    throw new Violation(
      code,
      `${host} ${verb} ${formatUploadIds(offers.map(({ id }) => id))} at ${path}${why}, while it had ${formatUploadIds(existing)}`,
    );
  }

  /**
   * Returns the time since which this server has had no client that could supply the missing blocks of its download.
   */
  function withoutClientSince({ server, path, time }: AdmissionDecision, head: string): number {
    const download = downloads.get(locationKey(server.host, path));
    const startedAt = download?.image === head ? download.startedAt : time;
    return Math.max(startedAt, lastOfferedAt(server.host, head, time));
  }

  function checkAccepted(decision: AdmissionDecision): void {
    const { server, path, offers, image, time } = decision;
    if (offers.length === 0 || decision.heads.includes(image)) return;
    if (isOlder(decision)) fail("older_taken", decision);
    if (server.isChanged) return; // the server may have decided under its earlier configuration
    const served = servedImages(server.host, path);
    // An aborted download, such as one that the check hook rejected, does not block a new upload.
    const isBlocking = (head: string): boolean =>
      served.includes(head) ||
      (!isAborted(server, path) && time - withoutClientSince(decision, head) < CLIENT_ABSENT_MICROS);
    const blocking = decision.heads.filter(isBlocking);
    const heads =
      blocking.length === decision.heads.length ? blocking : [...new Set([...blocking, ...served])];
    if (heads.length > 0 && offers.every(({ mode }) => mode === "append")) fail("older_taken", decision);
    // If another program deleted the image, the server's database still records it, so the head is uncertain.
    if (trees.hasLost(server.host, path)) return;
    // Once its entry server has reserved and accepted a version, the client offers it to others without the condition.
    const version = versionKeyOf(decision);
    if (acceptedVersions.has(version) && !unguardedVersions.has(version)) return;
    // Once a server has committed it, the client does the same for lagging servers, as anti-entropy would.
    if (committedVersions.has(version)) return;
    const conditions = offers.map(({ old }) => old ?? null);
    // The image that a conditional replace expects may be aborted while the new upload's record is being written, so
    // accept the earlier heads too.
    const possibleHeads = [...heads, ...decision.heads];
    if (conditions.every((old) => old !== null && !possibleHeads.includes(old)))
      fail("condition_ignored", decision);
  }

  /**
   * Returns true if the voters may know of a signature that stands in the way of a conditional upload: one that is at
   * least as late as the upload, or else as its base. The entry server may never see that signature.
   */
  function hasRival({ id, path, old }: LedgerUpload, reason: string): boolean {
    if (old === null) return false;
    if (ledger.accepted.has(id) && reason === "replace_doesnt_match_index") return true; // the voters may have committed it
    const others = ledger.uploadsAt(path).filter((each) => each.id !== id);
    const isAsLate = (own: number): boolean => {
      const timestamp = ledger.signed.get(own)?.timestamp ?? Infinity;
      return versions(others.filter((each) => each.id !== own)).some((each) => each.timestamp >= timestamp);
    };
    return reason === "older_than_present"
      ? isAsLate(id)
      : ledger.uploadsOf(path, old).some((base) => isAsLate(base.id));
  }

  function checkRejected(decision: AdmissionDecision): void {
    const { server, path, offers, heads, image, reason, time, latest, mayBeCorrupt } = decision;
    // If another program deleted the image, the server's database still records it, so the head is uncertain.
    if (offers.length === 0 || trees.hasLost(server.host, path)) return;
    // A pending upload is lost if no server or client has its complete image.
    const isLost = (head: string): boolean => {
      const since = lostSince(head, time);
      if (since === null || time - since < SOURCE_LOST_MICROS) return false;
      if (servedImages(server.host, path).includes(head)) return false;
      return ledger.uploadsOf(path, head).every(({ id }) => !trees.wasEverComplete(id));
    };
    if (String(decision.fields["detail"]).includes("voters") && offers.some((each) => hasRival(each, reason)))
      return;
    const isJustified = (): boolean => {
      switch (reason) {
        case "older_than_present":
          return heads
            .flatMap((head) => ledger.signaturesOf(path, head))
            .some((each) => versions(offers).some((offer) => isOlderVersion(offer, each)));
        case "already_exists":
        case "already_uploading_different_version":
          if (reason === "already_exists" && trees.isFormerParent(server, path)) return true;
          return heads.some((head) => head !== image && !isLost(head)) || trees.isBlocked(server, path);
        case "replace_doesnt_match_index":
          // A conditional replace may be rejected if the path is empty, if the image that it expects was aborted, or if
          // the path may hold a different image. A peer that pushes to a 0.6.12 server adds a condition of its own.
          if (String(decision.fields["client"]).startsWith("10.0.")) return true;
          return offers.some(({ old }) => {
            if (old === null) return false;
            return heads.length === 0 || heads.some((head) => head !== old) || isGone(server, path, old);
          });
        case "dir_is_append_only":
          return server.append || server.isChanged;
        case "timestamp_in_future":
          return versions(offers).some(({ timestamp }) => timestamp > latest);
        case "signature_mismatch":
          return (
            mayBeCorrupt || ledger.uploadsOf(path, image).some(({ key }) => !server.lasting.includes(key))
          );
        case "already_removed":
          return versions(offers).some((offer) => wasRemoved(path, offer));
        case "no_config":
          return mayBeCorrupt || server.isChanged;
        case "config_level_mismatch":
          return mayBeCorrupt || server.isChanged || server.levels !== pathDepthOf(path);
        default:
          return true; // `failure-causes.ts` checks disk errors and resource limits
      }
    };
    if (!isJustified()) fail("wrongly_refused", decision);
  }

  return {
    onStart: (host) => deleteHost(host, downloads),
    vanished: (host, path) => void downloads.delete(locationKey(host, path)),
    onTraceEvent(traceEvent) {
      const { host, server, mark, path, image, time } = traceEvent;
      if (path === "" || image === "") return;
      const location = locationKey(host, path);
      const decision = (): AdmissionDecision => ({
        ...traceEvent,
        offers: ledger.uploadsOf(path, image).filter(({ key }) => server.keys.includes(key)),
        // After one disk was restored from a backup, the images may be newer or older than the database.
        heads: [...headsOf(host, path, time), ...(trees.hasLost(host, path) ? recordedAt(server, path) : [])],
      });
      if (mark === "upload_accepted") {
        checkAccepted(decision());
        acceptedVersions.add(versionKeyOf(traceEvent));
      }
      if (mark === "change_unguarded") unguardedVersions.add(versionKeyOf(traceEvent));
      if (mark === "download_done") committedVersions.add(versionKeyOf(traceEvent));
      if (mark === "upload_refused") checkRejected(decision());
      if (mark === "download_started") {
        if (!server.append && !server.isChanged && isOlder(decision())) fail("older_taken", decision());
        downloads.set(location, { image, startedAt: time, endedAt: null, isSuperseded: false });
      }
      const download = downloads.get(location);
      if (DOWNLOAD_END_EVENTS.includes(mark) && download?.image === image)
        downloads.set(location, { ...download, endedAt: time, isSuperseded: mark === "download_superseded" });
    },
    downloadingAt(host, path) {
      const download = downloads.get(locationKey(host, path));
      return download === undefined || download.endedAt !== null ? null : download.image;
    },
  };
}

function versionKeyOf({ path, image, fields }: ObservedTraceEvent): string {
  return `${path} ${image} ${fields["timestamp"]}`;
}
