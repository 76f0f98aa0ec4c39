/**
 * Selects the rows and lanes of a sequence diagram from a recording. Each row has a single label, so that labels cannot
 * overlap.
 */
import { unreachable } from "../../../kernel/core/base/assert.ts";
import type { RecordingEntry, MessageFaultKind, RunRecording } from "../recording/run-recording.ts";

export type DiagramRow = {
  readonly entry: number;
  /** Simulated time, in microseconds. */
  readonly time: number;
  /**
   * The type of row. `peer` is the sender for `message`, and the intended receiver for `lost`. `fault` and `end` rows
   * span the whole diagram.
   */
  readonly kind: "message" | "lost" | "fault" | "mark" | "local" | "end";
  readonly host: string | null;
  readonly peer: string | null;
  readonly text: string;
  readonly fate: MessageFaultKind | null;
};

/**
 * Levels of detail: `story` shows only the causes of the failure, `messages` omits timers and disk responses, and `all`
 * shows everything.
 */
export const DETAIL_LEVELS = ["story", "messages", "all"] as const;
export type DetailLevel = (typeof DETAIL_LEVELS)[number];

/** The label for each kind of network fault, which is appended to the name of the message. */
export const MESSAGE_FAULT_LABELS: Readonly<Record<MessageFaultKind, string>> = {
  cut: "partitioned",
  off: "host is down",
  loss: "lost",
  burst: "lost in a burst",
  tail: "heavily delayed",
  dup_old: "duplicated minutes later",
  silent: "timed out",
  dup: "doubled",
  corrupt: "damaged",
  mtu: "too large, lost",
  queue: "queue full, lost",
  flip: "damaged",
  held: "held by a partition",
  retransmit: "lost, retransmitted",
};

/** Returns the default level of detail: the causal trace for a failed run, and the messages otherwise. */
export function defaultDetailLevel({ failure }: RunRecording): DetailLevel {
  return failure === null ? "messages" : "story";
}

export function buildDiagramRows(
  { entries, story }: RunRecording,
  level: DetailLevel,
): readonly DiagramRow[] {
  const causalEntries = level === "story" ? new Set(story.map(({ entry }) => entry)) : null;
  const rows: DiagramRow[] = [];
  for (const [entryIndex, entry] of entries.entries()) {
    if (causalEntries !== null && !causalEntries.has(entryIndex) && entry.kind !== "end") continue;
    const first = toDiagramRow(entryIndex, entry);
    if (level === "all" || entry.kind !== "local") rows.push(first);
    if (entry.kind !== "message" && entry.kind !== "local") continue;
    for (const text of entry.marks) rows.push({ ...first, kind: "mark", peer: null, fate: null, text });
  }
  return rows;
}

function toDiagramRow(entry: number, each: RecordingEntry): DiagramRow {
  const { time, host } = each;
  switch (each.kind) {
    case "fault":
    case "end":
      return { entry, time, host, kind: each.kind, peer: null, fate: null, text: each.text };
    case "mishap": {
      const text = `${each.word}: ${MESSAGE_FAULT_LABELS[each.fate]}`;
      return { entry, time, host, kind: "lost", peer: each.to, fate: each.fate, text };
    }
    case "message": {
      const { from, fate, word } = each;
      const text = fate === null ? word : `${word}: ${MESSAGE_FAULT_LABELS[fate]}`;
      return { entry, time, host, kind: "message", peer: from, fate, text };
    }
    case "local":
      return { entry, time, host, kind: "local", peer: null, fate: null, text: each.word };
    default:
      return unreachable(each);
  }
}

/**
 * Chooses at most `maxLanes` hosts to get a lane, in the order of `hosts`. If `patterns` is empty, it prefers the hosts whose
 * rows are closest to the failure.
 *
 * @param patterns host names, or prefixes followed by `*`
 */
export function chooseLanes(
  { hosts, failure }: Pick<RunRecording, "hosts" | "failure">,
  rows: readonly DiagramRow[],
  maxLanes: number,
  patterns: readonly string[] = [],
): readonly string[] {
  if (patterns.length > 0)
    return hosts.filter((host) => patterns.some((each) => matchesHostPattern(host, each))).slice(0, maxLanes);
  if (hosts.length <= maxLanes) return hosts;
  const chosen = new Set<string>(failure?.host == null ? [] : [failure.host]);
  for (const { host, peer } of rows.toReversed()) {
    for (const each of [host, peer]) if (each !== null && chosen.size < maxLanes) chosen.add(each);
  }
  return hosts.filter((host) => chosen.has(host));
}

function matchesHostPattern(host: string, pattern: string): boolean {
  return pattern.endsWith("*") ? host.startsWith(pattern.slice(0, -1)) : host === pattern;
}
