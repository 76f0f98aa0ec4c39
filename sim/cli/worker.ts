/** A process that judges scripts, one at a time, for the process that started it. */
import { takeCoverage } from "./coverage.ts"; // first: it counts what runs after it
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
  /** `drawnFrom`: what fast-check finds in so many runs from that seed; a cluster at rest, when it finds nothing. */
  readonly of:
    | { readonly seed: number }
    | { readonly script: string }
    | { readonly runs: number; readonly drawnFrom: number };
  readonly twice?: boolean;
  readonly hashed?: boolean;
  readonly shrinkRunsMax?: number;
  /** The setting of `bugs/switched.ts`. */
  readonly versions?: readonly number[];
  /** Limits of the servers that are not as they usually are. */
  readonly limits?: Partial<Limits>;
  readonly nodes?: number | null;
  readonly sent?: boolean;
  readonly past?: number;
  /** Every event as a line of JSON; why it failed, in sentences. */
  readonly trace?: boolean;
  readonly story?: boolean;
  /** Everything that a view shows; or events alone, without the state of each host. */
  readonly record?: "all" | "events";
};
export type Answer =
  /** With the seconds of processor time that it took. */
  | { readonly ok: true; readonly finding: Finding; readonly seconds: number }
  /** The simulator itself failed, or the file of `--cast` has a mistake. */
  | { readonly ok: false; readonly error: string; readonly isMistake?: true };

const WHOLE_STEPS_MAX = 20_000; // about 2 MB of a page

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
  if (setSwitches(versions)) crypto = crypto.afresh(); // it shares bytes, which a bug may have changed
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

/** Of a long run, of the host that failed alone: a page computes the others when they are looked at. */
function statesOf(record: "all" | "events", { steps, trouble }: Finding): States {
  if (record === "events") return [];
  if (steps <= WHOLE_STEPS_MAX) return "all";
  return trouble?.kind === "violation" && trouble.failure.host !== null ? [trouble.failure.host] : [];
}

/** fast-check is read only where it is wanted. */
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
