/**
 * Checks each server's decisions to accept, reject or download a version against the current state of the path.
 *
 * An older version never replaces a newer one, a conditional replace is accepted only if its condition holds, and every
 * rejection has a valid reason. The "head" of a path is the version being downloaded there, or else the version being
 * served.
 */
import type { Judge, Said } from "./judge.ts";
import { isLess, type Ledger, levelOf, placeOf, printIds, type Signed, type Upload } from "./ledger.ts";
import type { Site, Trees } from "./trees.ts";
import { Violation } from "./violation.ts";

export type Verdicts = Judge<"started" | "said"> & {
  /** Records that the image at a path was removed, together with any download to that path. */
  vanished(host: string, path: string): void;
  /** Returns the image that a server is downloading to a path, or null. */
  downloadingAt(host: string, path: string): string | null;
};

type Fetch = {
  readonly image: string;
  readonly startedAt: number;
  readonly endedAt: number | null;
  /** True if the download ended because another image, which must be newer, superseded it. */
  readonly isSuperseded: boolean;
};
type Question = Said & {
  /** The uploads of this image that were signed with authorised keys. */
  readonly offers: readonly Upload[];
  readonly heads: readonly string[];
};

/**
 * A finished download may count as the head for this long, because a server decides on an upload before it stores it
 * and responds.
 */
const STORING = 30_000_000;
/**
 * A pending upload may be displaced once its client has been absent this long. This is just under the kernel's ten
 * seconds.
 */
const ALONE = 9_900_000;
/**
 * In a fault-free run, a pending upload must be displaced after this long, because by then every server knows that no
 * peer has the image.
 */
const LOST = 20_000_000;

