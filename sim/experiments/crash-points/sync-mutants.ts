/**
 * Mutation testing for the crash-point sweep: omits each sync, and swaps each pair of ordered steps. The sweep must
 * detect every such mutant, which shows that each sync and each ordering is necessary.
 *
 * A mutant identifies a step of a storage routine. It counts as found if at least one scenario fails with it, even if
 * others that run the step pass.
 *
 * Two changes with no sync between them are unordered. They need no mutant, because the sweep already tries losing
 * either one.
 */
import type { FsCall, FsValue } from "../../../kernel/storage/io/syscall-types.ts";
import type { SweepScenario } from "./scenarios.ts";
import { runDiskRequests } from "./fixtures.ts";
import { isModifyingCall, type FileSystemMutant, type SweepOptions, sweepScenario } from "./sweep.ts";

export type SyncMutantResult = {
  readonly story: string;
  /**
   * Names the planted bug and the file-system call that it affects. The text is the same in every scenario that makes
   * that call.
   */
  readonly bug: string;
  /** The violation that exposed the mutant, or null if this scenario passes with it. */
  readonly found: string | null;
};

/** A file-system call that modifies or syncs the disk. Kind `shows` is a rename or unlink that readers can see. */
type DiskStep = {
  readonly request: string;
  readonly text: string;
  readonly kind: "sync" | "shows" | "other";
  /** The path that is synced, or the directory that is modified. */
  readonly path: string;
};

const TEMPORARY_PREFIX = ".tmp.";

type SyncMutant = { readonly name: string; readonly at: number; readonly fault: FileSystemMutant };

/**
 * Maps each mutant to the first scenario and violation that exposes it, or to null. Calls `onAttempt` after each attempt.
 */
export function findSyncMutants(
  scenarios: readonly SweepScenario[],
  onAttempt: (result: SyncMutantResult) => void = () => undefined,
  sampling: Pick<SweepOptions, "draws"> = {},
): ReadonlyMap<string, string | null> {
  const results = new Map<string, string | null>();
  for (const scenario of scenarios) {
    for (const { name, at, fault } of generateMutants(recordSteps(scenario))) {
      if (results.get(name) != null) continue;
      const [found = null] = sweepScenario(scenario, "weak", { ...sampling, fault, from: at }).wrong;
      onAttempt({ story: scenario.name, bug: name, found });
      results.set(name, found === null ? null : `${scenario.name}, ${found}`);
    }
  }
  return results;
}

function* generateMutants(steps: readonly DiskStep[]): Generator<SyncMutant> {
  for (const [at, { request, kind, text }] of steps.entries()) {
    if (kind === "sync") yield { name: `without ${text}`, at, fault: skipCall(at) };
    const next = steps[at + 1];
    if (next?.request === request && isOrdered(kind, next.kind))
      yield { name: `${next.text} before ${text}`, at, fault: delayCalls([at], at + 1) };
  }
  const groups = groupBySync(steps);
  for (const [nth, first] of groups.entries()) {
    for (const second of groups.slice(nth + 1)) {
      if (first.request !== second.request) break;
      const name = `${second.text}, synced, before ${first.text}`;
      yield { name, at: first.calls[0] ?? 0, fault: delayCalls(first.calls, second.calls.at(-1) ?? 0) };
    }
  }
}

/** Returns true if the order of two steps matters: one is a sync, and the other is a visible change. */
function isOrdered(first: DiskStep["kind"], second: DiskStep["kind"]): boolean {
  return first !== second && first !== "other" && second !== "other";
}

type SyncedGroup = { readonly request: string; readonly text: string; readonly calls: readonly number[] };

/** Groups each rename or unlink that readers can see with the directory sync that makes it durable. */
function groupBySync(steps: readonly DiskStep[]): readonly SyncedGroup[] {
  const groups: SyncedGroup[] = [];
  let calls: number[] = [];
  for (const [at, { request, kind, path }] of steps.entries()) {
    const first = steps[calls[0] ?? at];
    if (first?.request !== request) calls = [];
    const isEnd = kind === "sync" && calls.length > 0 && first?.path === path;
    if (kind === "shows" || isEnd) calls.push(at);
    if (!isEnd) continue;
    groups.push({ request, text: first.text, calls });
    calls = [];
  }
  return groups;
}

