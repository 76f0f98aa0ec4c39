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
import type { DirectoryConfig } from "../../../../kernel/boundary/config.ts";
import { byteString, byteStringOfText, fromHex } from "../../../../kernel/core/base/text.ts";
import { SITE_KEY, DB_ROOT } from "../../../world/network/addresses.ts";
import { SECOND } from "../../../world/hosts/timeline.ts";
import {
  isOlderVersion,
  directoryKeyOf,
  type UploadLedger,
  pathDepthOf,
  formatUploadIds,
  isSameLedgerVersion,
  type LedgerVersion,
  baseOf,
} from "../upload-ledger.ts";
import { relativeDiskPath, type CheckedServer } from "../storage/published-trees.ts";
import {
  isKeepListEmpty,
  isKeepListIncomplete,
  isKeepListAmbiguous,
  mayRetainByKeepList,
  mustRetainByKeepList,
  type KeepListSnapshot,
} from "./keep-list.ts";
import { cborFieldOf, hexFieldOf, readCborItem } from "../../frame-decoder.ts";
import { Violation } from "../../violation.ts";
import { locationKey, copyHost, deleteHost, getOrCreate } from "../../tables.ts";
import type { CheckerHandlers } from "../checker.ts";
import { createImageAgeTracker } from "./image-ages.ts";

export type AutoCleanChecker = Partial<CheckerHandlers> & {
  /** Records that a disk was replaced, so the images and the database may be from different times. */
  diskReplaced(server: CheckedServer): void;
  /** Returns true if the image that has disappeared from a path was legitimately removed by auto-clean. */
  isRemoval(server: CheckedServer, path: string, ids: readonly number[]): boolean;
  /**
   * Checks that an image accepted at an empty path is newer than the version that the path's tombstone records as
   * removed.
   */
  checkAccepted(server: CheckedServer, path: string, image: string, time: number): void;
  /** Records that a server has logged the removal of an image. */
  removed(server: CheckedServer, path: string, image: string, time: number): void;
  /** Returns true if the server has removed this version, or a newer one, from the path. */
  readonly hasRemoved: (host: string, path: string, version: LedgerVersion) => boolean;
  /** Returns true if the server has removed exactly this version, and its keep list now names the path. */
  wantsBack(host: string, path: string, version: LedgerVersion, time: number): boolean;
  /** Returns true if any server has removed this version, or a newer one, from the path. */
  readonly wasRemoved: (path: string, version: LedgerVersion) => boolean;
  /** Returns true if the server may skip this image, because auto-clean would remove it. */
  isUnwanted(server: CheckedServer, path: string, image: string, time: number): boolean;
  /** Returns the path of an image that auto-clean should have removed by now, or null. */
  overdue(server: CheckedServer, time: number): string | null;
  /** Returns the microseconds until every image on this server is too old for auto-clean to keep it for its age. */
  timeUntilExpiry(server: CheckedServer): number;
  /** Returns true if auto-clean may currently be suspended on this server. */
  isSuspended(server: CheckedServer, time: number): boolean;
};

