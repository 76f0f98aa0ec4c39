/**
 * Mutation testing with unit tests: applies each mutant in turn to a copy of the sources, and runs the one test that
 * should catch it.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { rmSync } from "node:fs";
import { cp, mkdtemp, readFile, realpath, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { EXIT } from "../command.ts";
import { type Mutant, mutate, type NamedTest } from "../mutant.ts";

const PROJECT = fileURLToPath(new URL("../../..", import.meta.url));
const SOURCES = [
  "kernel",
  "adapters",
  "sim",
  "test",
  "package.json",
  "tsconfig.base.json",
  "vitest.config.ts",
];
/** Timeout for one run of a test file, because a mutant may cause an infinite loop. */
const RUN_MS_MAX = 120_000;

export type Tested = Mutant & { readonly test: NamedTest };

export type Verdict =
  | "killed"
  | "SURVIVED"
  /** No test has the title that the mutant names. */
  | "NO TEST"
  /** The test fails even without the mutant. */
  | "RED WITHOUT IT"
  /** The test run was killed when it exceeded the timeout. */
  | "TIMED OUT"
  /** Another process killed the test run, for example the out-of-memory killer. */
  | "DIED";

type Ran = { readonly file: string; readonly fullName: string; readonly status: string };
type Reported = {
  readonly testResults: readonly {
    readonly name: string;
    readonly assertionResults: readonly Omit<Ran, "file">[];
  }[];
};

export function isTested(bug: Mutant): bug is Tested {
  return bug.test !== null;
}

/** Runs `work` in a temporary copy of the sources, and deletes the copy afterwards, even after SIGTERM. */
export async function inCopy(work: (folder: string, stopped: AbortSignal) => Promise<void>): Promise<void> {
  const folder = await realpath(await mkdtemp(join(tmpdir(), "ciruela-gaps-")));
  const stopping = new AbortController();
  const leave = (): never => process.exit(EXIT.interrupted);
  const remove = (): void => {
    process.off("SIGTERM", leave).off("exit", remove);
    stopping.abort();
    rmSync(folder, { recursive: true, maxRetries: 3 });
  };
  process.on("SIGTERM", leave).on("exit", remove);
  try {
    for (const each of SOURCES) await cp(join(PROJECT, each), join(folder, each), { recursive: true });
    await symlink(join(PROJECT, "node_modules"), join(folder, "node_modules"));
    await work(folder, stopping.signal);
  } finally {
    remove();
  }
}

/**
 * Tests the mutants one at a time, and yields a verdict for each.
 *
 * @param folder a copy of the sources; each mutated file is restored afterwards
 * @param stopped kills the running test and makes this generator throw
 * @param runMs timeout for one test file with a mutant applied
 */
export async function* tryMutants(
  folder: string,
  mutants: readonly Tested[],
  stopped?: AbortSignal,
  runMs = RUN_MS_MAX,
): AsyncGenerator<readonly [Tested, Verdict]> {
  const files = new Set(mutants.map(({ test }) => test.file));
  const healthy = await runTests(folder, mutants, RUN_MS_MAX * files.size, stopped);
  for (const each of mutants) {
    if (typeof healthy === "string") {
      yield [each, healthy];
      continue;
    }
    const before = healthy.filter((ran) => isOf(ran, each));
    if (before.length === 0) yield [each, "NO TEST"];
    else if (before.some(({ status }) => status !== "passed")) yield [each, "RED WITHOUT IT"];
    else yield [each, await tryMutant(folder, each, runMs, stopped)];
  }
}

async function tryMutant(
  folder: string,
  each: Tested,
  runMs: number,
  stopped?: AbortSignal,
): Promise<Verdict> {
  const at = join(folder, each.file);
  const text = await readFile(at, "utf8");
  try {
    await writeFile(at, mutate(text, each));
    const planted = await runTests(folder, [each], runMs, stopped);
    if (typeof planted === "string") return planted;
    return planted.some((ran) => isOf(ran, each) && ran.status === "failed") ? "killed" : "SURVIVED";
  } finally {
    await writeFile(at, text);
  }
}

function isOf(ran: Ran, { test: { file, title } }: Tested): boolean {
  return ran.file === file && new RegExp(patternOf(title)).test(ran.fullName);
}

/** Converts a test title to a regular expression in which `test.each` and template placeholders match any text. */
export function patternOf(title: string): string {
  const parts = title.split(/%[sdijf]|\$\{[^}]*\}|\$[a-z_]+/);
  return `(^| )${parts.map((part) => part.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join(".*")}$`;
}

/**
 * Returns the results of the tests that ran, or the reason why the run did not finish. A file that fails to load has no
 * results.
 */
async function runTests(
  folder: string,
  mutants: readonly Tested[],
  runMs: number,
  stopped?: AbortSignal,
): Promise<readonly Ran[] | "TIMED OUT" | "DIED"> {
  const out = join(folder, "result.json");
  await rm(out, { force: true });
  const files = new Set(mutants.map(({ test }) => test.file));
  const pattern = [...new Set(mutants.map(({ test }) => patternOf(test.title)))].join("|");
  const words = ["run", ...files, "-t", pattern, "--maxWorkers=1", "--reporter=json", `--outputFile=${out}`];
  const vitest = join(folder, "node_modules/vitest/vitest.mjs");
  // Start a new process group, so that we can also kill subprocesses that a mutant has left hanging.
  const child = spawn(process.execPath, [vitest, ...words], { cwd: folder, stdio: "ignore", detached: true });
  let timedOut = false;
  const late = setTimeout(() => {
    timedOut = true;
    killGroup(child);
  }, runMs);
  const end = (): void => killGroup(child);
  stopped?.addEventListener("abort", end);
  await new Promise((resolve) => child.once("close", resolve));
  stopped?.removeEventListener("abort", end);
  clearTimeout(late);
  killGroup(child);
  stopped?.throwIfAborted();
  if (timedOut) return "TIMED OUT";
  if (child.signalCode !== null) return "DIED";
  const text = await readFile(out, "utf8").catch(() => null);
  if (text === null) return [];
  const reported = JSON.parse(text) as Reported;
  return reported.testResults.flatMap(({ name, assertionResults }) =>
    assertionResults
      .filter(({ status }) => status === "passed" || status === "failed")
      .map(({ fullName, status }) => ({ file: relative(folder, name), fullName, status })),
  );
}

function killGroup({ pid }: ChildProcess): void {
  if (pid === undefined) return;
  try {
    process.kill(-pid, "SIGKILL");
  } catch (error) {
    // ESRCH means that every process in the group has already exited.
    if (!(error instanceof Error && "code" in error && error.code === "ESRCH")) throw error;
  }
}
