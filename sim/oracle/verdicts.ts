/**
 * What each server answers to uploads, and which it begins to fetch, against what stands at the path just then: a
 * greater version never gives way to a smaller one, a condition holds or the upload is refused, and no refusal is made
 * up. The head of a path is what is being fetched there, else what it shows.
 */
import type { Judge, Said } from "./judge.ts";
import { isLess, type Ledger, levelOf, placeOf, printIds, type Signed, type Upload } from "./ledger.ts";
import type { Site, Trees } from "./trees.ts";
import { Violation } from "./violation.ts";

export type Verdicts = Judge<"started" | "said"> & {
  /** What was at a path was removed, and so is what was fetched to it. */
  vanished(host: string, path: string): void;
  /** Whether a server fetches something to a path, and what. */
  fetchedAt(host: string, path: string): string | null;
};

type Fetch = {
  readonly image: string;
  readonly startedAt: number;
  readonly endedAt: number | null;
  /** It has ended because another image takes its place: that one has to be newer. */
  readonly isSuperseded: boolean;
};
type Question = Said & {
  /** Uploads of this image that were signed by allowed keys. */
  readonly offers: readonly Upload[];
  readonly heads: readonly string[];
};

/** An upload is judged, and then stored before it is answered: so long ago what was fetched may have been the head. */
const STORING = 30_000_000;
/** A promise whose client has been away for so long may give way; a little less than the kernel's ten seconds. */
const ALONE = 9_900_000;
/** And it has to, where nothing harms servers or their network: by then each knows what the others have. */
const LOST = 20_000_000;

export function createVerdicts(
  ledger: Ledger,
  trees: Trees,
  wasRemoved: (path: string, version: Signed) => boolean,
  fedAt: (host: string, image: string, time: number) => number,
  /** Images that the database of a server names at a path. */
  recordedAt: (site: Site, path: string) => readonly string[],
  /** Until when clients had an image for any server, at the latest; null where something else may be in its way. */
  lostSince: (image: string, time: number) => number | null = () => null,
): Verdicts {
  const fetches = new Map<string, Fetch>();

  function versionsShown(host: string, path: string): readonly string[] {
    return trees.shownAt(host, path).ids.flatMap((id) => ledger.signed.get(id)?.image ?? []);
  }

  /** Images of which one is the head, as far as can be seen from outside. */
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

  /** Whether an offer is smaller than every head, whichever of the signatures of both were meant. */
  function isOlder({ site, path, offers, heads, image }: Question): boolean {
    if (heads.length === 0 || heads.includes(image)) return false;
    // Where nothing is shown, a fetch that was given up leaves nothing that could be newer.
    if (isGivenUp(site, path) && trees.shownAt(site.host, path).ids.length === 0) return false;
    const most = versions(offers);
    return heads.every((head) => {
      const there = versions(ledger.uploadsOf(path, head).filter(({ id }) => ledger.accepted.has(id)));
      return there.length > 0 && most.every((offer) => there.every((each) => isLess(offer, each)));
    });
  }

  function fail(code: "older_taken" | "condition_ignored" | "wrongly_refused", question: Question): never {
    const { site, path, offers, heads, reason } = question;
    const { host } = site;
    const there = heads.flatMap((head) => ledger.uploadsOf(path, head).map(({ id }) => id));
    const why = reason === "" ? "" : ` as ${reason}`;
    const verb = { older_taken: "took", condition_ignored: "accepted", wrongly_refused: "refused" }[code];
    throw new Violation(
      code,
      `${host} ${verb} ${printIds(offers.map(({ id }) => id))} at ${path}${why}, while it had ${printIds(there)}`,
    );
  }

  /** Since when, at the latest, no client there can serve the rest of what is fetched. */
  function aloneSince({ site, path, time }: Question, head: string): number {
    const fetch = fetches.get(placeOf(site.host, path));
    const startedAt = fetch?.image === head ? fetch.startedAt : time;
    return Math.max(startedAt, fedAt(site.host, head, time));
  }

  function judgeAccepted(question: Question): void {
    const { site, path, offers, image, time } = question;
    if (offers.length === 0 || question.heads.includes(image)) return;
    if (isOlder(question)) fail("older_taken", question);
    if (site.isChanged) return; // it may have been judged by other rules
    const shown = versionsShown(site.host, path);
    // A version that was given up, as after a check that refused it, is in no way.
    const isKept = (head: string): boolean =>
      shown.includes(head) || (!isGivenUp(site, path) && time - aloneSince(question, head) < ALONE);
    const kept = question.heads.filter(isKept);
    const heads = kept.length === question.heads.length ? kept : [...new Set([...kept, ...shown])];
    if (heads.length > 0 && offers.every(({ mode }) => mode === "append")) fail("older_taken", question);
    // An image that another program deleted there is still promised there.
    if (trees.hasLost(site.host, path)) return;
    const conditions = offers.map(({ old }) => old ?? null);
    // The version that a condition names may be given up while the record of its successor is written.
    const stood = [...heads, ...question.heads];
    if (conditions.every((old) => old !== null && !stood.includes(old))) fail("condition_ignored", question);
  }

  function judgeRefused(question: Question): void {
    const { site, path, offers, heads, image, reason, time, latest, doubt } = question;
    // An image that another program deleted there is still promised there.
    if (offers.length === 0 || trees.hasLost(site.host, path)) return;
    // No server or client has all of what was promised there.
    const isLost = (head: string): boolean => {
      const since = lostSince(head, time);
      if (since === null || time - since < LOST || versionsShown(site.host, path).includes(head))
        return false;
      return ledger.uploadsOf(path, head).every(({ id }) => !trees.wasWhole(id));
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
          // Nothing matches nothing, nor does what was given up; else one of the heads is the one that was compared.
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
          return true; // of the disk or a bound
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
      const { host, site, mark, path, image, time } = about;
      if (path === "" || image === "") return;
      const place = placeOf(host, path);
      const question = (): Question => ({
        ...about,
        offers: ledger.uploadsOf(path, image).filter(({ key }) => site.keys.includes(key)),
        // After one disk came back from a backup, the images may be newer than the database, or older.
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
    fetchedAt(host, path) {
      const fetch = fetches.get(placeOf(host, path));
      return fetch === undefined || fetch.endedAt !== null ? null : fetch.image;
    },
  };
}
