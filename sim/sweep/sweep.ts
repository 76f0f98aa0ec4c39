/**
 * The crash-point sweep: runs one scenario under one crash model, and cuts the power before and after every call that
 * modifies or syncs the disk.
 *
 * Each distinct crash state is checked once. Recovery from that state is then swept in the same way, to cover a second
 * power cut.
 */
import type { FileSystem, FsCall, FsValue } from "../../kernel/storage/call.ts";
import type { DiskRequest, FoundImage } from "../../kernel/storage/request.ts";
import type { CrashModel, DiskImage, SimDisk } from "../disk/disk.ts";
import { everyCut, EXHAUSTIVE_MAX, keyOf } from "./cuts.ts";
import { type Answered, judgeLeft, judgeStarts, keepPromise, shows, started } from "./judge.ts";
import { killed, type Plot, type Story } from "./stories.ts";
import { newDisk, PATH, perform, startOf, valueOf } from "./uploads.ts";

export type Swept = {
  readonly story: string;
  readonly how: CrashModel;
  /** Number of crash points, two per modifying call or sync. `covered` counts those that were actually tested. */
  readonly points: number;
  readonly covered: number;
  /**
   * Number of crash states generated. `states` counts those that differ in disk contents or in acknowledged results.
   */
  readonly subsets: number;
  readonly states: number;
  /**
   * Number of states in which the result is visible but not yet acknowledged, so that recovery must finish the
   * operation.
   */
  readonly unanswered: number;
  /** The same counts for second power cuts, during recovery. */
  readonly again: { readonly points: number; readonly subsets: number; readonly states: number };
  /** Descriptions of the first few violations. */
  readonly wrong: readonly string[];
};

export type SweepOptions = {
  /**
   * A mutant that intercepts the scenario's file-system calls. If it is set, the sweep stops at the first violation.
   */
  readonly fault?: Fault;
  /** Index of the first modifying call at which to cut the power. Earlier calls are skipped. */
  readonly from?: number;
  /** If set, checks only this many random crash states at each point, instead of all of them. */
  readonly draws?: number;
};

export type Fault = (disk: FileSystem) => FileSystem;

const CHANGES: ReadonlySet<FsCall["call"]> = new Set([
  "create_file",
  "write",
  "truncate",
  "set_mode",
  "set_times",
  "sync",
  "sync_file_system",
  "make_directory",
  "link",
  "make_link",
  "rename",
  "unlink",
  "remove_directory",
]);
const WRONG_MAX = 5;
/** When crash states are sampled, recovery is swept for only one in this many. */
const AGAIN_EACH = 64;
const AGAIN_EACH_OF_FEW = 8;

/** The requests whose response acknowledges a scenario's operation as complete. */
const LAST_STEPS: ReadonlySet<DiskRequest["kind"]> = new Set([
  "commit",
  "remove",
  "abort",
  "put_state",
  "finish_copy",
]);

class Enough extends Error {}

export function changes({ call }: FsCall): boolean {
  return CHANGES.has(call);
}

