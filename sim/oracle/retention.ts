/**
 * Checks that auto-clean removes only the images that it may remove, and that removed images stay removed.
 *
 * A removal is checked when its disk request is issued, against the server's images, their signatures, its wall clock
 * and its latest keep list. The checker counts newer images instead of repeating the kernel's selection algorithm.
 *
 *   retained -> unprotected for a full retention pass -> removal requested -> tombstone written -> deleted -> stays deleted
 *
 * An image may have several signatures, and a server may know only some of them. If that affects the outcome, the
 * checker accepts the server's decision.
 */
import type { DirectoryConfig } from "../../kernel/config.ts";
import type { RootName } from "../../kernel/storage/call.ts";
import { byteString, byteStringOfText, fromHex } from "../../kernel/text.ts";
import { KEY } from "../network/addresses.ts";
import { SECOND } from "../world/timeline.ts";
import type { Ages } from "./ages.ts";
import {
  isLess,
  keyOf,
  type Ledger,
  levelOf,
  placeOf,
  printIds,
  sameVersion,
  type Signed,
} from "./ledger.ts";
import type { Judge } from "./judge.ts";
import { insideOf, type Site } from "./trees.ts";
import { isEmpty, isOpen, isUnclear, mayStay, mustStay, type ToldList } from "./named.ts";
import { Violation } from "./violation.ts";

export type Retention = Judge<
  "started" | "disturbed" | "clockSet" | "stepped" | "shows" | "forget" | "copied"
> & {
  /** Records that a disk was replaced, so the images and the database may be from different times. */
  diskReplaced(site: Site): void;
  /** Records that a server has finished recovering its state from disk. */
  recovered(host: string): void;
  /** Records a configuration change. Adding or removing the keep list ends the protection from earlier lists. */
  configured(host: string, directories: readonly DirectoryConfig[]): void;
  /** Returns true if the image that has disappeared from a path was legitimately removed by auto-clean. */
  isRemoval(site: Site, path: string, ids: readonly number[]): boolean;
  /** Checks an image that a server accepts at an empty path: the path's tombstone must not cover it. */
  checkAccepted(site: Site, path: string, image: string, time: number): void;
  /** Records that a server has logged the removal of an image. */
  removed(site: Site, path: string, image: string, time: number): void;
  /** Returns true if the server has removed this version, or a newer one, from the path. */
  hasRemoved(host: string, path: string, version: Signed): boolean;
  /** Returns true if the server has removed exactly this version, and its keep list now names the path. */
  wantsBack(host: string, path: string, version: Signed, time: number): boolean;
  /** Returns true if any server has removed this version, or a newer one, from the path. */
  wasRemoved(path: string, version: Signed): boolean;
  /** Returns true if the server may skip this image, because auto-clean would remove it. */
  isUnwanted(site: Site, path: string, image: string, time: number): boolean;
  /** Returns the path of an image that auto-clean should have removed by now, or null. */
  overdue(site: Site, time: number): string | null;
  /** Returns the microseconds until no image is recent enough for auto-clean to retain it on this server. */
  timeUntilExpiry(site: Site): number;
  /** Returns true if auto-clean may currently be suspended on this server. */
  isSuspended(site: Site, time: number): boolean;
};

type Change = { readonly time: number; readonly path: string; readonly ids: readonly number[] };
type Step = { readonly time: number; readonly ms: number };
type Life = {
  readonly since: number;
  /** Number of clock steps before the process read its last-run time. It can detect every later step. */
  stepsBefore: number;
  /**
   * End time of the previous run as recorded on disk, and how far the clock was behind that time at startup, in
   * milliseconds.
   */
  readonly ranUntil: number | null;
  behind: number;
  /**
   * `isStarting` is true during recovery. `isUnsure` is true if a disk call failed then, so the last-run time may be
   * unknown.
   */
  isStarting: boolean;
  isUnsure: boolean;
  /** Every version of the keep list that this process has received, oldest first. */
  readonly lists: ToldList[];
  /** True if the disk records that the keep list had entries in an earlier run. */
  hadNames: boolean;
  /** True if a keep list is configured. */
  hasList: boolean;
  /** The directory's root and `num-levels`, or null while the directory is not configured. */
  layout: string | null;
};

/**
 * Minimum durations of one and two retention passes. Passes run every ten seconds after startup, on a clock that may be
 * fast.
 */
