/**
 * The `expect` line, with which a fixed script states a known result. It selects observations of a host by subject,
 * name and fields, and bounds their number or the sum of a field. `runner/expectations/` evaluates it.
 *
 * An expectation is not a verb: it changes nothing, and no generator produces it.
 */
import { printTime } from "./print-time.ts";
import { failSyntax, HOST_PATTERN, oneOf, parseTime, type WordCursor } from "./word-parsers.ts";

/** The subjects that describe a host's present state, with the meaning of NAME and the fields. */
export const STATE_SUBJECTS = {
  tree: "the directory at this virtual path; `content` is the #N of an `upload` or a `sync` without retained assets, or else `other`",
  file: "a disk entry such as /srv/site/a/number, with `kind`, `size`, `links` and `modified`",
  problem: "a problem on /status/, by its subject",
  page: "a status page such as /peers/, with its JSON fields",
  metric: "a sample on /metrics, with `value` and its labels",
  unit: "a service such as restart.service, with its `state`",
  process: "`running`, `paused` or `down`",
} as const;

/** The subjects that cover the run so far. Each observation also has the fields `time` and `age`. */
export const HISTORY_SUBJECTS = {
  log: "a log event",
  report: "a client's report to its user, by type",
  surveyed: "a server in the result of `read servers=yes`",
  sent: "a message by type, or `datagram`, with `kind`, `size`, `peer` and its body",
  effect: "an effect of the kernel, such as `run_hook`, `dial` or `disk`",
  call: "a file-system call, with the kind of its disk `request`; `length` is the bytes read or hashed",
} as const;

const SUBJECTS = { ...STATE_SUBJECTS, ...HISTORY_SUBJECTS };
export type Subject = keyof typeof SUBJECTS;

export type Range = { readonly min: number; readonly max: number };
export type FieldFilter = { readonly field: string; readonly pattern: string; readonly isNegated: boolean };

export type Expectation = {
  /** Microseconds since the start of the run or, if `isFinal`, since the healed cluster converged. */
  readonly at: number;
  readonly isFinal: boolean;
  readonly hosts: readonly string[];
  readonly subject: Subject;
  readonly name: string;
  readonly filters: readonly FieldFilter[];
  /** The field whose sum must be in `range`, or null to count the observations. */
  readonly summed: string | null;
  readonly range: Range;
  /** The words after the hosts, as written. */
  readonly text: string;
};

export const EXPECTATION_HELP = [
  "expect HOST,...|*|any [no] SUBJECT NAME [FIELD=PATTERN|FIELD!=PATTERN]... [count=RANGE|sum:FIELD=RANGE]",
  "  requires a matching observation on each host, on every server (*), or on all hosts together (any)",
  '  Put "at TIME" before it, or "finally [+TIME]" to check it when, or this long after, the healed cluster converges.',
  ...Object.entries(SUBJECTS).map(([subject, about]) => `    ${subject}  ${about}`),
  "  A RANGE is 3, 1..5, ..2s or 10.., and includes its ends. A PATTERN is a RANGE or text.",
  "  In text, NAME and FIELD, * matches anything, + is a space and | separates alternatives.",
  "  Nested fields are named like peers.silent.0.name and peers.silent.length.",
  "  Addresses and machine IDs appear as host names, and image IDs as #N.",
].join("\n");

/** Parses the words after `expect`. */
export function parseExpectation(words: WordCursor, at: number, isFinal: boolean): Expectation {
  const hosts = words.take("a host").split(",").map(HOST_PATTERN.parse);
  const isNegated = words.takeIf(/^no$/) !== undefined;
  const subject = oneOf(Object.keys(SUBJECTS) as Subject[]).parse(words.take("a subject"));
  const name = words.take("a name");
  if (subject !== "page" && name.includes("=")) failSyntax(`a name or * is missing before ${name}`);
  const rest = words.rest();
  const isBound = (word: string): boolean => /^(count|sum:[^=]+)!?=/.test(word);
  const [bound = isNegated ? "count=0" : "count=1..", ...extra] = rest.filter(isBound);
  if (extra.length > 0 || (isNegated && rest.some(isBound)))
    failSyntax("expect takes only one of no, count= and sum:FIELD=");
  const { field, pattern, isNegated: isUnequal } = parseFilter(bound);
  return {
    at,
    isFinal,
    hosts,
    subject,
    name,
    filters: rest.filter((word) => !isBound(word)).map(parseFilter),
    summed: field === "count" ? null : field.slice("sum:".length),
    range: (isUnequal ? null : parseRange(pattern)) ?? failSyntax(`${bound} is not a bound like count=1..5`),
    text: [...(isNegated ? ["no"] : []), subject, name, ...rest].join(" "),
  };
}

function parseFilter(word: string): FieldFilter {
  const [, field = "", operator, pattern = ""] =
    /^([^=!]+)(!?=)(.*)$/.exec(word) ?? failSyntax(`${word} is not FIELD=PATTERN`);
  return { field, pattern, isNegated: operator === "!=" };
}

/** Parses a number or a range, with times in microseconds. Returns null if the word is neither. */
export function parseRange(word: string): Range | null {
  const [lowest = "", highest = lowest, extra] = word.split("..");
  const parseEnd = (text: string, open: number): number =>
    text === "" ? open : (parseTime(text) ?? Number(text));
  const [min, max] = [parseEnd(lowest, -Number.MAX_VALUE), parseEnd(highest, Number.MAX_VALUE)];
  return extra === undefined && lowest + highest !== "" && min <= max ? { min, max } : null;
}

export function printExpectation({ at, isFinal, hosts, text }: Expectation): string {
  const final = at === 0 ? "finally" : `finally +${printTime(at)}`;
  return `${isFinal ? final : `at ${printTime(at)}`} expect ${hosts.join(",")} ${text}`;
}