/** Returns a fault that skips the nth modifying call but reports success. */
function skipCall(nth: number): FileSystemMutant {
  return (disk) => {
    let count = 0;
    return {
      perform: (call) => (isModifyingCall(call) && count++ === nth ? undefined : disk.perform(call)),
    };
  };
}

/**
 * Returns a fault that delays the given modifying calls until after call `until`. It also delays `close`, to keep their
 * handles valid.
 */
function delayCalls(calls: readonly number[], until: number): FileSystemMutant {
  return (disk) => {
    const held: FsCall[] = [];
    let count = 0;
    return {
      perform(call) {
        const at = isModifyingCall(call) ? count++ : -1;
        if (calls.includes(at) || (held.length > 0 && call.call === "close")) {
          held.push(call);
          return undefined;
        }
        const value = disk.perform(call);
        if (at === until) for (const each of held.splice(0)) disk.perform(each);
        return value;
      },
    };
  };
}

/** Runs a scenario and returns, in order, every call that modifies the disk or attempts to. */
function recordSteps(scenario: SweepScenario): readonly DiskStep[] {
  const { disk, requests } = scenario.begin("weak");
  const steps: DiskStep[] = [];
  const pathsByHandle = new Map<FsValue, string>();
  const lastChanges = new Map<string, string>();
  let request = "";
  const fs = {
    perform(call: FsCall): FsValue {
      if (isModifyingCall(call)) steps.push({ request, ...describeCall(call, pathsByHandle, lastChanges) });
      const value = disk.perform(call);
      if (call.call === "root") pathsByHandle.set(value, call.root);
      if (call.call === "find_directory" && value !== undefined)
        pathsByHandle.set(value, [call.root, ...call.path].join("/"));
      if (OPENING_CALLS.has(call.call) && "dir" in call && "name" in call)
        pathsByHandle.set(value, `${pathsByHandle.get(call.dir) ?? ""}/${normaliseName(call.name)}`);
      return value;
    },
  };
  runDiskRequests(fs, requests(), ({ kind }) => {
    request = kind;
    pathsByHandle.clear();
    lastChanges.clear();
  });
  return steps;
}
const OPENING_CALLS: ReadonlySet<FsCall["call"]> = new Set([
  "open_directory",
  "open_file",
  "open_for_write",
  "create_file",
]);

/**
 * Describes a call. A sync is identified by its path and the last change that it makes durable, and any other call by
 * its file names.
 */
function describeCall(
  call: FsCall,
  pathsByHandle: ReadonlyMap<FsValue, string>,
  lastChanges: Map<string, string>,
): Omit<DiskStep, "request"> {
  if (call.call === "sync" || call.call === "sync_file_system") {
    const path = pathsByHandle.get(call.call === "sync" ? call.handle : call.dir) ?? "";
    const after = lastChanges.get(path);
    return { kind: "sync", path, text: `sync of ${path}${after === undefined ? "" : ` after ${after}`}` };
  }
  const dir =
    pathsByHandle.get("dir" in call ? call.dir : "fromDir" in call ? call.fromDir : undefined) ?? "";
  const names = call.call === "rename" ? [call.from, call.to] : "name" in call ? [call.name] : [];
  const text = [call.call, names.map(normaliseName).join(" to ")].join(" ");
  if (names.length > 0) lastChanges.set(dir, text);
  const isVisible =
    !dir.includes(TEMPORARY_PREFIX) && names.some((name) => !name.startsWith(TEMPORARY_PREFIX));
  return { kind: isVisible && VISIBLE_CALLS.has(call.call) ? "shows" : "other", path: dir, text };
}
const VISIBLE_CALLS: ReadonlySet<FsCall["call"]> = new Set(["rename", "unlink"]);

/** Removes the parts of a file name that differ between scenarios: stage tags and image IDs. */
function normaliseName(name: string): string {
  return name
    .replace(/^(\.tmp\..+)\.\w+$/, "$1")
    .replace(/[0-9a-f]{64}/, "IMAGE")
    .replace(/^[0-9a-f]{2}$/, "IM");
}