export function createVerdicts(
  ledger: Ledger,
  trees: Trees,
  wasRemoved: (path: string, version: Signed) => boolean,
  fedAt: (host: string, image: string, time: number) => number,
  /** Returns the images that a server's database refers to at a path. */
  recordedAt: (site: Site, path: string) => readonly string[],
  /**
   * Returns the last time at which a client offered the image to any server, or null if other faults may be delaying
   * the download.
   */
  lostSince: (image: string, time: number) => number | null = () => null,
): Verdicts {
  const fetches = new Map<string, Fetch>();

  function versionsShown(host: string, path: string): readonly string[] {
    return trees.shownAt(host, path).ids.flatMap((id) => ledger.signed.get(id)?.image ?? []);
  }

  /** Returns the images that may be the head of a path, as far as an outside observer can tell. */
  function headsOf(host: string, path: string, time: number): readonly string[] {
    const fetch = fetches.get(placeOf(host, path));
    if (fetch !== undefined && fetch.endedAt === null) return [fetch.image];
    const shown = versionsShown(host, path);
    const before = fetch?.endedAt ?? null;
    const past = fetch !== undefined && before !== null && time - before < STORING ? [fetch.image] : [];
    return [...new Set([...shown, ...past])];
  }

  function isGivenUp({ host }: Site, path: string): boolean {
    const fetch = fetches.get(placeOf(host, path));
    return fetch !== undefined && fetch.endedAt !== null && !fetch.isSuperseded;
  }

  function isGone(site: Site, path: string, image: string): boolean {
    return isGivenUp(site, path) && !versionsShown(site.host, path).includes(image);
  }

  function versions(uploads: readonly Upload[]): readonly Signed[] {
    return uploads.flatMap(({ id }) => ledger.signed.get(id) ?? []);
  }

  /** Returns true if the offered image is older than every head, whichever of their signatures are compared. */
  function isOlder({ server: site, path, offers, heads, image }: Question): boolean {
    if (heads.length === 0 || heads.includes(image)) return false;
    // If the path is empty and its download was aborted, there is no version to be older than.
    if (isGivenUp(site, path) && trees.shownAt(site.host, path).ids.length === 0) return false;
    const most = versions(offers);
    return heads.every((head) => {
      const there = versions(ledger.uploadsOf(path, head).filter(({ id }) => ledger.accepted.has(id)));
      return there.length > 0 && most.every((offer) => there.every((each) => isLess(offer, each)));
    });
  }

  function fail(code: "older_taken" | "condition_ignored" | "wrongly_refused", question: Question): never {
    const { server: site, path, offers, heads, reason } = question;
    const { host } = site;
    const there = heads.flatMap((head) => ledger.uploadsOf(path, head).map(({ id }) => id));
    const why = reason === "" ? "" : ` as ${reason}`;
    const verb = { older_taken: "took", condition_ignored: "accepted", wrongly_refused: "refused" }[code];
    throw new Violation(
      code,
      `${host} ${verb} ${printIds(offers.map(({ id }) => id))} at ${path}${why}, while it had ${printIds(there)}`,
    );
  }

  /** Returns the latest time since which this server has had no client that could supply the rest of the download. */
  function aloneSince({ server: site, path, time }: Question, head: string): number {
    const fetch = fetches.get(placeOf(site.host, path));
    const startedAt = fetch?.image === head ? fetch.startedAt : time;
    return Math.max(startedAt, fedAt(site.host, head, time));
  }

  function judgeAccepted(question: Question): void {
    const { server: site, path, offers, image, time } = question;
    if (offers.length === 0 || question.heads.includes(image)) return;
    if (isOlder(question)) fail("older_taken", question);
    if (site.isChanged) return; // the server may have decided under its earlier configuration
    const shown = versionsShown(site.host, path);
    // An aborted download, such as one that the check hook rejected, does not block a new upload.
    const isKept = (head: string): boolean =>
      shown.includes(head) || (!isGivenUp(site, path) && time - aloneSince(question, head) < ALONE);
    const kept = question.heads.filter(isKept);
    const heads = kept.length === question.heads.length ? kept : [...new Set([...kept, ...shown])];
    if (heads.length > 0 && offers.every(({ mode }) => mode === "append")) fail("older_taken", question);
    // If another program deleted the image, the server's database still records it, so the head is uncertain.
    if (trees.hasLost(site.host, path)) return;
    const conditions = offers.map(({ old }) => old ?? null);
    // The version named in the condition may be aborted while the upload record of its successor is being written.
    const stood = [...heads, ...question.heads];
    if (conditions.every((old) => old !== null && !stood.includes(old))) fail("condition_ignored", question);
  }

  function judgeRefused(question: Question): void {
    const { server: site, path, offers, heads, image, reason, time, latest, mayBeCorrupt: doubt } = question;
    // If another program deleted the image, the server's database still records it, so the head is uncertain.
    if (offers.length === 0 || trees.hasLost(site.host, path)) return;
    // A pending upload is lost if no server or client has its complete image.
    const isLost = (head: string): boolean => {
      const since = lostSince(head, time);
      if (since === null || time - since < LOST || versionsShown(site.host, path).includes(head))
        return false;
      return ledger.uploadsOf(path, head).every(({ id }) => !trees.wasEverComplete(id));
    };
    const isFounded = (): boolean => {
      switch (reason) {
        case "older_than_present":
          return heads.some((head) => {
            const there = versions(ledger.uploadsOf(path, head));
            return versions(offers).some((offer) => there.some((each) => isLess(offer, each)));
          });
        case "already_exists":
        case "already_uploading_different_version":
          if (reason === "already_exists" && trees.isFormerParent(site, path)) return true;
          return heads.some((head) => head !== image && !isLost(head)) || trees.isBlocked(site, path);
        case "replace_doesnt_match_index":
          // The condition fails if the path is empty, if the expected image was aborted, or if some possible head
          // differs from it.
          return offers.some(
            ({ old }) =>
              old !== null &&
              (heads.length === 0 || heads.some((head) => head !== old) || isGone(site, path, old)),
          );
        case "dir_is_append_only":
          return site.append || site.isChanged;
        case "timestamp_in_future":
          return versions(offers).some(({ timestamp }) => timestamp > latest);
        case "signature_mismatch":
          return doubt || ledger.uploadsOf(path, image).some(({ key }) => !site.lasting.includes(key));
        case "already_removed":
          return versions(offers).some((offer) => wasRemoved(path, offer));
        case "no_config":
          return doubt || site.isChanged;
        case "config_level_mismatch":
          return doubt || site.isChanged || site.levels !== levelOf(path);
        default:
          return true; // disk errors and resource limits are not checked here
      }
    };
    if (!isFounded()) fail("wrongly_refused", question);
  }

  return {
    started(host) {
      for (const place of fetches.keys()) if (place.startsWith(`${host} `)) fetches.delete(place);
    },
    vanished: (host, path) => void fetches.delete(placeOf(host, path)),
    said(about) {
      const { host, server: site, mark, path, image, time } = about;
      if (path === "" || image === "") return;
      const place = placeOf(host, path);
      const question = (): Question => ({
        ...about,
        offers: ledger.uploadsOf(path, image).filter(({ key }) => site.keys.includes(key)),
        // After one disk was restored from a backup, the images may be newer or older than the database.
        heads: [...headsOf(host, path, time), ...(trees.hasLost(host, path) ? recordedAt(site, path) : [])],
      });
      switch (mark) {
        case "upload_accepted":
          return judgeAccepted(question());
        case "upload_refused":
          return judgeRefused(question());
        case "download_started": {
          const asked = question();
          if (!site.append && !site.isChanged && isOlder(asked)) fail("older_taken", asked);
          fetches.set(place, { image, startedAt: time, endedAt: null, isSuperseded: false });
          return;
        }
        case "download_done":
        case "download_aborted":
        case "download_superseded": {
          const fetch = fetches.get(place);
          const isSuperseded = mark === "download_superseded";
          if (fetch?.image === image) fetches.set(place, { ...fetch, endedAt: time, isSuperseded });
          return;
        }
        default:
          return;
      }
    },
    downloadingAt(host, path) {
      const fetch = fetches.get(placeOf(host, path));
      return fetch === undefined || fetch.endedAt !== null ? null : fetch.image;
    },
  };
}
