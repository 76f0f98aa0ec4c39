/**
 * Decides whether a reduced script still has the original violation. One oracle code covers many causes, so a shrinker
 * that compared only codes would drift to whichever cause needs the fewest lines.
 */
import type { RunFailure } from "../run.ts";

type ViolationIdentity = Pick<RunFailure, "code" | "detail" | "host">;

const PATH = /(?<![^\s("`])(?:\/[^\s/,:;)"`]+)+/;
const HEX_ID = /\b[0-9a-f]{8,}\b/g;
/** Matches a quantity with its unit, or a numbered name. */
const NUMBERED_WORD = /[-+#]?\b\w*\d\w*/g;

/** Returns true if both have the same code, host and path, and the same sentence apart from numbers and IDs. */
export function isSameViolation(a: ViolationIdentity, b: ViolationIdentity): boolean {
  return a.code === b.code && a.host === b.host && patternOf(a.detail) === patternOf(b.detail);
}

function patternOf(detail: string): string {
  // Any further lines describe the event at which a state machine failed.
  const [sentence = ""] = detail.split("\n");
  const masked = sentence.replace(HEX_ID, "#").replace(NUMBERED_WORD, "#");
  return `${PATH.exec(sentence)?.[0] ?? ""} ${masked.replace(/#(?:(?:[.:, ]|, | and )#)+/g, "#")}`;
}
