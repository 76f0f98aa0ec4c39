/** Tasks given to processes, with the kernel as it is or with planted bugs. The findings come in the order of the tasks. */
import type { Finding } from "../check/check.ts";
import { type Switches, switchesOf } from "./bugs/switches.ts";
import { EXIT, Usage } from "./command.ts";
import { COUNTED } from "./covered.ts";
import { type Change, readMutant } from "./mutant.ts";
import { pack, packWhole } from "./pack.ts";
import { createPool, type Pool, WorkerEnded } from "./pool.ts";
import { startProgress } from "./progress.ts";
import { createReached, type Reach } from "./reach.ts";
import { sideBySide } from "./side-by-side.ts";
import type { Task } from "./worker.ts";

/** The kernel that is tested, and the processes that test it. */
export type Hunters = {
  /** Names with commas between them, or the changes themselves. */
  readonly mutant?: string | readonly Change[] | null;
  /** Processes side by side; without it one a processor. */
  readonly jobs?: number | null;
  /** A file whose `cast` is run instead of the kernel. */
  readonly cast?: string | null;
  /** Another checkout, for its kernel. */
  readonly kernel?: string | null;
};

export type Asked = {
  /** Progress towards this number of tasks is shown. */
  readonly count?: number;
  /** Also what comes after the first trouble. */
  readonly all?: boolean;
  /** Called for each failed run as soon as it ends. */
  readonly failed?: (finding: Finding, at: number) => void;
  /** Told of each finding how many seconds of processor time it took. */
  readonly spent?: (seconds: number, at: number) => void;
  /** Told at the end which functions of the kernel were run; without it nothing is counted. */
  readonly reached?: (reach: Reach) => void;
  /** And which branches: seeds take longer. */
  readonly branches?: boolean;
};

const WORKER = new URL("./worker.ts", import.meta.url);
/** Programs whose processes stay: each holds some hundred megabytes. */
const WARM_MAX = 3;

/** Pools by the bugs in the text of their program; the last one used is the last. */
let warm: { readonly switches: Switches; readonly pools: Map<string, Promise<Pool>> } | null = null;

/** Meanwhile all searches share their processes, whichever bugs of these groups they plant. Within another such call nothing changes. */
export async function withWarmWorkers<Value>(
  groups: readonly (readonly Change[])[],
  work: () => Promise<Value>,
): Promise<Value> {
  if (warm !== null) return await work();
  const pools = new Map<string, Promise<Pool>>();
  warm = { switches: switchesOf(groups), pools };
  try {
    return await work();
  } finally {
    warm = null;
    for (const pool of await Promise.allSettled(pools.values()))
      if (pool.status === "fulfilled") pool.value.end();
  }
}

/** The findings up to the first with trouble. A task is taken only when a process is free for it. */
export async function findingsOf(
  hunters: Hunters,
  tasks: Iterable<Task>,
  asked: Asked = {},
): Promise<readonly Finding[]> {
  const { pool, versions, finish, end } = await poolOf(hunters, asked);
  const progress = asked.count === undefined ? null : startProgress(asked.count, process.stderr);
  const leave = (): never => process.exit(EXIT.interrupted); // an exit removes the program
  process.once("SIGINT", leave);
  const findings: Finding[] = [];
  let [wanted, done] = [Infinity, 0];
  function* numbered(): Iterable<readonly [number, Task]> {
    let at = 0;
    for (const task of tasks) {
      if (at >= wanted) return;
      yield [at++, task];
    }
  }
  try {
    await sideBySide(numbered(), hunters.jobs ?? null, async ([at, task]) => {
      const { finding, seconds } = await pool.run({ ...task, versions: versions ?? [] });
      findings[at] = finding;
      if (asked.all !== true && finding.trouble !== null) wanted = Math.min(wanted, at + 1);
      if (finding.trouble !== null) asked.failed?.(finding, at);
      progress?.count((done += 1));
      asked.spent?.(seconds, at);
    });
    await finish?.();
    return findings.slice(0, wanted);
  } catch (error) {
    if (hunters.cast == null || !(error instanceof WorkerEnded)) throw error;
    throw new Usage(`${hunters.cast} could not be run (${error.message}); see the error above`);
  } finally {
    wanted = 0;
    progress?.end();
    process.off("SIGINT", leave);
    end?.();
  }
}

export async function findingOf(hunters: Hunters, task: Task): Promise<Finding> {
  const [finding] = await findingsOf(hunters, [task]);
  if (finding === undefined) throw new Error("a task has a finding");
  return finding;
}

type Opened = {
  readonly pool: Pool;
  readonly versions?: readonly number[];
  /** After the last task, and in any case. */
  readonly finish?: () => Promise<void>;
  readonly end?: () => void;
};

async function poolOf(
  { mutant, cast = null, kernel = null }: Hunters,
  { reached, branches }: Asked,
): Promise<Opened> {
  const bugs = typeof mutant === "string" ? mutant.split(",").map(readMutant) : (mutant ?? []);
  const isOurs = cast === null && kernel === null; // of another protocol the kernel's functions tell nothing
  if (isOurs && reached !== undefined) {
    const whole = await packWhole(WORKER, bugs);
    const pool = createPool(whole, [branches === true ? COUNTED.branches : COUNTED.functions]);
    const finish = async (): Promise<void> => {
      const counts = createReached(whole.text, whole.map);
      for (const covered of await pool.covered()) counts.add(covered);
      reached(counts.reach());
    };
    return { pool, finish, end: () => pool.end() };
  }
  if (!isOurs || warm === null) {
    const pool = createPool(
      await pack(WORKER, bugs, { cast, kernel }),
      [],
      cast === null ? [] : ["--enable-source-maps"],
    );
    return { pool, end: () => pool.end() };
  }
  const { switches, pools } = warm;
  const { versions, fixed } = switches.settingOf(bugs);
  const key = JSON.stringify(fixed);
  const pool = pools.get(key) ?? pack(WORKER, fixed, { switches }).then(createPool);
  pools.delete(key);
  pools.set(key, pool);
  for (const old of [...pools.values()].slice(0, -WARM_MAX)) (await old).rest();
  return { pool: await pool, versions };
}
