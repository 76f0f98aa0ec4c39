/**
 * Mutation testing with unit tests: applies each mutant in turn to a copy of the sources, and runs the one test that
 * should catch it.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { rmSync } from "node:fs";
import { cp, mkdtemp, readFile, realpath, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { EXIT } from "../command-spec.ts";
import { type Mutant, mutate, type NamedTest } from "./mutant-file.ts";

const PROJECT_ROOT = fileURLToPath(new URL("../../..", import.meta.url));
const SOURCES = [
  "kernel",
  "adapters",
  "sim",
  "test",
  "readers",
  "packaging",
  "docs",
  "package.json",
  "tsconfig.base.json",
  "vitest.config.ts",
];
/** The script that Vitest runs before every test file. */
export const SETUP_FILE = "test/support/typescript.setup.ts";
/** Timeout for one run of a test file, because a mutant may cause an infinite loop. */
const TEST_TIMEOUT_MS = 120_000;

export type MutantWithTest = Mutant & { readonly test: NamedTest };

export type MutantVerdict =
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

type TestCaseResult = { readonly file: string; readonly fullName: string; readonly status: string };
type VitestReport = {
  readonly testResults: readonly {
    readonly name: string;
    readonly status: string;
    readonly assertionResults: readonly Omit<TestCaseResult, "file">[];
  }[];
};

export function hasNamedTest(bug: Mutant): bug is MutantWithTest {
  return bug.test !== null;
}

/** Runs `work` in a temporary copy of the sources, and deletes the copy afterwards, even after SIGTERM. */
export async function withSourceCopy<Result>(
  work: (directory: string, abortSignal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const directory = await realpath(await mkdtemp(join(tmpdir(), "ciruela-gaps-")));
  const abortController = new AbortController();
  const exitInterrupted = (): never => process.exit(EXIT.interrupted);
  const remove = (): void => {
    process.off("SIGTERM", exitInterrupted).off("exit", remove);
    abortController.abort();
    rmSync(directory, { recursive: true, maxRetries: 3 });
  };
  process.on("SIGTERM", exitInterrupted).on("exit", remove);
  try {
    for (const each of SOURCES)
      await cp(join(PROJECT_ROOT, each), join(directory, each), { recursive: true });
    await symlink(join(PROJECT_ROOT, "node_modules"), join(directory, "node_modules"));
    return await work(directory, abortController.signal);
  } finally {
    remove();
  }
}

/**
 * Tests the mutants one at a time, and yields a verdict for each.
 *
 * @param directory a copy of the sources; each mutated file is restored afterwards
 * @param abortSignal kills the running test and makes this generator throw
 * @param timeoutMs timeout for one test file with a mutant applied
 */
export async function* testMutants(
  directory: string,
  mutants: readonly MutantWithTest[],
  abortSignal?: AbortSignal,
  timeoutMs = TEST_TIMEOUT_MS,
): AsyncGenerator<readonly [MutantWithTest, MutantVerdict]> {
  const files = new Set(mutants.map(({ test }) => test.file));
  const baseline = await runTests(directory, mutants, TEST_TIMEOUT_MS * files.size, abortSignal);
  for (const mutant of mutants) {
    if (typeof baseline === "string") {
      yield [mutant, baseline];
      continue;
    }
    const before = baseline.filter((result) => isNamedTestOf(result, mutant));
    if (before.length === 0) yield [mutant, "NO TEST"];
    else if (before.some(({ status }) => status !== "passed")) yield [mutant, "RED WITHOUT IT"];
    else yield [mutant, await testMutant(directory, mutant, timeoutMs, abortSignal)];
  }
}

async function testMutant(
  directory: string,
  mutant: MutantWithTest,
  timeoutMs: number,
  abortSignal?: AbortSignal,
): Promise<MutantVerdict> {
  const path = join(directory, mutant.file);
  const text = await readFile(path, "utf8");
  try {
    await writeFile(path, mutate(text, mutant));
    const results = await runTests(directory, [mutant], timeoutMs, abortSignal);
    if (typeof results === "string") return results;
    return results.some((result) => isNamedTestOf(result, mutant) && result.status === "failed")
      ? "killed"
      : "SURVIVED";
  } finally {
    await writeFile(path, text);
  }
}

export function isNamedTestOf(result: TestCaseResult, { test: { file, title } }: MutantWithTest): boolean {
  return result.file === file && new RegExp(titlePattern(title)).test(result.fullName);
}

/** Converts a test title to a regular expression in which `test.each` and template placeholders match any text. */
export function titlePattern(title: string): string {
  const parts = title.split(/%[sdijf]|\$\{[^}]*\}|\$[a-z_]+/);
  return `(^| )${parts.map((part) => part.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join(".*")}$`;
}

/**
 * Returns the results of the tests that ran, or the reason why the run did not finish. A file that fails to load has no
 * results.
 */
export async function runTests(
  directory: string,
  mutants: readonly MutantWithTest[],
  timeoutMs: number,
  abortSignal?: AbortSignal,
): Promise<readonly TestCaseResult[] | "TIMED OUT" | "DIED"> {
  const files = new Set(mutants.map(({ test }) => test.file));
  const pattern = [...new Set(mutants.map(({ test }) => titlePattern(test.title)))].join("|");
  const run = await runVitest(directory, [...files, "-t", pattern], timeoutMs, abortSignal);
  return typeof run === "string" ? run : run.tests;
}

/** Runs Vitest with one worker in a copy of the sources. Several runs may share a copy. */
export async function runVitest(
  directory: string,
  selection: readonly string[],
  timeoutMs: number,
  abortSignal?: AbortSignal,
  { env = {}, workers = 1 }: { readonly env?: NodeJS.ProcessEnv; readonly workers?: number } = {},
): Promise<
  | { readonly tests: readonly TestCaseResult[]; readonly passedFiles: readonly string[] }
  | "TIMED OUT"
  | "DIED"
> {
  const out = join(directory, `${randomUUID()}.json`);
  const args = ["run", ...selection, `--maxWorkers=${workers}`, "--reporter=json", `--outputFile=${out}`];
  const vitest = join(directory, "node_modules/vitest/vitest.mjs");
  // Start a new process group, so that we can also kill subprocesses that a mutant has left hanging.
  const child = spawn(process.execPath, [vitest, ...args], {
    cwd: directory,
    env: { ...process.env, ...env },
    stdio: "ignore",
    detached: true,
  });
  let timedOut = false;
  const timer = setTimeout(() => {
    timedOut = true;
    killGroup(child);
  }, timeoutMs);
  const kill = (): void => killGroup(child);
  abortSignal?.addEventListener("abort", kill);
  await new Promise((resolve) => child.once("close", resolve));
  abortSignal?.removeEventListener("abort", kill);
  clearTimeout(timer);
  killGroup(child);
  abortSignal?.throwIfAborted();
  if (timedOut) return "TIMED OUT";
  if (child.signalCode !== null) return "DIED";
  const text = await readFile(out, "utf8").catch(() => null);
  const files = text === null ? [] : (JSON.parse(text) as VitestReport).testResults;
  const tests = files.flatMap(({ name, assertionResults }) =>
    assertionResults
      .filter(({ status }) => status === "passed" || status === "failed")
      .map(({ fullName, status }) => ({ file: relative(directory, name), fullName, status })),
  );
  // If a worker dies, Vitest reports its file as passed and the remaining tests as pending.
  const passed = files.filter(
    ({ status, assertionResults }) =>
      status === "passed" && assertionResults.every((test) => test.status !== "pending"),
  );
  return { tests, passedFiles: passed.map(({ name }) => relative(directory, name)) };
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