const LOOK = 9 * SECOND;
const LOOKS = 18 * SECOND;
const STEP_MS = 61_000;
const HELD = 590 * SECOND;
/** A server may not notice a clock step that is reverted within this time. */
const UNSEEN = 21 * SECOND;
const MONTH_MS = 30 * 86_400_000;

export function createRetention(ledger: Ledger, ages: Ages, db: RootName): Retention {
  const lives = new Map<string, Life>();
  const steps = new Map<string, Step[]>();
  /** By server: every change to the served versions, in order. */
  const history = new Map<string, Change[]>();
  /** By host and path: the version whose removal was requested, and the newest version that was removed. */
  const asked = new Map<string, Signed>();
  const floors = new Map<string, Signed>();
  const everRemoved = new Map<string, Signed>();
  const stolen = new Set<string>();
  /** By server: the paths that had a tree but no state file when one of its disks was last replaced. */
  const restoredWithoutState = new Map<string, ReadonlySet<string>>();

  function hasState({ disk }: Site, path: string): boolean {
    return disk.tree(db).has(`signatures${byteStringOfText(path)}.state`);
  }

  /**
   * Returns true if a backup restored the tree without its state file. The server neither counts nor deletes such a
   * foreign tree.
   */
  function isUnmanaged(site: Site, path: string): boolean {
    return restoredWithoutState.get(site.host)?.has(path) === true && !hasState(site, path);
  }

  function shownAt(host: string, time: number): ReadonlyMap<string, readonly number[]> {
    const shown = new Map<string, readonly number[]>();
    for (const each of history.get(host) ?? []) {
      if (each.time > time) break;
      shown.set(each.path, each.ids);
    }
    return shown;
  }

  /** Returns the timestamps of all signatures of an image at a path. */
  function signings(path: string, image: string): readonly number[] {
    return ledger.uploadsOf(path, image).flatMap(({ id }) => ledger.signed.get(id)?.timestamp ?? []);
  }

  /**
   * Returns the latest time from which a server may count an image's age. This is the first signature if the server
   * certainly knows it.
   */
  function youngest(host: string, path: string, image: string, time: number): number {
    return ages.firstSignedAt(host, path, image, time - LOOK) ?? Math.max(...signings(path, image));
  }

  function imagesOf(ids: readonly number[]): readonly string[] {
    return [...new Set(ids.flatMap((id) => ledger.signed.get(id)?.image ?? []))];
  }

  function others(
    host: string,
    path: string,
    time: number,
  ): readonly (readonly [string, readonly number[]])[] {
    const base = parentOf(path);
    return [...shownAt(host, time)].filter(
      ([other, ids]) => other !== path && ids.length > 0 && parentOf(other) === base,
    );
  }

  function listsOf(host: string): readonly ToldList[] {
    return lives.get(host)?.lists ?? [];
  }

  /** Returns true if the keep list names the path, or did so within the grace period. */
  function isNamed(host: string, path: string, time: number): boolean {
    const wasHere = (then: number): boolean =>
      [then - LOOK, then].every((each) => (shownAt(host, each).get(path) ?? []).length > 0);
    return mustStay(listsOf(host), path, time, wasHere);
  }

  /** Returns true if the keep list is unreadable or looks truncated, so the server must not remove any image. */
  function isListOpen(host: string, time: number, surely: boolean): boolean {
    const life = lives.get(host);
    if (life === undefined) return true;
    const paths = [...shownAt(host, time)].flatMap(([path, ids]) => (ids.length > 0 ? [path] : []));
    return isOpen(life.lists, time, life.hadNames && !life.isUnsure, paths, surely);
  }

  /**
   * Returns true if the image must be retained under every valid reading of the rules. `wall` is the server's clock, in
   * milliseconds.
   */
  function stays(site: Site, path: string, image: string, time: number, wall: number): boolean {
    const rules = site.clean;
    if (rules === null) return true;
    const hasList = rules.list;
    if (hasList && isNamed(site.host, path, time)) return true;
    const oldest = Math.min(...signings(path, image));
    let newer = 0;
    let before = 0;
    for (const [other, ids] of others(site.host, path, time)) {
      const latest = Math.max(...imagesOf(ids).map((each) => youngest(site.host, other, each, time)));
      const isNewer = latest > oldest || (latest === oldest && other < path);
      if (isNewer) newer += 1;
      if (isNewer || (hasList && mayStay(listsOf(site.host), other, time))) before += 1;
    }
    if (before < rules.min) return true;
    return oldest > wall - rules.recent / 1000 && newer < rules.max;
  }

  /** Returns true if the image must be removed under every valid reading of the rules. */
  function goes(site: Site, path: string, ids: readonly number[], time: number, wall: number): boolean {
    const { host, clean } = site;
    if (clean === null || isUnmanaged(site, path)) return false;
    if (clean.list && mayStay(listsOf(host), path, time)) return false;
    const latest = Math.max(...imagesOf(ids).map((image) => youngest(host, path, image, time)));
    if (latest > wall - clean.recent / 1000 - 1_000) return false;
    let newer = 0;
    for (const [other, shown] of others(host, path, time)) {
      if (isUnmanaged(site, other)) continue;
      const images = imagesOf(shown);
      if (Math.min(...images.flatMap((each) => signings(other, each))) > latest) newer += 1;
    }
    return newer >= clean.min;
  }

  /** Returns the clock steps since the current process started. */
  function stepsInLife(host: string): readonly Step[] {
    return (steps.get(host) ?? []).slice(lives.get(host)?.stepsBefore ?? 0);
  }

  /** Returns true if the clock of the running process was stepped recently, and the process has had time to notice. */
  function isDoubtful(host: string, time: number): boolean {
    const own = stepsInLife(host);
    return own.some((step) => {
      const age = time - step.time;
      const alone = own.every((other) => other === step || Math.abs(other.time - step.time) > UNSEEN);
      return Math.abs(step.ms) > STEP_MS && age > UNSEEN && age < HELD && alone;
    });
  }

  /** Returns true if the clock has been behind the last-run time ever since startup, and has not been corrected. */
  function isBehind({ host, wall }: Site, time: number): boolean {
    const life = lives.get(host);
    if (life === undefined || life.ranUntil === null || life.behind < STEP_MS) return false;
    if (life.isUnsure && time - life.since > HELD) return false;
    return wall() < life.ranUntil - 1_000 && stepsInLife(host).length === 0;
  }

  /**
   * Returns true if the server started more than a month after its last run, and is still giving the operator time to
   * correct the clock.
   */
  function isLongAway(host: string, time: number): boolean {
    const life = lives.get(host);
    return (
      life !== undefined && !life.isUnsure && life.behind < -MONTH_MS - 1_000 && time - life.since < HELD
    );
  }

  /** Records the clock baseline, against which the process detects later clock steps. */
  function setClock({ host, wall }: Site): void {
    const life = lives.get(host);
    if (life === undefined) return;
    life.stepsBefore = steps.get(host)?.length ?? 0;
    life.behind = life.ranUntil === null ? 0 : life.ranUntil - wall();
  }

  /** Fails if the server may not remove this image now. */
  function judge(site: Site, path: string, image: string, time: number): void {
    const { host, clean } = site;
    const fail = (why: string): never => {
      throw new Violation(
        "removed_wrongly",
        `${host} removed ${path} (${image.slice(0, 8)}) although ${why}`,
      );
    };
    if (clean === null) return fail("auto-clean is off");
    const life = lives.get(host);
    if (clean.list && isListOpen(host, time, true)) return fail("its keep list cannot be read");
    if (clean.list && isNamed(host, path, time)) return fail("its keep list includes it");
    if (isDoubtful(host, time)) return fail("its clock was stepped");
    if (isBehind(site, time)) return fail("its clock is behind its last run");
    if (isLongAway(host, time)) return fail("its last run was more than a month ago");
    if (life === undefined || time - life.since < LOOKS) return fail("it has just started");
    // A server chooses a batch of removals from one clock reading, so discount clock steps in the last second.
    const justSet = (steps.get(host) ?? []).filter((step) => time - step.time < SECOND);
    const wall = justSet.reduce((before, { ms }) => before - ms, site.wall());
    if (stays(site, path, image, time, wall)) return fail("the retention rules keep it");
    const steady = (steps.get(host) ?? []).every((step) => time - step.time > LOOKS);
    const before = shownAt(host, time - LOOK).get(path) ?? [];
    if (!imagesOf(before).includes(image)) return fail("it was absent in the previous retention pass");
    if (clean.list && isNamed(host, path, time - LOOK))
      return fail("the keep list included it in the previous retention pass");
    if (steady && stays(site, path, image, time - LOOK, wall - LOOK / 1000))
      return fail("the rules kept it in the previous retention pass");
  }

  function isWritten({ disk }: Site, path: string, image: string): boolean {
    const file = disk.tree(db).get(`signatures${byteStringOfText(path)}.floor`);
    return file?.kind === "file" && byteString(file.bytes).includes(byteString(fromHex(image)));
  }

  function note(host: string, path: string, version: Signed): void {
    const place = placeOf(host, path);
    for (const [map, key] of [
      [floors, place],
      [everRemoved, path],
    ] as const) {
      const before = map.get(key);
      if (before === undefined || isLess(before, version)) map.set(key, version);
    }
  }

  function shows(host: string, path: string, ids: readonly number[], time: number): void {
    const changes = history.get(host) ?? [];
    history.set(host, changes);
    changes.push({ time, path, ids });
  }

  function covers(floor: Signed | undefined, version: Signed): boolean {
    return floor !== undefined && !isLess(floor, version);
  }

  return {
    started(_, time, site) {
      if (site === undefined) return;
      const ranUntil = lastRunOf(site, db);
      const start = { isStarting: true, isUnsure: false, stepsBefore: 0, behind: 0 };
      lives.set(site.host, {
        since: time,
        lists: [],
        hadNames: hadNamesBefore(site, db),
        hasList: site.clean?.list === true,
        layout: site.levels === 0 ? null : `${site.root} ${site.levels}`,
        ranUntil,
        ...start,
      });
      setClock(site);
      for (const place of stolen) {
        const [host = "", path = ""] = place.split(" ");
        if (host !== site.host) continue;
        stolen.delete(place);
        shows(host, path, [], time);
      }
      if (site.clean === null) return;
      // After a restart, the server reconsiders any removal whose tombstone was not written.
      for (const [place, { image }] of asked) {
        const [host = "", path = ""] = place.split(" ");
        if (host === site.host && !isWritten(site, path, image)) asked.delete(place);
      }
    },
    diskReplaced(site) {
      const isStateless = (path: string): boolean =>
        site.disk.subtree(site.root, insideOf(site, path)) !== null && !hasState(site, path);
      restoredWithoutState.set(site.host, new Set(ledger.pathsBelow(site.key).filter(isStateless)));
    },
    recovered(host) {
      const life = lives.get(host);
      if (life !== undefined) life.isStarting = false;
    },
    disturbed(host) {
      const life = lives.get(host);
      if (life?.isStarting === true) life.isUnsure = true;
    },
    clockSet(host, ms, time) {
      steps.set(host, [...(steps.get(host) ?? []), { time, ms }]);
    },
    stepped({ server: site, event, effects, time }) {
      if (site === undefined || site.clean === null) return;
      const life = lives.get(site.host);
      if (event.kind === "disk_done" && event.result.ok && event.result.value.kind === "recovered")
        setClock(site);
      if (event.kind === "keep_list")
        life?.lists.push({ time, text: event.file.kind === "text" ? event.file.text : null });
      for (const effect of effects) {
        if (effect.kind !== "disk" || effect.request.kind !== "remove") continue;
        const { place, floor } = effect.request;
        // If the disk failed after the rename, the server retries a removal that has already taken effect.
        const isGone = covers(floors.get(placeOf(site.host, place.path)), floor);
        if (!isGone) judge(site, place.path, floor.image, time);
        asked.set(placeOf(site.host, place.path), floor);
      }
    },
    configured(host, directories) {
      const life = lives.get(host);
      const own = directories.find(({ key }) => key === KEY);
      const hasList = own?.keepListFile !== null;
      const place = own === undefined ? null : `${own.root} ${own.numLevels}`;
      if (life !== undefined && life.layout !== place) {
        // Removing or moving the directory ends the grace period of its earlier keep lists, as a restart does.
        life.layout = place;
        life.hadNames ||= life.lists.some((list) => !isEmpty(list));
        life.lists.length = 0;
      }
      if (life === undefined || own === undefined || life.hasList === hasList) return;
      life.hasList = hasList;
      life.lists.length = 0;
      life.hadNames = false;
    },
    shows({ host }, path, ids, _, time) {
      stolen.delete(placeOf(host, path));
      shows(host, path, ids, time);
    },
    isRemoval(site, path, ids) {
      const version = asked.get(placeOf(site.host, path));
      if (version === undefined || !imagesOf(ids).includes(version.image)) return false;
      if (!isWritten(site, path, version.image))
        throw new Violation("came_back", `${site.host} removed ${path} without first writing a tombstone`);
      note(site.host, path, version);
      return true;
    },
    removed({ host }, path, image, time) {
      const version = asked.get(placeOf(host, path));
      if (version?.image === image) note(host, path, version);
      if (stolen.delete(placeOf(host, path))) shows(host, path, [], time);
    },
    checkAccepted({ host }, path, image, time) {
      const floor = floors.get(placeOf(host, path));
      const offers = ledger.uploadsOf(path, image).flatMap(({ id }) => ledger.signed.get(id) ?? []);
      if (floor === undefined || offers.length === 0) return;
      const isListed = mayStay(listsOf(host), path, time);
      const isOld = (offer: Signed): boolean =>
        covers(floor, offer) && !(isListed && sameVersion(floor, offer));
      if (!offers.every(isOld)) return;
      const ids = ledger.uploadsOf(path, image).map(({ id }) => id);
      throw new Violation("came_back", `${host} removed ${path}, then accepted the older ${printIds(ids)}`);
    },
    hasRemoved: (host, path, version) => covers(floors.get(placeOf(host, path)), version),
    wantsBack: (host, path, version, time) =>
      sameVersion(floors.get(placeOf(host, path)) ?? null, version) &&
      signings(path, version.image).length === 1 &&
      mustStay(listsOf(host).slice(-1), path, time, () => false),
    wasRemoved: (path, version) => covers(everRemoved.get(path), version),
    isUnwanted: (site, path, image, time) => !stays(site, path, image, time, site.wall()),
    overdue(site, time) {
      const { host } = site;
      for (const [path, ids] of shownAt(host, time)) {
        // Auto-clean ignores images that were stored under a different `num-levels`.
        const isOurs = keyOf(path) === site.key && levelOf(path) === site.levels;
        if (isOurs && ids.length > 0 && goes(site, path, ids, time, site.wall())) return path;
      }
      return null;
    },
    timeUntilExpiry({ clean, wall }) {
      const latest = Math.max(0, ...[...ledger.signed.values()].map(({ timestamp }) => timestamp));
      return (latest - wall()) * 1000 + (clean?.recent ?? 0) + 2 * SECOND;
    },
    isSuspended({ host, clean, wall }, time) {
      const life = lives.get(host);
      // The clock may only just have passed the last-run time, so allow two more retention passes.
      if (life !== undefined && life.behind > 59_000 && wall() < (life.ranUntil ?? 0) + LOOKS / 1_000)
        return true;
      const isStrange = life !== undefined && (life.isUnsure || life.behind < 1_000 - MONTH_MS);
      if (isStrange && time - life.since < 660 * SECOND) return true;
      const set = (steps.get(host) ?? []).some(
        (step) => Math.abs(step.ms) > 1_000 && time - step.time < 660 * SECOND,
      );
      const isKept = (): boolean => isListOpen(host, time, false) || isUnclear(listsOf(host), time);
      return set || (clean?.list === true && isKept());
    },
    forget(host, path) {
      if (path !== undefined) {
        stolen.add(placeOf(host, path)); // the image still counts until the server notices the deletion
        return;
      }
      history.delete(host);
      for (const map of [asked, floors])
        for (const place of map.keys()) if (place.startsWith(`${host} `)) map.delete(place);
    },
    copied(from, to) {
      // A server that starts with the cloned disk completes any removal that was in progress on it.
      for (const map of [asked, floors])
        for (const [place, version] of map)
          if (place.startsWith(`${from} `)) map.set(`${to}${place.slice(from.length)}`, version);
    },
  };
}

/** Reads the last-run time from the database file `time`, a CBOR map whose `time` field is an 8-byte integer. */
function lastRunOf({ disk }: Site, db: RootName): number | null {
  const file = disk.tree(db).get("time");
  const at = file?.kind === "file" ? byteString(file.bytes).indexOf("dtime\x1b") : -1;
  if (file?.kind !== "file" || at < 0) return null;
  const { buffer, byteOffset } = file.bytes;
  return Number(new DataView(buffer, byteOffset).getBigUint64(at + 6));
}

/** Returns true if the database file `time` records a directory whose keep list has had entries. */
function hadNamesBefore({ disk }: Site, db: RootName): boolean {
  const file = disk.tree(db).get("time");
  return file?.kind === "file" && byteString(file.bytes).includes("flisted");
}

function parentOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}
