/** `run`: seeds or a script, a verdict and a digest. */
import { createHash } from "node:crypto";
import type { Finding } from "../check/check.ts";
import { exitOf } from "./code.ts";
import { command, flag, optional, say, Usage } from "./command.ts";
import { findingOf, findingsOf } from "./findings.ts";
import { asOneOf, asSeeds, CAMPAIGN, FILE, ONE_RUN, whatOf } from "./options.ts";
import { resultOf } from "./result.ts";
import { writeLines } from "./results.ts";
import { describeGreen, describeIdle, describeTrouble } from "./text.ts";
import { HTML, showViews } from "./views.ts";
import { tasksOf, workOf } from "./work.ts";

const TWICE_EACH = 10; // of many seeds, one in so many is run a second time
const SHRINK_RUNS_MAX = 150;

export const run = command({
  about: `Runs seeds, or a script; - reads standard input. One in ten seeds is run twice, the second time with its servers
made and listed in another order. Before an option the word \`run\` may be left out; --script FILE is FILE.`,
  words: FILE,
  options: {
    ...ONE_RUN,
    "--seeds": optional("A..B", asSeeds),
    "--check": flag("every one twice, and the first event and field that differ"),
    "--trace": optional(
      "ndjson",
      asOneOf(["ndjson"]),
      "everything of one run, one JSON object a line: `sim/view/lines.ts` says which",
    ),
    "--diagram": flag("one run as a sequence diagram of plain text: of a failure, what led to it"),
    ...HTML,
    "--no-shrink": flag("a failing script as it is"),
    ...CAMPAIGN,
  },
  derive(values) {
    const { seeds, trace, diagram, html } = values;
    const view = diagram ? "--diagram" : html === null ? null : "--html";
    const ofOne = trace === null ? view : "--trace";
    if (ofOne !== null && seeds !== null && seeds.from !== seeds.to)
      throw new Usage(`${ofOne} is of one run`);
    if (trace !== null && view !== null)
      throw new Usage("--trace is all that is printed: --diagram and --html do not go with it");
    return { what: whatOf(values), shrink: !values["no-shrink"] };
  },
  async run(asked) {
    const { what, check, shrink, out } = asked;
    const work = await workOf(what, asked.shard);
    if (asked.trace !== null) {
      const finding = await findingOf(asked, { of: work.of(0), trace: true });
      for (const line of finding.trace ?? []) say(line);
      return exitOf(finding);
    }
    if (asked.diagram) {
      const finding = await showViews(asked, work.of(0), work.nameOf(0));
      say(`digest ${finding?.digest}`);
      return exitOf(finding);
    }
    const began = performance.now();
    const tasks = tasksOf(work, (at) => ({
      twice: check || at % TWICE_EACH === 0,
      shrinkRunsMax: shrink ? SHRINK_RUNS_MAX : 0,
    }));
    const findings = await findingsOf(asked, tasks, { count: work.count });
    const last = findings.length - 1;
    const bad = findings[last];
    if (bad?.trouble == null) {
      say(describeGreen(work.name, findings, (performance.now() - began) / 1000));
      if (what.kind === "script") for (const line of describeIdle(findings)) say(line);
    } else say(describeTrouble(work.nameOf(last), bad, { ...asked, what: work.wordsOf(last) }));
    say(`digest ${digestOf(findings)}`);
    await showViews(asked, work.of(0), work.nameOf(0));
    if (out !== null)
      await writeLines(out, {
        results: findings.map((each, at) => resultOf(work.nameOf(at), each)),
        reach: null,
      });
    return exitOf(bad);
  },
});

/** Of one run its own; of several, of all of them in their order. */
function digestOf(findings: readonly Finding[]): string {
  const [first, ...more] = findings.map(({ digest }) => digest);
  if (first !== undefined && more.length === 0) return first;
  return createHash("sha256")
    .update([first, ...more].join("\n"))
    .digest("hex")
    .slice(0, 32);
}
