/**
 * What may be removed. A removal is judged when the disk is asked for it, by what the server shows, what was signed, its
 * own wall clock and the keep list that it was told last: by a count of those that are newer, and not by a selection.
 *
 *   kept -> not kept for at least a look -> asked for -> written down -> gone -> stays away
 *
 * An image may have been signed several times, and a server need not know all of it: where that makes a difference, the
 * server is right.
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
  /** A disk was replaced, so the images and the database may be from different times. */
  diskReplaced(site: Site): void;
  /** A process has read what is on its disk. */
  recovered(host: string): void;
  /** Its configuration has changed. Where it gets or loses a keep list, what an earlier one protected counts no more. */
  configured(host: string, directories: readonly DirectoryConfig[]): void;
  /** What a path has shown is gone: true when it was removed as it may be. */
  isRemoval(site: Site, path: string, ids: readonly number[]): boolean;
  /** A server takes an image to a path where nothing is. */
  taken(site: Site, path: string, image: string, time: number): void;
  /** A server has said so. */
  removed(site: Site, path: string, image: string, time: number): void;
  /** What a server has removed at a path, it or something greater. */
  hasRemoved(host: string, path: string, version: Signed): boolean;
  /** It has removed this very version, and its keep list names the path by now. */
  wantsBack(host: string, path: string, version: Signed, time: number): boolean;
  /** Some server has. */
  wasRemoved(path: string, version: Signed): boolean;
  /** A server need not have it: it would not stay there. */
  isUnwanted(site: Site, path: string, image: string, time: number): boolean;
  /** Some image of a server should be gone since long: its path. */
  overdue(site: Site, time: number): string | null;
  /** When everything that is signed will be old at a server, in microseconds from now. */
  untilOld(site: Site): number;
  /** Nothing can be removed there just now. */
  isHeld(site: Site, time: number): boolean;
};

type Change = { readonly time: number; readonly path: string; readonly ids: readonly number[] };
type Step = { readonly time: number; readonly ms: number };
type Life = {
  readonly since: number;
  /** How often its clock had been set before it knew of its last run: from then on it sees each step. */
  stepsBefore: number;
  /** When its last run ended, as its disk says, and how far its clock was behind that, in milliseconds. */
  readonly ranUntil: number | null;
  behind: number;
  /** Its start is not over; and a call of its disk has failed meanwhile, so that it may not know of the last run. */
  isStarting: boolean;
  isUnsure: boolean;
  /** What it was told of its keep list, the latest last. */
  readonly lists: ToldList[];
  /** Its keep list had names in an earlier run, as its disk says. */
  hadNames: boolean;
  /** It is configured with one. */
  hasList: boolean;
  /** Root and levels of its directory; null while that is not configured. */
  place: string | null;
};

/** Two looks are ten seconds apart, by a clock that may be fast; the first one is that long after the start. */
const LOOK = 9 * SECOND;
const LOOKS = 18 * SECOND;
const STEP_MS = 61_000;
const HELD = 590 * SECOND;
/** A step that is taken back so soon may have been seen by no server. */
const UNSEEN = 21 * SECOND;
const MONTH_MS = 30 * 86_400_000;

