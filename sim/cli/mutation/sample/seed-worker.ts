/** The worker process of `mutate`: runs one seed or script at a time, with a given set of sampled mutants active. */
// Keep this import first, so that the watchdog runs while the kernel loads.
import { limitCpuTime } from "./watchdog.ts";
import { checkScript } from "../../../runner/checking/check-script.ts";
import { castOf } from "../../../runner/protocols/active-protocol.ts";
import { runScript } from "../../../runner/run.ts";
import { scriptOfSeed } from "../../../scenarios/fast-check/seed-range.ts";
import { parseScript } from "../../../scenarios/script/parse-script.ts";
import { createCrypto } from "../../../world/determinism/cached-crypto.ts";
import { EXIT } from "../../command-spec.ts";
import { failureCodeOf } from "../../output/failure-code.ts";
import { createFastCrypto } from "../../workers/fast-crypto.ts";
import { memos } from "../active-mutants.ts";
import type { FixedScript } from "../../coverage/fixed-scripts.ts";
import type { SeedOutcome, SeedTask } from "./seed-runner.ts";
import { ACTIVE_VARIABLE, activate, takeHits } from "./switches.ts";

type RunResult = Pick<SeedOutcome, "failure" | "steps" | "features">;

const primitives = await createFastCrypto();
const loadHits = takeHits();
let hasRunMutants = false;

process.on("disconnect", () => process.exit());
process.on("message", (task: SeedTask) => void handleTask(task));

async function handleTask(task: SeedTask): Promise<void> {
  const outcome = await runSeed(task);
  // An earlier mutant may have corrupted the state of this process. Count a kill only if the seed still passes without
  // the mutant, and otherwise let the parent repeat the task in another process.
  const needsControl = outcome.failure !== null && task.active.length === 1 && hasRunMutants;
  if (
    needsControl &&
    (ACTIVE_VARIABLE in process.env || (await runSeed({ ...task, active: [] })).failure !== null)
  )
    process.exit(EXIT.unfinished);
  hasRunMutants ||= task.active.length > 0;
  limitCpuTime(Infinity);
  process.send?.({ ok: true, ...outcome });
}

async function runSeed({ seed, script, active, cpuSecondsMax }: SeedTask): Promise<SeedOutcome> {
  limitCpuTime(cpuSecondsMax);
  // Start with empty caches, so that the hits of a seed do not depend on the seeds that ran before it.
  for (const memo of memos) memo.clear();
  activate(active);
  let outcome: RunResult = { failure: "crash", steps: 0, features: [] };
  const before = process.cpuUsage();
  try {
    outcome = script === undefined ? await runGeneratedScript(seed) : runFixedScript(script);
  } catch {
    // The simulator calls kernel functions too, so a mutant can make it throw outside of any simulated host.
  }
  const { user, system } = process.cpuUsage(before);
  const atLoad = Object.keys(loadHits)
    .map(Number)
    .filter((id) => loadHits[id] !== 0);
  const hits = { ...loadHits, ...takeHits(), ...Object.fromEntries(atLoad.map((id) => [id, 1])) };
  return { ...outcome, seconds: (user + system) / 1e6, hits, atLoad };
}

async function runGeneratedScript(seed: number): Promise<RunResult> {
  const features = new Set<string>();
  const script = await scriptOfSeed(seed);
  const { failure, steps, faults } = runScript(script, castOf({}), {
    crypto: createCrypto(primitives),
    counted: true,
    marked(_, mark, { reason, code, about }) {
      features.add(`${mark} ${String(reason ?? code ?? about ?? "").split(" ")[0]}`);
    },
  });
  const { limits, constants: _, ...settings } = script.cluster;
  for (const name of Object.keys({ ...faults, ...limits, ...settings })) features.add(name);
  for (const { verb } of script.lines)
    for (const option of Object.keys(verb)) features.add(`${verb.kind} ${option}`);
  return { failure: failure?.code ?? null, steps, features: [...features] };
}

/** Reports no features, so that the shortest scripts run first. A survivor runs with all of them anyway. */
function runFixedScript({ text, twice, excused, forbidsIdleLines }: FixedScript): RunResult {
  const parsed = parseScript(text);
  if (!parsed.ok) throw new Error(`line ${parsed.line}: ${parsed.what}`);
  const crypto = createCrypto(primitives);
  const report = checkScript(parsed.script, castOf({}), { crypto, twice, hashed: false, shrinkRunsMax: 0 });
  const isUnexpected =
    report.convergedAfter === null ||
    report.excused !== excused ||
    (forbidsIdleLines && report.idle.length > 0);
  const failure = failureCodeOf(report) ?? (isUnexpected ? "expectation_failed" : null);
  return { failure, steps: report.steps, features: [] };
}
