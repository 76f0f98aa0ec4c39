/** The `fork` command: replays a run up to a given time, then continues it with different faults. */
import type { Finding } from "../check/check.ts";
import { plannedFuture, withFuture } from "../plan/future.ts";
import { parseScript } from "../script/parse.ts";
import { planScript } from "../plan/plan.ts";
import { printTime } from "../script/print-time.ts";
import { printScript, type Script } from "../script/script.ts";
import { codeOf } from "./code.ts";
import { command, EXIT, needed, optional, say, Usage } from "./command.ts";
import { findingsOf } from "./findings.ts";
import {
  asSeeds,
  asText,
  asTime,
  FILE,
  JOBS,
  MUTANT,
  ONE_RUN,
  type Seeds,
  type What,
  whatOf,
} from "./options.ts";
import { readScript } from "./work.ts";

const FUTURES: Seeds = { kind: "seeds", from: 1, to: 32 };

type Future = { readonly name: string; readonly script: Script };

export const fork = command({
  summary: "Continue a run from a given time with different faults",
  examples: ["--seed 7 --at 2s --lines 'crash n1 disk=weak; at 4s start n1'"],
  about: `Replays a run up to a given time, then continues it with different faults. Prints the digest of the shared
prefix, the number of continuations that fail, and one script for each kind of failure.`,
  words: FILE,
  options: {
    ...ONE_RUN,
    "--at": needed("TIME", asTime, "the time of the fork, such as 2s or 1500ms"),
    "--lines": optional(
      "'LINE; LINE'",
      asText,
      "continue with these script lines; a line without a time runs at the fork",
    ),
    "--futures": optional(
      "A..B",
      asSeeds,
      "continue with the faults of these seeds and the original uploads (default: 1..32)",
    ),
    ...MUTANT,
    ...JOBS,
  },
  derive(values) {
    if (values.lines !== null && values.futures !== null)
      throw new Usage("give either --lines or --futures, not both");
    return { what: whatOf(values) };
  },
  async run({ what, at, lines, futures: seeds, ...hunters }) {
    const script = await scriptOf(what);
    const futures = lines === null ? plannedOf(script, at, seeds ?? FUTURES) : [givenOf(script, at, lines)];
    const tasks = futures.map((future) => ({ of: { script: printScript(future.script) }, past: at }));
    const findings = await findingsOf(hunters, tasks, { count: tasks.length, all: true });
    say(describeFork(futures, findings, at));
    return findings.every(({ trouble }) => trouble === null) ? EXIT.ok : EXIT.violation;
  },
});

async function scriptOf(what: What): Promise<Script> {
  if (what.kind === "seeds") return planScript(what.from);
  const parsed = parseScript(await readScript(what));
  if (!parsed.ok) throw new Usage(`${what.file}:${parsed.line}: ${parsed.what}`);
  return what.seeds === undefined ? parsed.script : { ...parsed.script, seed: what.seeds.from };
}

function plannedOf(script: Script, at: number, { from, to }: Seeds): readonly Future[] {
  return Array.from({ length: to - from + 1 }, (_, nth) => ({
    name: `future ${from + nth}`,
    script: plannedFuture(script, at, from + nth),
  }));
}

function givenOf(script: Script, at: number, lines: string): Future {
  const text = lines
    .split(";")
    .map((line) => line.trim())
    .map((line) => (line === "" || line.startsWith("at ") ? line : `at ${printTime(at)} ${line}`));
  const parsed = parseScript(text.join("\n"));
  if (!parsed.ok) throw new Usage(`--lines: line ${parsed.line}: ${parsed.what}`);
  const early = parsed.script.lines.find((line) => line.at < at);
  if (early !== undefined) throw new Usage(`--lines: ${printTime(early.at)} is before ${printTime(at)}`);
  return { name: "the other future", script: withFuture(script, at, parsed.script.lines) };
}

export function describeFork(futures: readonly Future[], findings: readonly Finding[], at: number): string {
  const pasts = new Set(findings.map(({ past }) => past ?? "of a run that failed already"));
  const failing = findings.filter(({ trouble }) => trouble !== null).length;
  const kinds = [...new Set(findings.map((finding) => codeOf(finding) ?? ""))].filter((code) => code !== "");
  const told = kinds.flatMap((code) => {
    const places = findings.flatMap((finding, nth) => (codeOf(finding) === code ? [nth] : []));
    const [first = 0] = places;
    const [finding, future] = [findings[first], futures[first]];
    if (finding === undefined || future === undefined) return [];
    const names = places.map((nth) => futures[nth]?.name ?? "").join(", ");
    const { trouble } = finding;
    const detail = trouble?.kind === "violation" ? trouble.failure.detail : code;
    return [`\n${code}: ${places.length}: ${names}`, `${future.name}: ${detail}`, finding.script.trimEnd()];
  });
  return [
    `${findings.length} futures from ${printTime(at)}; the shared prefix has the digest ${[...pasts].join(" and ")}`,
    `${findings.length - failing} passed, ${failing} failed`,
    ...told,
  ].join("\n");
}
