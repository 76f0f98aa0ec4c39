/**
 * Computes when each kind of fault was active, for the timeline: one lane per kind, with spans between entries of the
 * recording.
 */
import type { RecordingEntry } from "../recording/run-recording.ts";
import { getOrCreate } from "../../invariants/tables.ts";

export type FaultSpan = {
  /** Indices of the recording entries at which the fault begins and ends. They are equal for an instantaneous fault. */
  readonly from: number;
  readonly to: number;
  readonly text: string;
};
export type FaultLane = { readonly name: string; readonly spans: readonly FaultSpan[] };

type OpenSpan = { readonly lane: string; readonly from: number; readonly text: string };

/** The timeline's lanes in display order, each with its script verbs. Any other verb has its own lane after these. */
const VERBS_BY_LANE: Readonly<Record<string, readonly string[]>> = {
  uploads: ["upload"],
  readers: ["read", "watch"],
  partitions: ["cut", "flap", "split"],
  down: ["crash"],
  paused: ["pause"],
  links: ["link", "rate", "reset", "halve", "stall"],
  processors: ["starve"],
  clocks: ["clock"],
  disks: ["slow", "fail", "hang", "rot", "edit", "litter", "lock", "mount", "unmount", "remove", "save"],
  members: ["config", "join", "leave", "peers", "dns"],
  lies: ["betray"],
  "lost messages": [],
};
const LANE_ORDER = Object.keys(VERBS_BY_LANE);

/** The verbs that start a lasting fault. `heal all` ends all of these faults except `betray`. */
const LASTING_VERBS = ["link", "flap", "split", "rate", "slow", "starve", "betray"];

export function computeFaultLanes(entries: readonly RecordingEntry[]): readonly FaultLane[] {
  const lanes = new Map<string, FaultSpan[]>();
  const open = new Map<string, OpenSpan>();
  const last = Math.max(0, entries.length - 1);
  const add = (lane: string, span: FaultSpan): void => void getOrCreate(lanes, lane, () => []).push(span);
  const begin = (key: string, lane: string, from: number, text: string): void => {
    if (!open.has(key)) open.set(key, { lane, from, text });
  };
  const end = (key: string, to: number): void => {
    const found = open.get(key);
    if (found === undefined) return;
    open.delete(key);
    add(found.lane, { from: found.from, to, text: found.text });
  };
  const endAll = (to: number, matches: (key: string) => boolean): void => {
    for (const key of open.keys()) if (matches(key)) end(key, to);
  };

  for (const [at, entry] of entries.entries()) {
    if (entry.kind === "mishap") {
      add("lost messages", { from: at, to: at, text: `${entry.word} from ${entry.host} to ${entry.to}` });
    }
    if (entry.kind !== "fault") continue;
    const { text } = entry;
    const [verb = "", first = "", second = ""] = text.split(" ");
    const pair = first.includes(">") ? first : `${first} ${second}`;
    const lane = LANE_ORDER.find((name) => VERBS_BY_LANE[name]?.includes(verb)) ?? verb;
    if (verb === "cut") begin(`cut ${pair}`, lane, at, text);
    else if (verb === "heal") {
      endAll(at, (key) => (first === "" || first === "all" ? isEndedByHealAll(key) : key === `cut ${pair}`));
    } else if (verb === "crash") {
      end(`paused ${first}`, at);
      begin(`down ${first}`, lane, at, text);
    } else if (verb === "start") end(`down ${first}`, at);
    else if (verb === "pause") begin(`paused ${first}`, lane, at, text);
    else if (verb === "resume") end(`paused ${first}`, at);
    else if (LASTING_VERBS.includes(verb)) begin(text, lane, at, text);
    else add(lane, { from: at, to: at, text });
  }
  endAll(last, () => true);
  const rank = (name: string): number =>
    LANE_ORDER.includes(name) ? LANE_ORDER.indexOf(name) : LANE_ORDER.length;
  return Array.from(lanes, ([name, spans]) => ({
    name,
    spans: spans.toSorted((a, b) => a.from - b.from),
  })).toSorted((a, b) => rank(a.name) - rank(b.name) || (a.name < b.name ? -1 : 1));
}

/**
 * Returns true if `heal all` ends this fault. Crashes and pauses end with their own line, and Byzantine behaviour never
 * ends.
 */
function isEndedByHealAll(key: string): boolean {
  return !/^(down|paused|betray) /.test(key);
}
