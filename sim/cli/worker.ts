/** The worker process: runs and checks one script at a time on behalf of its parent. */
// Keep this import first, because coverage is collected only for code that loads after it.
import { takeCoverage } from "./coverage.ts";
import { check, type Finding } from "../check/check.ts";
import type { Limits } from "../../kernel/config.ts";
import { setSwitches } from "./bugs/switched.ts";
import { COVERAGE } from "./covered.ts";
import { createCrypto } from "../digest/crypto.ts";
import { createFastCrypto } from "./fast-crypto.ts";
import { planScript } from "../plan/plan.ts";
import { linesOf } from "../view/lines.ts";
import { parseScript } from "../script/parse.ts";
import { mistakeIn } from "../run/own-cast.ts";
import { castOf, suited } from "../run/played.ts";
import { DEFAULT_CLUSTER, type Script } from "../script/script.ts";
import type { Cast } from "../run/participants.ts";
import { storyOf } from "../view/story.ts";
import { recordRun, type States } from "../view/record.ts";

export type Task = {
  /**
   * The input: a seed, a script, or a fast-check search of `runs` scripts from the seed `drawnFrom`. If that search
   * finds no failure, an empty script is run.
   */
  readonly of:
    | { readonly seed: number }
    | { readonly script: string }
    | { readonly runs: number; readonly drawnFrom: number };
  readonly twice?: boolean;
  readonly hashed?: boolean;
  readonly shrinkRunsMax?: number;
  /** The active variant of each mutated function (see `bugs/switched.ts`). */
  readonly versions?: readonly number[];
  /** Overrides of the servers' default limits. */
  readonly limits?: Partial<Limits>;
  readonly nodes?: number | null;
  readonly sent?: boolean;
  readonly past?: number;
  /** Requests every event as a JSON line. `story` requests the causal trace of a failure. */
  readonly trace?: boolean;
  readonly story?: boolean;
  /** Requests a recording for display: `all` includes the state of each host, and `events` omits it. */
  readonly record?: "all" | "events";
};
export type Answer =
  /** The task completed, using `seconds` of CPU time. */
  | { readonly ok: true; readonly finding: Finding; readonly seconds: number }
  /** The simulator itself failed or, if `isMistake` is set, the `--cast` file misuses the API. */
  | { readonly ok: false; readonly error: string; readonly isMistake?: true };

const WHOLE_STEPS_MAX = 20_000; // about 2 MB of HTML report

let crypto = createCrypto(await createFastCrypto());

process.on("message", (task: Task | typeof COVERAGE) => {
  if (task === COVERAGE) process.send?.(takeCoverage());
  else void answer(task).then((done) => process.send?.(done));
});
process.on("disconnect", () => process.exit());

async function answer({
  of,
  trace,
  story,
  record,
  limits = {},
  nodes,
  versions = [],
  ...asked
}: Task): Promise<Answer> {
  const before = process.cpuUsage();
  // Discard the crypto cache, because the previous mutant may have modified its shared buffers.
  if (setSwitches(versions)) crypto = crypto.afresh();
  let cast: Cast | null = null;
  try {
    cast = castOf(limits);
    const script =
      "drawnFrom" in of
        ? await drawn(of, cast)
        : "seed" in of
          ? suited(planScript(of.seed, nodes ?? null))
          : scriptOf(of.script);
    const finding = check(script, cast, { crypto, twice: false, shrinkRunsMax: 0, ...asked });
    const more = {
      ...(trace === true ? { trace: linesOf(script, cast, crypto) } : {}),
      ...(story === true ? { story: storyOf(script, cast, crypto) } : {}),
      ...(record === undefined
        ? {}
        : { recording: recordRun(script, cast, { crypto, states: statesOf(record, finding) }) }),
    };
    const { user, system } = process.cpuUsage(before);
    return { ok: true, finding: { ...finding, ...more }, seconds: (user + system) / 1e6 };
  } catch (error) {
    const mistake = mistakeIn(error, cast);
    if (mistake !== null) return { ok: false, error: mistake, isMistake: true };
    return { ok: false, error: error instanceof Error ? (error.stack ?? error.message) : String(error) };
  }
}

/**
 * Selects the hosts whose state is recorded. A long run records only the failed host; the HTML report recomputes the
 * others.
 */
function statesOf(record: "all" | "events", { steps, trouble }: Finding): States {
  if (record === "events") return [];
  if (steps <= WHOLE_STEPS_MAX) return "all";
  return trouble?.kind === "violation" && trouble.failure.host !== null ? [trouble.failure.host] : [];
}

/** Searches for a failing script with fast-check, which is imported lazily because most tasks do not need it. */
async function drawn(
  search: { readonly runs: number; readonly drawnFrom: number },
  cast: Cast,
): Promise<Script> {
  const { counterexampleOf } = await import("../check/property.ts");
  const found = counterexampleOf(cast, { runs: search.runs, seed: search.drawnFrom, crypto });
  return found?.script ?? { seed: 0, cluster: DEFAULT_CLUSTER, lines: [] };
}

function scriptOf(text: string): Script {
  const parsed = parseScript(text);
  if (!parsed.ok) throw new Error(`line ${parsed.line}: ${parsed.what}`);
  return parsed.script;
}
