/** Shortens a causal trace, so that hundreds of retries do not bury their cause. */
import { printRoundedTime } from "../../scenarios/script/script.ts";
import type { CausalTraceLine } from "./trace-line.ts";

/** The first occurrences show how a repetition began. The last one shows the state before the failure. */
const FIRST_SHOWN = 2;
const LAST_SHOWN = 2;

/** Omits two or more middle occurrences of each topic, and counts them on the next one that it keeps. Script lines all stay. */
export function foldRepeats(lines: readonly CausalTraceLine[]): readonly CausalTraceLine[] {
  const topics = new Map<string, CausalTraceLine[]>();
  for (const line of lines.filter(({ text }) => !text.startsWith("* "))) {
    const topic = line.topic ?? line.text;
    const repeats = topics.get(topic) ?? [];
    topics.set(topic, repeats);
    repeats.push(line);
  }
  const replacements = new Map<CausalTraceLine, readonly CausalTraceLine[]>();
  for (const repeats of topics.values()) {
    const [omitted, next] = [repeats.slice(FIRST_SHOWN, -LAST_SHOWN), repeats.at(-LAST_SHOWN)];
    if (omitted[0] === undefined || omitted.length === 1 || next === undefined) continue;
    for (const line of omitted) replacements.set(line, []);
    const note = `(after ${omitted.length} more like it since ${printRoundedTime(omitted[0].time)})`;
    replacements.set(next, [{ ...next, text: `${next.text} ${note}` }]);
  }
  return lines.flatMap((line) => replacements.get(line) ?? line);
}