export function createRetention(ledger: Ledger, ages: Ages, db: RootName): Retention {
  const lives = new Map<string, Life>();
  const steps = new Map<string, Step[]>();
  /** By server: what its paths have shown, in order. */
  const history = new Map<string, Change[]>();
  /** By place, what the disk was asked to remove; and what is gone there, the greatest. */
  const asked = new Map<string, Signed>();
  const floors = new Map<string, Signed>();
  const everRemoved = new Map<string, Signed>();
  const stolen = new Set<string>();
  /** By server, the paths that had a tree and no state when one of its disks was last replaced. */
  const restoredWithoutState = new Map<string, ReadonlySet<string>>();

  function hasState({ disk }: Site, path: string): boolean {
    return disk.tree(db).has(`signatures${byteStringOfText(path)}.state`);
  }

  /** A backup has brought the tree back without its state. It is foreign to the server, which neither counts nor deletes it. */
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

  /** Every time at which an image was signed for a path. */
  function signings(path: string, image: string): readonly number[] {
    return ledger.uploadsOf(path, image).flatMap(({ id }) => ledger.signed.get(id)?.timestamp ?? []);
  }

  /** The latest time that may count as the age of an image at a server: its first signature, where the server surely knows that. */
  function youngest(host: string, path: string, image: string, time: number): number {
    return ages.firstAt(host, path, image, time - LOOK) ?? Math.max(...signings(path, image));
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

  /** Its keep list has it, or had it a moment ago. */
  function isNamed(host: string, path: string, time: number): boolean {
    const wasHere = (then: number): boolean =>
      [then - LOOK, then].every((each) => (shownAt(host, each).get(path) ?? []).length > 0);
    return mustStay(listsOf(host), path, time, wasHere);
  }

  /** Nothing may go there, whatever it is. */
  function isListOpen(host: string, time: number, surely: boolean): boolean {
    const life = lives.get(host);
    if (life === undefined) return true;
    const paths = [...shownAt(host, time)].flatMap(([path, ids]) => (ids.length > 0 ? [path] : []));
    return isOpen(life.lists, time, life.hadNames && !life.isUnsure, paths, surely);
  }

  /** Whether an image has to stay at a path, however its server counts. `wall`: its clock then, in milliseconds. */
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

  /** How the clock was set since the process began. */
  function stepsInLife(host: string): readonly Step[] {
    return (steps.get(host) ?? []).slice(lives.get(host)?.stepsBefore ?? 0);
  }

  /** The clock of a running process was set not long ago, and it has had the time to see it. */
  function isDoubtful(host: string, time: number): boolean {
    const own = stepsInLife(host);
    return own.some((step) => {
      const age = time - step.time;
      const alone = own.every((other) => other === step || Math.abs(other.time - step.time) > UNSEEN);
      return Math.abs(step.ms) > STEP_MS && age > UNSEEN && age < HELD && alone;
    });
  }

  /** Its clock is behind its last run since it started, and no operator has set it. */
  function isBehind({ host, wall }: Site, time: number): boolean {
    const life = lives.get(host);
    if (life === undefined || life.ranUntil === null || life.behind < STEP_MS) return false;
    if (life.isUnsure && time - life.since > HELD) return false;
    return wall() < life.ranUntil - 1_000 && stepsInLife(host).length === 0;
  }

  /** It started more than a month after its last run, and waits as long as an operator may need to correct a wrong clock. */
  function isLongAway(host: string, time: number): boolean {
    const life = lives.get(host);
    return (
      life !== undefined && !life.isUnsure && life.behind < -MONTH_MS - 1_000 && time - life.since < HELD
    );
  }

  /** From here on a process compares its clock with what it showed before. */
  function setClock({ host, wall }: Site): void {
    const life = lives.get(host);
    if (life === undefined) return;
    life.stepsBefore = steps.get(host)?.length ?? 0;
    life.behind = life.ranUntil === null ? 0 : life.ranUntil - wall();
  }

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
    // What a server removes one after the other it has chosen at one look at its clock.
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
        place: site.levels === 0 ? null : `${site.root} ${site.levels}`,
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
      // What was decided and not written down is decided anew.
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
    stepped({ site, event, effects, time }) {
      if (site === undefined || site.clean === null) return;
      const life = lives.get(site.host);
      if (event.kind === "disk_done" && event.result.ok && event.result.value.kind === "recovered")
        setClock(site);
      if (event.kind === "keep_list")
        life?.lists.push({ time, text: event.file.kind === "text" ? event.file.text : null });
      for (const effect of effects) {
        if (effect.kind !== "disk" || effect.request.kind !== "remove") continue;
        const { place, floor } = effect.request;
        // The disk has failed behind the rename: the same is asked again.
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
      if (life !== undefined && life.place !== place) {
        // Removing or moving the directory ends the grace period of its earlier lists, as a restart does.
        life.place = place;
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
    taken({ host }, path, image, time) {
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
        // Images from before a change of `num-levels` stay.
        const isOurs = keyOf(path) === site.key && levelOf(path) === site.levels;
        if (isOurs && ids.length > 0 && goes(site, path, ids, time, site.wall())) return path;
      }
      return null;
    },
    untilOld({ clean, wall }) {
      const latest = Math.max(0, ...[...ledger.signed.values()].map(({ timestamp }) => timestamp));
      return (latest - wall()) * 1000 + (clean?.recent ?? 0) + 2 * SECOND;
    },
    isHeld({ host, clean, wall }, time) {
      const life = lives.get(host);
      // It may have caught up just now, and look again in a moment.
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
        stolen.add(placeOf(host, path)); // it counts until its server looks
        return;
      }
      history.delete(host);
      for (const map of [asked, floors])
        for (const place of map.keys()) if (place.startsWith(`${host} `)) map.delete(place);
    },
    copied(from, to) {
      // A removal that has begun there is ended by the next server that starts with that disk.
      for (const map of [asked, floors])
        for (const [place, version] of map)
          if (place.startsWith(`${from} `)) map.set(`${to}${place.slice(from.length)}`, version);
    },
  };
}

/** What its clock showed last, as its disk says: a map of which one member is `time`, an integer of eight bytes. */
function lastRunOf({ disk }: Site, db: RootName): number | null {
  const file = disk.tree(db).get("time");
  const at = file?.kind === "file" ? byteString(file.bytes).indexOf("dtime\x1b") : -1;
  if (file?.kind !== "file" || at < 0) return null;
  const { buffer, byteOffset } = file.bytes;
  return Number(new DataView(buffer, byteOffset).getBigUint64(at + 6));
}

/** Beside it stand the directories whose keep list has had names. */
function hadNamesBefore({ disk }: Site, db: RootName): boolean {
  const file = disk.tree(db).get("time");
  return file?.kind === "file" && byteString(file.bytes).includes("flisted");
}

function parentOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}