type ServedChange = { readonly time: number; readonly path: string; readonly ids: readonly number[] };
type ClockStep = { readonly time: number; readonly ms: number };
type ProcessRetentionState = {
  readonly since: number;
  /**
   * Number of wall clock steps that happened before this process read from disk when the server last ran. The process
   * can detect every later step.
   */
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
  readonly lists: KeepListSnapshot[];
  /** True if the server's database records that the keep list was non-empty under an earlier process. */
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
const ONE_PASS_MICROS = 9 * SECOND;
const TWO_PASSES_MICROS = 18 * SECOND;
const CLOCK_STEP_MIN_MS = 61_000;
const SUSPENSION_MICROS = 590 * SECOND;
/** If the wall clock is stepped and then stepped back within this time, the server may not notice. */
const UNNOTICED_STEP_MICROS = 21 * SECOND;
const MONTH_MS = 30 * 86_400_000;

export function createAutoCleanChecker(ledger: UploadLedger): AutoCleanChecker {
  const ages = createImageAgeTracker(ledger);
  const states = new Map<string, ProcessRetentionState>();
  const steps = new Map<string, ClockStep[]>();
  /** By server: every change to the served versions, in order. */
  const history = new Map<string, ServedChange[]>();
  /**
   * The version whose removal each server has requested from its disk, and (in `tombstones`) the newest that it has
   * removed. Both are keyed by host and path.
   */
  const requestedRemovals = new Map<string, LedgerVersion>();
  const tombstones = new Map<string, LedgerVersion>();
  const everRemoved = new Map<string, LedgerVersion>();
  const deletedExternally = new Set<string>();
  /** By host and path: the image whose tree was missing at start-up. Its record expires like the image itself. */
  const foundMissing = new Map<string, string>();
  /** By server: the paths that had a tree but no state file when one of its disks was last replaced. */
  const restoredWithoutState = new Map<string, ReadonlySet<string>>();

  function hasState({ disk }: CheckedServer, path: string): boolean {
    return disk.tree(DB_ROOT).has(`signatures${byteStringOfText(path)}.state`);
  }

  /**
   * Returns true if a backup restored the tree without its state file. The server neither counts nor deletes such a
   * foreign tree.
   */
  function isUnmanaged(server: CheckedServer, path: string): boolean {
    return restoredWithoutState.get(server.host)?.has(path) === true && !hasState(server, path);
  }

  function servedAt(host: string, time: number): ReadonlyMap<string, readonly number[]> {
    const served = new Map<string, readonly number[]>();
    for (const each of history.get(host) ?? []) {
      if (each.time > time) break;
      served.set(each.path, each.ids);
    }
    return served;
  }

  /**
   * Returns the latest time from which a server may count an image's age. This is the first signature if the server
   * certainly knows it.
   */
  function latestAgeOrigin(host: string, path: string, image: string, time: number): number {
    return (
      ages.firstSignedAt(host, path, image, time - ONE_PASS_MICROS) ??
      Math.max(...ledger.timestampsOf(path, image))
    );
  }

  function siblingsOf(
    host: string,
    path: string,
    time: number,
  ): readonly (readonly [string, readonly number[]])[] {
    const base = baseOf(path);
    return [...servedAt(host, time)].filter(
      ([other, ids]) => other !== path && ids.length > 0 && baseOf(other) === base,
    );
  }

  function listsOf(host: string): readonly KeepListSnapshot[] {
    return states.get(host)?.lists ?? [];
  }

  /** Returns true if the keep list names the path, or did so within the grace period. */
  function isOnKeepList(host: string, path: string, time: number): boolean {
    const existedAt = (then: number): boolean =>
      [then - ONE_PASS_MICROS, then].every((each) => (servedAt(host, each).get(path) ?? []).length > 0);
    return mustRetainByKeepList(listsOf(host), path, time, existedAt);
  }

  /** Returns true if the keep list is unreadable or looks truncated, so the server must not remove any image. */
  function isListIncomplete(host: string, time: number, onlyIfCertain: boolean): boolean {
    const state = states.get(host);
    if (state === undefined) return true;
    const paths = [...servedAt(host, time)].flatMap(([path, ids]) => (ids.length > 0 ? [path] : []));
    return isKeepListIncomplete(state.lists, time, state.hadNames && !state.isUnsure, paths, onlyIfCertain);
  }

  /**
   * Returns true if the image must be retained under every valid reading of the rules. `wall` is the server's clock, in
   * milliseconds.
   */
  function mustRetain(
    server: CheckedServer,
    path: string,
    image: string,
    time: number,
    wall: number,
  ): boolean {
    const rules = server.clean;
    if (rules === null) return true;
    const hasList = rules.list;
    if (hasList && isOnKeepList(server.host, path, time)) return true;
    const oldest = Math.min(...ledger.timestampsOf(path, image));
    let newer = 0;
    let before = 0;
    for (const [other, ids] of siblingsOf(server.host, path, time)) {
      const latest = Math.max(
        ...ledger.imagesOf(ids).map((each) => latestAgeOrigin(server.host, other, each, time)),
      );
      const isNewer = latest > oldest || (latest === oldest && other < path);
      if (isNewer) newer += 1;
      if (isNewer || (hasList && mayRetainByKeepList(listsOf(server.host), other, time))) before += 1;
    }
    if (before < rules.min) return true;
    return oldest > wall - rules.recent / 1000 && newer < rules.max;
  }

  /**
   * Returns true if auto-clean must remove the image, even under the most lenient interpretation of the retention
   * rules.
   */
  function mustRemove(
    server: CheckedServer,
    path: string,
    ids: readonly number[],
    time: number,
    wall: number,
  ): boolean {
    const { host, clean } = server;
    if (clean === null || isUnmanaged(server, path)) return false;
    if (clean.list && mayRetainByKeepList(listsOf(host), path, time)) return false;
    const latest = Math.max(...ledger.imagesOf(ids).map((image) => latestAgeOrigin(host, path, image, time)));
    if (latest > wall - clean.recent / 1000 - 1_000) return false;
    let newer = 0;
    for (const [other, served] of siblingsOf(host, path, time)) {
      if (isUnmanaged(server, other) || deletedExternally.has(locationKey(host, other))) continue;
      const images = ledger.imagesOf(served);
      if (Math.min(...images.flatMap((each) => ledger.timestampsOf(other, each))) > latest) newer += 1;
    }
    return newer >= clean.min;
  }

  /** Returns the clock steps since the current process started. */
  function stepsSinceStart(host: string): readonly ClockStep[] {
    return (steps.get(host) ?? []).slice(states.get(host)?.stepsBefore ?? 0);
  }

  /** Returns true if the clock of the running process was stepped recently, and the process has had time to notice. */
  function wasClockStepped(host: string, time: number): boolean {
    const own = stepsSinceStart(host);
    return own.some((step) => {
      const age = time - step.time;
      const alone = own.every(
        (other) => other === step || Math.abs(other.time - step.time) > UNNOTICED_STEP_MICROS,
      );
      return (
        Math.abs(step.ms) > CLOCK_STEP_MIN_MS &&
        age > UNNOTICED_STEP_MICROS &&
        age < SUSPENSION_MICROS &&
        alone
      );
    });
  }

  /**
   * Returns true if, ever since this process started, the wall clock has been earlier than the time at which the server
   * last ran.
   */
  function isBehind({ host, wall }: CheckedServer, time: number): boolean {
    const state = states.get(host);
    if (state === undefined || state.ranUntil === null || state.behind < CLOCK_STEP_MIN_MS) return false;
    if (state.isUnsure && time - state.since > SUSPENSION_MICROS) return false;
    return wall() < state.ranUntil - 1_000 && stepsSinceStart(host).length === 0;
  }

  /**
   * Returns true if the server started more than a month after its last run, and is still giving the operator time to
   * correct the clock.
   */
  function isLongAway(host: string, time: number): boolean {
    const state = states.get(host);
    return (
      state !== undefined &&
      !state.isUnsure &&
      state.behind < -MONTH_MS - 1_000 &&
      time - state.since < SUSPENSION_MICROS
    );
  }

  /** Records the wall clock reading against which the server process detects later clock steps. */
  function recordClockBaseline({ host, wall }: CheckedServer): void {
    const state = states.get(host);
    if (state === undefined) return;
    state.stepsBefore = steps.get(host)?.length ?? 0;
    state.behind = state.ranUntil === null ? 0 : state.ranUntil - wall();
  }

  /** Fails if the server may not remove this image now. */
  function checkRemoval(server: CheckedServer, path: string, image: string, time: number): void {
    const { host, clean } = server;
    const fail = (why: string): never => {
      throw new Violation(
        "removed_wrongly",
        `${host} removed ${path} (${image.slice(0, 8)}) although ${why}`,
      );
    };
    if (clean === null) return fail("auto-clean is off");
    const state = states.get(host);
    if (clean.list && isListIncomplete(host, time, true)) return fail("its keep list cannot be read");
    if (clean.list && isOnKeepList(host, path, time)) return fail("its keep list includes it");
    if (wasClockStepped(host, time)) return fail("its clock was stepped");
    if (isBehind(server, time)) return fail("its clock is behind its last run");
    if (isLongAway(host, time)) return fail("its last run was more than a month ago");
    if (state === undefined || time - state.since < TWO_PASSES_MICROS) return fail("it has just started");
    // A server decides a whole batch of removals from one clock reading, so ignore clock steps in the last second.
    const justSet = (steps.get(host) ?? []).filter((step) => time - step.time < SECOND);
    const wall = justSet.reduce((before, { ms }) => before - ms, server.wall());
    if (mustRetain(server, path, image, time, wall)) return fail("the retention rules keep it");
    const steady = (steps.get(host) ?? []).every((step) => time - step.time > TWO_PASSES_MICROS);
    const before = servedAt(host, time - ONE_PASS_MICROS).get(path) ?? [];
    const isRecordOnly = foundMissing.get(locationKey(host, path)) === image;
    if (!isRecordOnly && !ledger.imagesOf(before).includes(image))
      return fail("it was absent in the previous retention pass");
    if (clean.list && isOnKeepList(host, path, time - ONE_PASS_MICROS))
      return fail("the keep list included it in the previous retention pass");
    if (steady && mustRetain(server, path, image, time - ONE_PASS_MICROS, wall - ONE_PASS_MICROS / 1000))
      return fail("the rules kept it in the previous retention pass");
  }

  /** Returns true if a failed removal has left its tombstone, which makes the removal final. */
  function isRemovalDecided({ disk }: CheckedServer, path: string, image: string): boolean {
    const file = disk.tree(DB_ROOT).get(`signatures${byteStringOfText(path)}.floor`);
    const floor = file?.kind === "file" ? readCborItem(file.bytes) : null;
    return cborFieldOf(floor, "removing") === true && hexFieldOf(floor, "image") === image;
  }

  function hasTombstone({ disk }: CheckedServer, path: string, image: string): boolean {
    const file = disk.tree(DB_ROOT).get(`signatures${byteStringOfText(path)}.floor`);
    return file?.kind === "file" && byteString(file.bytes).includes(byteString(fromHex(image)));
  }

  function recordRemoval(host: string, path: string, version: LedgerVersion): void {
    const location = locationKey(host, path);
    if (!covers(tombstones.get(location), version)) tombstones.set(location, version);
    if (!covers(everRemoved.get(path), version)) everRemoved.set(path, version);
  }

  function recordServed(host: string, path: string, ids: readonly number[], time: number): void {
    getOrCreate(history, host, () => []).push({ time, path, ids });
  }

  /** If a configuration change adds or removes the keep list, images named by earlier lists are no longer protected. */
  function onConfigChanged(host: string, directories: readonly DirectoryConfig[]): void {
    const state = states.get(host);
    const own = directories.find(({ key }) => key === SITE_KEY);
    const hasList = own?.keepListFile !== null;
    const layout = own === undefined ? null : `${own.root} ${own.numLevels}`;
    if (state !== undefined && state.layout !== layout) {
      // If a reload removes or moves the configured directory, its earlier keep lists stop protecting images.
      state.layout = layout;
      state.hadNames ||= state.lists.some((list) => !isKeepListEmpty(list));
      state.lists.length = 0;
    }
    if (state === undefined || own === undefined || state.hasList === hasList) return;
    state.hasList = hasList;
    state.lists.length = 0;
    state.hadNames = false;
  }

  function covers(floor: LedgerVersion | undefined, version: LedgerVersion): boolean {
    return floor !== undefined && !isOlderVersion(floor, version);
  }

  return {
    onStart(name, time, server) {
      ages.invalidate(name);
      if (server === undefined) return;
      const start = { isStarting: true, isUnsure: false, stepsBefore: 0, behind: 0 };
      states.set(server.host, {
        since: time,
        lists: inheritedLists(server, time),
        hasList: server.clean?.list === true,
        layout: server.levels === 0 ? null : `${server.root} ${server.levels}`,
        ...lastRunOf(server),
        ...start,
      });
      recordClockBaseline(server);
      for (const location of deletedExternally) {
        const [host = "", path = ""] = location.split(" ");
        if (host !== server.host) continue;
        deletedExternally.delete(location);
        recordServed(host, path, [], time);
      }
      if (server.clean === null) return;
      // After a restart, the server reconsiders any removal whose tombstone was not written.
      for (const [location, { image }] of requestedRemovals) {
        const [host = "", path = ""] = location.split(" ");
        if (host === server.host && !hasTombstone(server, path, image)) requestedRemovals.delete(location);
      }
    },
    diskReplaced(server) {
      const isStateless = (path: string): boolean =>
        server.disk.subtree(server.root, relativeDiskPath(server, path)) !== null && !hasState(server, path);
      restoredWithoutState.set(server.host, new Set(ledger.pathsBelow(server.key).filter(isStateless)));
    },
    onAnyTraceEvent({ host, mark }) {
      const state = states.get(host);
      if (mark === "recovered" && state !== undefined) state.isStarting = false;
      if (mark === "directory_added") ages.invalidate(host); // the server rescans the directory, as it does at startup
    },
    onTraceEvent({ host, mark, path, image, time }) {
      if (mark === "image_missing") foundMissing.set(locationKey(host, path), image);
      if (mark === "download_done") foundMissing.delete(locationKey(host, path));
      if (mark === "download_done") ages.committed(host, path, image, time);
    },
    onDiskFault(host) {
      ages.invalidate(host);
      const state = states.get(host);
      if (state?.isStarting === true) state.isUnsure = true;
    },
    onClockStep(host, ms, time) {
      steps.set(host, [...(steps.get(host) ?? []), { time, ms }]);
    },
    onStep({ host, server, event, effects, time }) {
      if (event.kind === "config_changed") onConfigChanged(host, event.directories);
      if (server === undefined || server.clean === null) return;
      const state = states.get(server.host);
      if (event.kind === "disk_done" && event.result.ok && event.result.value.kind === "recovered")
        recordClockBaseline(server);
      if (event.kind === "keep_list")
        state?.lists.push({ time, text: event.file.kind === "text" ? event.file.text : null });
      for (const effect of effects) {
        if (effect.kind !== "disk" || effect.request.kind !== "remove") continue;
        const { place: location, floor } = effect.request;
        // If the disk failed after the rename, the server retries a removal that has already taken effect.
        const isGone = covers(tombstones.get(locationKey(server.host, location.path)), floor);
        if (!isGone && !isRemovalDecided(server, location.path, floor.image))
          checkRemoval(server, location.path, floor.image, time);
        requestedRemovals.set(locationKey(server.host, location.path), floor);
      }
    },
    onTreeChange({ host }, path, ids, _, time) {
      deletedExternally.delete(locationKey(host, path));
      recordServed(host, path, ids, time);
    },
    isRemoval(server, path, ids) {
      const version = requestedRemovals.get(locationKey(server.host, path));
      if (version === undefined || !ledger.imagesOf(ids).includes(version.image)) return false;
      if (!hasTombstone(server, path, version.image))
        throw new Violation("came_back", `${server.host} removed ${path} without first writing a tombstone`);
      recordRemoval(server.host, path, version);
      ages.invalidate(server.host, path);
      return true;
    },
    removed({ host }, path, image, time) {
      const version = requestedRemovals.get(locationKey(host, path));
      if (version?.image === image) recordRemoval(host, path, version);
      if (deletedExternally.delete(locationKey(host, path))) recordServed(host, path, [], time);
    },
    checkAccepted({ host }, path, image, time) {
      const floor = tombstones.get(locationKey(host, path));
      const offers = ledger.signaturesOf(path, image);
      if (floor === undefined || offers.length === 0) return;
      const isListed = mayRetainByKeepList(listsOf(host), path, time);
      const isOld = (offer: LedgerVersion): boolean =>
        covers(floor, offer) && !(isListed && isSameLedgerVersion(floor, offer));
      if (!offers.every(isOld)) return;
      const ids = ledger.uploadsOf(path, image).map(({ id }) => id);
      throw new Violation(
        "came_back",
        `${host} removed ${path}, then accepted the older ${formatUploadIds(ids)}`,
      );
    },
    hasRemoved: (host, path, version) => covers(tombstones.get(locationKey(host, path)), version),
    wantsBack: (host, path, version, time) =>
      isSameLedgerVersion(tombstones.get(locationKey(host, path)) ?? null, version) &&
      ledger.timestampsOf(path, version.image).length === 1 &&
      mustRetainByKeepList(listsOf(host).slice(-1), path, time, () => false),
    wasRemoved: (path, version) => covers(everRemoved.get(path), version),
    isUnwanted: (server, path, image, time) => !mustRetain(server, path, image, time, server.wall()),
    overdue(server, time) {
      const { host } = server;
      for (const [path, ids] of servedAt(host, time)) {
        // Auto-clean ignores images that were stored under a different `num-levels`.
        const isOurs = directoryKeyOf(path) === server.key && pathDepthOf(path) === server.levels;
        if (isOurs && ids.length > 0 && mustRemove(server, path, ids, time, server.wall())) return path;
      }
      return null;
    },
    timeUntilExpiry({ clean, wall }) {
      const latest = Math.max(0, ...[...ledger.signed.values()].map(({ timestamp }) => timestamp));
      return (latest - wall()) * 1000 + (clean?.recent ?? 0) + 2 * SECOND;
    },
    isSuspended({ host, clean, wall }, time) {
      const state = states.get(host);
      // The wall clock may only just have passed the time at which the server last ran, so allow two more auto-clean
      // passes.
      if (
        state !== undefined &&
        state.behind > 59_000 &&
        wall() < (state.ranUntil ?? 0) + TWO_PASSES_MICROS / 1_000
      )
        return true;
      const isClockSuspect = state !== undefined && (state.isUnsure || state.behind < 1_000 - MONTH_MS);
      if (isClockSuspect && time - state.since < 660 * SECOND) return true;
      const wasStepped = (steps.get(host) ?? []).some(
        (step) => Math.abs(step.ms) > 1_000 && time - step.time < 660 * SECOND,
      );
      const isBlockedByKeepList = (): boolean =>
        isListIncomplete(host, time, false) || isKeepListAmbiguous(listsOf(host), time);
      return wasStepped || (clean?.list === true && isBlockedByKeepList());
    },
    onDataLoss(host, path) {
      ages.invalidate(host, path);
      if (path !== undefined) {
        deletedExternally.add(locationKey(host, path)); // the image still counts until the server notices the deletion
        return;
      }
      history.delete(host);
      deleteHost(host, requestedRemovals, tombstones);
    },
    onDiskClone(from, to) {
      // A server that starts with the cloned disk completes any removal that was in progress on it.
      for (const map of [requestedRemovals, tombstones]) copyHost(from, to, map);
    },
  };
}

/** Reads from the database when the server last ran, and whether a keep list has had entries. */
function lastRunOf({ disk }: CheckedServer): Pick<ProcessRetentionState, "ranUntil" | "hadNames"> {
  const file = disk.tree(DB_ROOT).get("time");
  const record = file?.kind === "file" ? readCborItem(file.bytes) : null;
  const time = cborFieldOf(record, "time");
  return {
    ranUntil: typeof time === "number" && time > 0 ? time : null,
    hadNames: cborFieldOf(record, "listed") !== null,
  };
}

/** Returns the paths that the previous process protected, as a keep list that the first one of this process replaces. */
function inheritedLists({ disk, key }: CheckedServer, time: number): KeepListSnapshot[] {
  const file = disk.tree(DB_ROOT).get("protected");
  const paths = file?.kind === "file" ? readCborItem(file.bytes) : null;
  const own = Array.isArray(paths) ? paths.filter((path) => String(path).startsWith(`/${key}/`)) : [];
  return own.length === 0 ? [] : [{ time, text: `${own.join("\n")}\n` }];
}
