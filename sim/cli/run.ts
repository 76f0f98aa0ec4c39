/** The `run` command: runs seeds or a script, and prints the result and the digest. */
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

const TWICE_EACH = 10; // One in this many seeds runs a second time to check determinism.
const SHRINK_RUNS_MAX = 150;

export const run = command({
  summary: "Run seeds or a script and check the invariants",
  examples: ["--seed 1", "--seeds 1..300", "found.sim --diagram"],
  about: `Runs seeds or a script and checks every invariant. Use - to read the script from standard input. One seed in ten
runs twice to check determinism. You can omit the word \`run\` before an option.`,
  words: FILE,
  options: {
    ...ONE_RUN,
    "--seeds": optional("A..B", asSeeds, "a range of seeds, such as 1..300"),
    "--check": flag("run every seed twice, and report the first event and field that differ"),
    "--trace": optional(
      "ndjson",
      asOneOf(["ndjson"]),
      "print every event of a single run as a JSON line (fields: sim/view/lines.ts)",
    ),
    "--diagram": flag("print a single run as a text sequence diagram; for a failure, only its causes"),
    ...HTML,
    "--no-shrink": flag("do not reduce a failing script"),
    ...CAMPAIGN,
  },
  derive(values) {
    const { seeds, trace, diagram, html } = values;
    const view = diagram ? "--diagram" : html === null ? null : "--html";
    const ofOne = trace === null ? view : "--trace";
    if (ofOne !== null && seeds !== null && seeds.from !== seeds.to)
      throw new Usage(`${ofOne} needs a single run`);
    if (trace !== null && view !== null)
      throw new Usage("--trace cannot be combined with --diagram or --html");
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
    } else say(describeTrouble(work.nameOf(last), bad, { ...asked, what: work.argumentsOf(last) }));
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

/** Returns the digest of a single run, or a hash of all digests in order if there are several runs. */
function digestOf(findings: readonly Finding[]): string {
  const [first, ...more] = findings.map(({ digest }) => digest);
  if (first !== undefined && more.length === 0) return first;
  return createHash("sha256")
    .update([first, ...more].join("\n"))
    .digest("hex")
    .slice(0, 32);
}
