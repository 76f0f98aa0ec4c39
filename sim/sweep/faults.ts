/**
 * Bugs that the sweep has to find: each sync left out, and each two steps of an order in the other one. A bug is a place
 * in a program; some story has to be the worse for it, not each that comes by. Without a cause a sync has no business
 * to be there.
 *
 * Two changes with no sync between them are in no order: a cut may leave either, and the sweep tries both.
 */
import type { FsCall, FsValue } from "../../kernel/storage/call.ts";
import type { Story } from "./stories.ts";
import { runAll } from "./uploads.ts";
import { changes, type Fault, type SweepOptions, sweepStory } from "./sweep.ts";

export type Planted = {
  readonly story: string;
  /** What is done to which step: the same for all stories and requests that come by. */
  readonly bug: string;
  /** By what it was found; null when nothing in the story is the worse for it. */
  readonly found: string | null;
};

/** A call that changes something. */
type Step = {
  readonly request: string;
  readonly text: string;
  readonly kind: "sync" | "shows" | "other";
  /** What is synced, or where something changes. */
  readonly place: string;
};

const TEMPORARY = ".tmp.";

type Bug = { readonly name: string; readonly at: number; readonly fault: Fault };

/** By bug the first story that finds it, and what is wrong there; null where no story does. `tell` hears of each try. */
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

/** One makes visible what the other makes last, or what it has made last. */
function isOrdered(first: Step["kind"], second: Step["kind"]): boolean {
  return first !== second && first !== "other" && second !== "other";
}

type Part = { readonly request: string; readonly text: string; readonly calls: readonly number[] };

/** What becomes visible in a directory until its next sync, with that. */
function partsOf(steps: readonly Step[]): readonly Part[] {
  const parts: Part[] = [];
  let calls: number[] = [];
  for (const [at, { request, kind, place }] of steps.entries()) {
    const first = steps[calls[0] ?? at];
    if (first?.request !== request) calls = [];
    const isEnd = kind === "sync" && calls.length > 0 && first?.place === place;
    if (kind === "shows" || isEnd) calls.push(at);
    if (!isEnd) continue;
    parts.push({ request, text: first.text, calls });
    calls = [];
  }
  return parts;
}

/** This change is not done, and is said to be. */
function without(nth: number): Fault {
  return (disk) => {
    let count = 0;
    return {
      perform: (call) => (changes(call) && count++ === nth ? undefined : disk.perform(call)),
    };
  };
}

/** Of the changes, these are done after another one; closing what they are about waits for them. */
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

/** Every call of a story that changes something, or tries to, in order. */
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

/** A sync by its place and the last change there, which it makes last; anything else by its names. */
function describe(
  call: FsCall,
  places: ReadonlyMap<FsValue, string>,
  changed: Map<string, string>,
): Omit<Step, "request"> {
  if (call.call === "sync" || call.call === "sync_file_system") {
    const place = places.get(call.call === "sync" ? call.handle : call.dir) ?? "";
    const after = changed.get(place);
    return { kind: "sync", place, text: `sync of ${place}${after === undefined ? "" : ` after ${after}`}` };
  }
  const dir = places.get("dir" in call ? call.dir : "fromDir" in call ? call.fromDir : undefined) ?? "";
  const names = call.call === "rename" ? [call.from, call.to] : "name" in call ? [call.name] : [];
  const text = [call.call, names.map(plain).join(" to ")].join(" ");
  if (names.length > 0) changed.set(dir, text);
  const isSeen = !dir.includes(TEMPORARY) && names.some((name) => !name.startsWith(TEMPORARY));
  return { kind: isSeen && SHOWS.has(call.call) ? "shows" : "other", place: dir, text };
}
const SHOWS: ReadonlySet<FsCall["call"]> = new Set(["rename", "unlink"]);

/** Without what differs from story to story: tags of stages, and ids of images. */
function plain(name: string): string {
  return name
    .replace(/^(\.tmp\..+)\.\w+$/, "$1")
    .replace(/[0-9a-f]{64}/, "IMAGE")
    .replace(/^[0-9a-f]{2}$/, "IM");
}
