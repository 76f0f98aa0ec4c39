/**
 * Selects the rows and lanes of a sequence diagram from a recording. Each row has a single label, so that labels cannot
 * overlap.
 */
import { unreachable } from "../../kernel/assert.ts";
import type { Entry, Fate, Recording } from "./recording.ts";

export type Row = {
  readonly entry: number;
  /** Simulated time, in microseconds. */
  readonly time: number;
  /** A `message` row comes from `peer`, and a `lost` row was addressed to it. `fault` and `end` rows span all lanes. */
  readonly kind: "message" | "lost" | "fault" | "mark" | "local" | "end";
  readonly host: string | null;
  readonly peer: string | null;
  readonly text: string;
  readonly fate: Fate | null;
};

/**
 * Levels of detail: `story` shows only the causes of the failure, `messages` omits timers and disk responses, and `all`
 * shows everything.
 */
export const LEVELS = ["story", "messages", "all"] as const;
export type Level = (typeof LEVELS)[number];

/** The label for each kind of network fault, which is appended to the name of the message. */
export const FATES: Readonly<Record<Fate, string>> = {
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
export function levelOf({ failure }: Recording): Level {
  return failure === null ? "messages" : "story";
}

export function rowsOf({ entries, story }: Recording, level: Level): readonly Row[] {
  const told = level === "story" ? new Set(story.map(({ entry }) => entry)) : null;
  const rows: Row[] = [];
  for (const [place, entry] of entries.entries()) {
    if (told !== null && !told.has(place) && entry.kind !== "end") continue;
    const first = rowOf(place, entry);
    if (level === "all" || entry.kind !== "local") rows.push(first);
    if (entry.kind !== "message" && entry.kind !== "local") continue;
    for (const text of entry.marks) rows.push({ ...first, kind: "mark", peer: null, fate: null, text });
  }
  return rows;
}

function rowOf(entry: number, each: Entry): Row {
  const { time, host } = each;
  switch (each.kind) {
    case "fault":
    case "end":
      return { entry, time, host, kind: each.kind, peer: null, fate: null, text: each.text };
    case "mishap": {
      const text = `${each.word}: ${FATES[each.fate]}`;
      return { entry, time, host, kind: "lost", peer: each.to, fate: each.fate, text };
    }
    case "message": {
      const { from, fate, word } = each;
      const text = fate === null ? word : `${word}: ${FATES[fate]}`;
      return { entry, time, host, kind: "message", peer: from, fate, text };
    }
    case "local":
      return { entry, time, host, kind: "local", peer: null, fate: null, text: each.word };
    default:
      return unreachable(each);
  }
}

/**
 * Chooses at most `most` hosts to get a lane, in the order of `hosts`. If `wanted` is empty, it prefers the hosts whose
 * rows are closest to the failure.
 *
 * @param wanted host names, or prefixes followed by `*`
 */
export function lanesOf(
  { hosts, failure }: Pick<Recording, "hosts" | "failure">,
  rows: readonly Row[],
  most: number,
  wanted: readonly string[] = [],
): readonly string[] {
  if (wanted.length > 0)
    return hosts.filter((host) => wanted.some((each) => isNamed(host, each))).slice(0, most);
  if (hosts.length <= most) return hosts;
  const chosen = new Set<string>(failure?.host == null ? [] : [failure.host]);
  for (const { host, peer } of rows.toReversed()) {
    for (const each of [host, peer]) if (each !== null && chosen.size < most) chosen.add(each);
  }
  return hosts.filter((host) => chosen.has(host));
}

function isNamed(host: string, pattern: string): boolean {
  return pattern.endsWith("*") ? host.startsWith(pattern.slice(0, -1)) : host === pattern;
}
