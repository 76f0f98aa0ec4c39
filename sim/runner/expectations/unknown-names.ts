/** Detects misspelt names and fields in an expectation, which would make a `no` line pass without checking anything. */
import { LOG_EVENTS, logEventSpecOf } from "../../../kernel/boundary/log-events.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import type { Expectation, Subject } from "../../scenarios/script/expectation-grammar.ts";
import { compilePattern } from "./observation.ts";

const CLIENT_EVENTS = [
  "signing",
  "upload_ended",
  "watch_version",
  "watch_status",
  "reading_done",
  "reading_failed",
  "block_read",
  "block_missed",
];
// biome-ignore format: a list of names
const REPORT_TYPES: Readonly<Record<UploaderReport["type"], 0>> = {
  scan: 0, scanned: 0, rescan: 0, fetching: 0, progress: 0, waiting: 0, membership: 0, accepted: 0, rejected: 0, received: 0,
  aborted: 0, hooks: 0, safe: 0, whole: 0, confirmed: 0, clocks: 0, delayed: 0, added_files: 0, code_in_place: 0, minority: 0, slow_clock: 0, unguarded: 0, voters: 0, unreachable: 0,
  block_size_changed: 0, low_space: 0, deadline_at_risk: 0, finished: 0, error: 0,
};

type Vocabulary = Readonly<Partial<Record<Subject, readonly string[]>>>;
const NAMES: Vocabulary = {
  log: [...Object.keys(LOG_EVENTS), ...CLIENT_EVENTS],
  report: Object.keys(REPORT_TYPES),
  process: ["running", "paused", "down"],
};
const FIELDS: Vocabulary = {
  tree: ["content"],
  unit: ["state"],
  file: ["kind", "size", "links", "modified"],
  problem: ["about", "what", "since"],
};

/** Describes the first name or field that the kernel never produces, or returns null. */
export function findUnknownName({ subject, name, filters }: Expectation): string | null {
  const event = subject === "log" ? logEventSpecOf(name) : null;
  const fields =
    event === null ? FIELDS[subject] : [...event.members, ...(event.optional ?? []), "time", "age"];
  return (
    findUnknown(name.split("|"), NAMES[subject]) ??
    findUnknown(
      filters.map(({ field }) => field),
      fields,
    )
  );
}

function findUnknown(patterns: readonly string[], known: readonly string[] | undefined): string | null {
  const unknown = patterns.find((each) => known?.some((name) => compilePattern(each).test(name)) === false);
  return unknown === undefined ? null : `${unknown} is not one of: ${known?.join(", ")}`;
}
