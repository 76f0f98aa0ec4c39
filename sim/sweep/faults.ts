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
import type { FsCall, FsValue } from "../../kernel/storage/call.ts";
import type { Story } from "./stories.ts";
import { runAll } from "./uploads.ts";
import { changes, type Fault, type SweepOptions, sweepStory } from "./sweep.ts";

export type Planted = {
  readonly story: string;
  /** Describes the mutation and the step. It is the same in every scenario and request that runs that step. */
  readonly bug: string;
  /** The violation that exposed the mutant, or null if this scenario passes with it. */
  readonly found: string | null;
};

/** A file-system call that modifies or syncs the disk. Kind `shows` is a rename or unlink that readers can see. */
type Step = {
  readonly request: string;
  readonly text: string;
  readonly kind: "sync" | "shows" | "other";
  /** The path that is synced, or the directory that is modified. */
  readonly path: string;
};

const TEMPORARY = ".tmp.";

type Bug = { readonly name: string; readonly at: number; readonly fault: Fault };

/**
 * Maps each mutant to the first scenario and violation that exposes it, or to null. Calls `tell` after each attempt.
 */
export function findBugs(
  stories: readonly Story[],
  tell: (planted: Planted) => void = () => undefined,
  drawn: Pick<SweepOptions, "draws"> = {},
): ReadonlyMap<string, string | null> {
  const all = new Map<string, string | null>();
  for (const story of stories) {
    for (const { name, at, fault } of bugsOf(stepsOf(story))) {
      if (all.get(name) != null) continue;
      const [found = null] = sweepStory(story, "weak", { ...drawn, fault, from: at }).wrong;
      tell({ story: story.name, bug: name, found });
      all.set(name, found === null ? null : `${story.name}, ${found}`);
    }
  }
  return all;
}

function* bugsOf(steps: readonly Step[]): Generator<Bug> {
  for (const [at, { request, kind, text }] of steps.entries()) {
    if (kind === "sync") yield { name: `without ${text}`, at, fault: without(at) };
    const next = steps[at + 1];
    if (next?.request === request && isOrdered(kind, next.kind))
      yield { name: `${next.text} before ${text}`, at, fault: late([at], at + 1) };
  }
  const parts = partsOf(steps);
  for (const [nth, first] of parts.entries()) {
    for (const second of parts.slice(nth + 1)) {
      if (first.request !== second.request) break;
      const name = `${second.text}, synced, before ${first.text}`;
      yield { name, at: first.calls[0] ?? 0, fault: late(first.calls, second.calls.at(-1) ?? 0) };
    }
  }
}

/** Returns true if the order of two steps matters: one is a sync, and the other is a visible change. */
function isOrdered(first: Step["kind"], second: Step["kind"]): boolean {
  return first !== second && first !== "other" && second !== "other";
}

type Part = { readonly request: string; readonly text: string; readonly calls: readonly number[] };

/** Groups the visible changes with the sync of their directory that makes them durable. */
function partsOf(steps: readonly Step[]): readonly Part[] {
  const parts: Part[] = [];
  let calls: number[] = [];
  for (const [at, { request, kind, path: place }] of steps.entries()) {
    const first = steps[calls[0] ?? at];
    if (first?.request !== request) calls = [];
    const isEnd = kind === "sync" && calls.length > 0 && first?.path === place;
    if (kind === "shows" || isEnd) calls.push(at);
    if (!isEnd) continue;
    parts.push({ request, text: first.text, calls });
    calls = [];
  }
  return parts;
}

/** Returns a fault that skips the nth modifying call but reports success. */
function without(nth: number): Fault {
  return (disk) => {
    let count = 0;
    return {
      perform: (call) => (changes(call) && count++ === nth ? undefined : disk.perform(call)),
    };
  };
}

/**
 * Returns a fault that delays the given modifying calls until after call `until`. It also delays `close`, to keep their
 * handles valid.
 */
function late(calls: readonly number[], until: number): Fault {
  return (disk) => {
    const held: FsCall[] = [];
    let count = 0;
    return {
      perform(call) {
        const at = changes(call) ? count++ : -1;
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
function stepsOf(story: Story): readonly Step[] {
  const { disk, requests } = story.begin("weak");
  const steps: Step[] = [];
  const places = new Map<FsValue, string>();
  const changed = new Map<string, string>();
  let request = "";
  const fs = {
    perform(call: FsCall): FsValue {
      if (changes(call)) steps.push({ request, ...describe(call, places, changed) });
      const value = disk.perform(call);
      if (call.call === "root") places.set(value, call.root);
      if (OPENS.has(call.call) && "dir" in call && "name" in call)
        places.set(value, `${places.get(call.dir) ?? ""}/${plain(call.name)}`);
      return value;
    },
  };
  runAll(fs, requests(), ({ kind }) => {
    request = kind;
    places.clear();
    changed.clear();
  });
  return steps;
}
const OPENS: ReadonlySet<FsCall["call"]> = new Set([
  "open_directory",
  "open_file",
  "open_for_write",
  "create_file",
]);

/**
 * Describes a call. A sync is identified by its path and the last change that it makes durable, and any other call by
 * its file names.
 */
function describe(
  call: FsCall,
  places: ReadonlyMap<FsValue, string>,
  changed: Map<string, string>,
): Omit<Step, "request"> {
  if (call.call === "sync" || call.call === "sync_file_system") {
    const place = places.get(call.call === "sync" ? call.handle : call.dir) ?? "";
    const after = changed.get(place);
    return { kind: "sync", path: place, text: `sync of ${place}${after === undefined ? "" : ` after ${after}`}` };
  }
  const dir = places.get("dir" in call ? call.dir : "fromDir" in call ? call.fromDir : undefined) ?? "";
  const names = call.call === "rename" ? [call.from, call.to] : "name" in call ? [call.name] : [];
  const text = [call.call, names.map(plain).join(" to ")].join(" ");
  if (names.length > 0) changed.set(dir, text);
  const isSeen = !dir.includes(TEMPORARY) && names.some((name) => !name.startsWith(TEMPORARY));
  return { kind: isSeen && SHOWS.has(call.call) ? "shows" : "other", path: dir, text };
}
const SHOWS: ReadonlySet<FsCall["call"]> = new Set(["rename", "unlink"]);

/** Removes the parts of a file name that differ between scenarios: stage tags and image IDs. */
function plain(name: string): string {
  return name
    .replace(/^(\.tmp\..+)\.\w+$/, "$1")
    .replace(/[0-9a-f]{64}/, "IMAGE")
    .replace(/^[0-9a-f]{2}$/, "IM");
}