export function sweepStory(
  story: Story,
  how: CrashModel,
  { fault, from = 0, draws }: SweepOptions = {},
): Swept {
  const { disk, plot, requests } = story.begin(how);
  const seen = new Set<string>();
  const seenAgain = new Set<string>();
  const wrong: string[] = [];
  const count = { points: 0, covered: 0, subsets: 0, states: 0, unanswered: 0 };
  const again = { points: 0, subsets: 0, states: 0 };
  let answered: Answered = { promised: plot.promised, done: false, started: false };
  let where = "the beginning";
  let changed = 0;

  function fail(what: string | null): void {
    if (what === null) return;
    wrong.push(`${where}: ${what}`);
    if (fault !== undefined || wrong.length >= WRONG_MAX) throw new Enough();
  }

  function judge(image: DiskImage, key: string): void {
    if (seen.has(key)) return;
    seen.add(key);
    count.states += 1;
    const left = diskOf(image, how);
    if (!answered.done && shows(left, PATH, plot.after)) count.unanswered += 1;
    fail(judged(left, plot, answered));
    if (fault !== undefined) return;
    const each = draws !== undefined ? AGAIN_EACH_OF_FEW : disk.unsynced() > EXHAUSTIVE_MAX ? AGAIN_EACH : 1;
    if (count.states % each === 0) cutAgain(image);
  }

  function cutAgain(image: DiskImage): void {
    const left = diskOf(image, how);
    const fs = cutting(left, (_, after) => {
      again.points += 1;
      if (!after) return; // the previous call already covered this state
      for (const each of everyCut(left, how, `again ${again.points}`, draws)) {
        again.subsets += 1;
        const key = keyWith(each, answered);
        if (seen.has(key) || seenAgain.has(key)) continue;
        seenAgain.add(key);
        again.states += 1;
        const what = judged(diskOf(each, how), plot, answered);
        fail(what === null ? null : `and cut again in the start: ${what}`);
      }
    });
    for (const request of startOf()) perform(fs, request);
  }

  function cutHere(): void {
    for (const image of everyCut(disk, how, `${story.name} ${how} ${count.points}`, draws)) {
      count.subsets += 1;
      judge(image, keyWith(image, answered));
    }
  }

  const inner = cutting(disk, (call, after) => {
    count.points += 1;
    if (!after) changed += 1;
    if (changed <= from) return;
    where = `${after ? "after" : "before"} call ${Math.ceil(count.points / 2)}, ${printCall(call)}`;
    cutHere();
    count.covered += 1;
  });
  const fs = fault === undefined ? inner : fault(inner);
  try {
    const asked = requests();
    let next = asked.next();
    while (next.done !== true) {
      const { kind } = next.value;
      const result = perform(fs, next.value);
      if (!result.ok) fail(`${kind} fails: ${result.code} ${result.detail}`);
      if (kind === "put_promise") answered = { ...answered, promised: true };
      if (LAST_STEPS.has(kind)) answered = { ...answered, done: true };
      if (kind === "adopt") answered = heard(answered, plot, valueOf("adopted", result).found);
      where = `the answer to ${kind}`;
      cutHere();
      next = asked.next(result);
    }
  } catch (failure) {
    if (failure instanceof Enough) return { story: story.name, how, ...count, again, wrong };
    if (fault === undefined || !(failure instanceof Error)) throw failure;
    wrong.push(`${where}: the story ends: ${failure.message}`);
  }
  return { story: story.name, how, ...count, again, wrong };
}

/**
 * Kills the process before each modifying call of an upload. A new process recovers and completes any pending upload,
 * and then the power is cut. That cut can still lose data that the first process never synced.
 */
export function sweepKills(story: Story, how: CrashModel): Pick<Swept, "points" | "wrong"> {
  const wrong: string[] = [];
  for (let points = 0; ; points++) {
    const { disk, plot, requests } = story.begin(how);
    let changed = 0;
    const begun = killed(disk, requests(), (_kind, _renames, call) => changes(call) && changed++ === points);
    if (begun === null) return { points, wrong };
    const own = started(disk, "t0").found.find(({ path }) => path === PATH);
    const broken = keepPromise(disk, own);
    const isFound = own?.promised != null || own?.committed?.image === plot.after?.index.image;
    const done = isFound || begun.slice(0, -1).includes("put_promise");
    for (const image of everyCut(disk, how, `kill ${points}`, 1)) {
      const what = broken ?? judged(diskOf(image, how), plot, { promised: done, done, started: true });
      if (what !== null) wrong.push(`killed before change ${points + 1}: ${what}`);
    }
  }
}

function diskOf(image: DiskImage, how: CrashModel): SimDisk {
  const disk = newDisk(how);
  disk.restore(image);
  return disk;
}

/** Counts the results of a recovery as acknowledged, because the server reports them to clients and peers. */
function heard(answered: Answered, { before, after }: Plot, found: readonly FoundImage[]): Answered {
  const own = found.find(({ path }) => path === PATH);
  const [committed, promised] = [own?.committed?.image ?? null, own?.promised?.state.image ?? null];
  const isDone = after === null ? committed === null && before !== null : committed === after.index.image;
  return {
    promised: answered.promised || (promised !== null && promised === after?.index.image),
    done: answered.done || (isDone && promised === null),
    started: true,
  };
}

function judged(disk: SimDisk, plot: Plot, answered: Answered): string | null {
  try {
    return judgeLeft(disk, plot, answered) ?? judgeStarts(disk, plot, answered);
  } catch (failure) {
    if (failure instanceof Error) return `a start throws: ${failure.message}`;
    throw failure;
  }
}

function keyWith(image: DiskImage, { promised, done, started: isUp }: Answered): string {
  return `${keyOf(image)} ${promised ? "promised" : ""} ${done ? "done" : ""} ${isUp ? "started" : ""}`;
}

/** Wraps a file system so that `cut` is called before and after each modifying call. */
function cutting(disk: FileSystem, cut: (call: FsCall, after: boolean) => void): FileSystem {
  return {
    perform(call): FsValue {
      if (!changes(call)) return disk.perform(call);
      cut(call, false);
      const value = disk.perform(call);
      cut(call, true);
      return value;
    },
  };
}

export function printCall(call: FsCall): string {
  const name = "name" in call ? call.name : "to" in call ? `${call.from} to ${call.to}` : "";
  return name === "" ? call.call : `${call.call} ${name}`;
}
