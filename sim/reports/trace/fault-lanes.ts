/**
 * Computes when each kind of fault was active, for the timeline: one lane per kind, with spans between entries of the
 * recording.
 */
import type { RecordingEntry } from "../recording/run-recording.ts";

export type FaultSpan = {
  /** Indices of the recording entries at which the fault begins and ends. They are equal for an instantaneous fault. */
  readonly from: number;
  readonly to: number;
  readonly text: string;
};
export type FaultLane = { readonly name: string; readonly spans: readonly FaultSpan[] };

type OpenSpan = { readonly lane: string; readonly from: number; readonly text: string };

/** Display order of the timeline's lanes, one per kind of fault. Lanes that are not listed come last. */
const LANE_ORDER = [
  "uploads",
  "readers",
  "partitions",
  "down",
  "paused",
  "links",
  "clocks",
  "disks",
  "members",
  "lies",
  "lost messages",
];

/**
 * Maps each script verb that starts a lasting fault to its lane in the timeline. `heal all` ends all of these faults
 * except `betray`.
 */
const LASTING_FAULT_LANES: Readonly<Record<string, string>> = {
  link: "links",
  flap: "partitions",
  split: "partitions",
  rate: "links",
  slow: "disks",
  betray: "lies",
};
const INSTANT_FAULT_LANES: Readonly<Record<string, string>> = {
  upload: "uploads",
  read: "readers",
  reset: "links",
  halve: "links",
  stall: "links",
  clock: "clocks",
  fail: "disks",
  hang: "disks",
  rot: "disks",
  edit: "disks",
  litter: "disks",
  mount: "disks",
  unmount: "disks",
  remove: "disks",
  save: "disks",
  config: "members",
  join: "members",
  leave: "members",
  peers: "members",
};

export function computeFaultLanes(entries: readonly RecordingEntry[]): readonly FaultLane[] {
  const lanes = new Map<string, FaultSpan[]>();
  const open = new Map<string, OpenSpan>();
  const last = Math.max(0, entries.length - 1);
  const add = (lane: string, span: FaultSpan): void => {
    const spans = lanes.get(lane) ?? [];
    lanes.set(lane, spans);
    spans.push(span);
  };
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
    if (verb === "cut") begin(`cut ${pair}`, "partitions", at, text);
    else if (verb === "heal") {
      endAll(at, (key) => (first === "" || first === "all" ? isEndedByHealAll(key) : key === `cut ${pair}`));
    } else if (verb === "crash") begin(`down ${first}`, "down", at, text);
    else if (verb === "start") end(`down ${first}`, at);
    else if (verb === "pause") begin(`paused ${first}`, "paused", at, text);
    else if (verb === "resume") end(`paused ${first}`, at);
    else if (LASTING_FAULT_LANES[verb] !== undefined) begin(text, LASTING_FAULT_LANES[verb], at, text);
    else add(INSTANT_FAULT_LANES[verb] ?? verb, { from: at, to: at, text });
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
