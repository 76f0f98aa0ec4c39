/**
 * Entry point of `npm run fuzz -- TARGET`. It feeds mutated inputs to a parser until the time is up or an input causes
 * a crash or a hang.
 */
import { createHash, randomInt } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { Worker } from "node:worker_threads";
import {
  parseCountOption,
  EXIT_USAGE,
  parseScriptOptions,
  throwUsageError,
} from "../../support/script-arguments.ts";
import { type FuzzFinding, checkInput } from "./engine.ts";
import { corpusDirectory, loadTarget, BROKEN_TARGET_NAMES, TARGET_NAMES } from "./target-registry.ts";
import {
  type FuzzProgress,
  type FuzzWorkerMessage,
  SHARED_HEAD_BYTES,
  type FuzzWorkerData,
} from "./worker-messages.ts";

const EXIT_FOUND = 1;
const DEFAULT_SECONDS = 60;
const SHARED_BYTES = 1024 * 1024;
const HANG_TIMEOUT_MS = 10_000; // Limit for one input. A legitimate input needs under 1% of this.
const WATCHDOG_INTERVAL_MS = 500;

const HELP = `Usage: npm run fuzz -- TARGET... [options]

Feeds mutated inputs to a parser until the time limit. An exception (including a violated invariant) or a hang stops the
run: the input is minimised and written to a file, and the exit status is 1.

  TARGET                ${TARGET_NAMES.join(", ")}, or all
  --seconds N           time limit per target (default: ${DEFAULT_SECONDS})
  --executions N        stop after N inputs per target
  --seed N              random seed (default: a new one for each run, which is printed)
  --replay FILE         run this one input and print the outcome
  --out DIR             directory for findings (default: fuzz-found)
  --grow                add inputs that reach new code to test/fuzz/parsers/corpus/TARGET
  --quiet               print only one final line per target
  --list                list the targets and their invariants
  --help                print this help

${BROKEN_TARGET_NAMES.join(", ")} are deliberately broken.
Exit status: 0 no findings, ${EXIT_FOUND} a finding, ${EXIT_USAGE} usage error.
`;

/** Bootstrap script for the worker thread, which does not inherit this thread's TypeScript loader. */
const BOOT = `import("tsx/esm/api").then(({ register }) => {
  register();
  return import(require("node:worker_threads").workerData.entry);
});`;
const entry = new URL("./worker.ts", import.meta.url).href;

type FuzzOptions = {
  readonly seconds: number;
  readonly executionsMax: number;
  readonly seed: number;
  readonly out: string;
  readonly grow: boolean;
  readonly quiet: boolean;
};

type FuzzCommand =
  | { readonly kind: "list" }
  | { readonly kind: "replay"; readonly name: string; readonly input: Uint8Array }
  | { readonly kind: "fuzz"; readonly names: readonly string[]; readonly options: FuzzOptions };

async function main(): Promise<number> {
  const command = parseScriptOptions("fuzz", HELP, parseOptions);
  if (command.kind === "list") return list();
  if (command.kind === "replay") return replay(command.name, command.input);
  for (const name of command.names) {
    const status = await fuzz(name, command.options);
    if (status !== 0) return status;
  }
  return 0;
}

function parseOptions(args: readonly string[]): FuzzCommand {
  const { values, positionals } = parseArgs({
    args: [...args],
    allowPositionals: true,
    options: {
      seconds: { type: "string" },
      executions: { type: "string" },
      seed: { type: "string" },
      replay: { type: "string" },
      out: { type: "string" },
      grow: { type: "boolean" },
      quiet: { type: "boolean" },
      list: { type: "boolean" },
    },
  });
  if (values.list === true) return { kind: "list" };
  const names = positionals.includes("all") ? TARGET_NAMES : positionals;
  const unknownName = names.find(
    (name) => !TARGET_NAMES.includes(name) && !BROKEN_TARGET_NAMES.includes(name),
  );
  if (unknownName !== undefined) throwUsageError(`no target ${JSON.stringify(unknownName)}; see --list`);
  const [name] = names;
  if (name === undefined) throwUsageError("name a target; see --list");
  if (values.replay !== undefined)
    return { kind: "replay", name, input: Uint8Array.from(readFileSync(values.replay)) };
  const options: FuzzOptions = {
    seconds:
      parseCountOption("--seconds", values.seconds) ??
      (values.executions === undefined ? DEFAULT_SECONDS : 1e9),
    executionsMax: parseCountOption("--executions", values.executions) ?? Number.MAX_SAFE_INTEGER,
    seed: parseCountOption("--seed", values.seed) ?? randomInt(1, 2 ** 31),
    out: values.out ?? "fuzz-found",
    grow: values.grow === true,
    quiet: values.quiet === true,
  };
  return { kind: "fuzz", names, options };
}

async function list(): Promise<number> {
  for (const name of [...TARGET_NAMES, ...BROKEN_TARGET_NAMES]) {
    const target = await loadTarget(name);
    print(`${name.padEnd(14)} ${target?.about}\n`);
  }
  return 0;
}

async function replay(name: string, input: Uint8Array): Promise<number> {
  const target = await loadTarget(name);
  const finding = target === null ? null : checkInput(target, input);
  print(
    finding === null ? `${name}: ${target?.run(input)}\n` : `${name}: ${finding.kind}: ${finding.detail}\n`,
  );
  return finding === null ? 0 : EXIT_FOUND;
}

async function fuzz(name: string, options: FuzzOptions): Promise<number> {
  print(`${name}: seed ${options.seed}\n`);
  const shared = new SharedArrayBuffer(SHARED_HEAD_BYTES + SHARED_BYTES);
  const { seed, seconds, executionsMax } = options;
  const workerData: FuzzWorkerData = { target: name, seed, seconds, executionsMax, shared };
  const worker = new Worker(BOOT, { eval: true, workerData: { ...workerData, entry } });
  const start = performance.now();
  const finding = await new Promise<FuzzFinding | null>((done, failed) => {
    const watchdog = startWatchdog(shared, (stuck) => done(stuck));
    worker.on("message", (message: FuzzWorkerMessage) => {
      if ("input" in message) return done(message);
      if (message.kind === "end" || !options.quiet)
        print(`${name}: ${formatProgress(message, performance.now() - start)}\n`);
      if (message.kind !== "end") return;
      if (options.grow) saveToCorpus(name, message.reached);
      done(null);
    });
    worker.on("error", failed);
    worker.on("exit", () => clearInterval(watchdog));
  });
  await worker.terminate();
  return finding === null ? 0 : reportFinding(name, finding, options, performance.now() - start);
}

/** Reports a hang when the worker has been running the same input for longer than `HANG_TIMEOUT_MS`. */
function startWatchdog(shared: SharedArrayBuffer, stuck: (finding: FuzzFinding) => void): NodeJS.Timeout {
  const head = new Int32Array(shared, 0, 2);
  let startedInputs = 0;
  let since = performance.now();
  return setInterval(() => {
    const now = Atomics.load(head, 0);
    if (now !== startedInputs || now === 0) {
      startedInputs = now;
      since = performance.now();
    } else if (performance.now() - since > HANG_TIMEOUT_MS) {
      const input = new Uint8Array(shared, SHARED_HEAD_BYTES, head[1]).slice();
      stuck({ kind: "hang", input, detail: `no response within ${HANG_TIMEOUT_MS} ms` });
    }
  }, WATCHDOG_INTERVAL_MS);
}

function formatProgress(progress: FuzzProgress, ms: number): string {
  const { executions, corpus, outcomes, covered, total, files, cpuSeconds } = progress;
  const number = (value: number) => Math.round(value).toLocaleString("en-US");
  const share = total === 0 ? 0 : (covered / total) * 100;
  return [
    `${(ms / 1_000).toFixed(0)} s`,
    `${number(executions)} executions`,
    `${number(executions / (ms / 1_000))}/s (${number(executions / Math.max(cpuSeconds, 0.001))}/s of a processor)`,
    `coverage ${share.toFixed(1)} % of ${number(total)} characters in ${files} files`,
    `corpus ${corpus}`,
    `outcomes ${outcomes}`,
  ].join(", ");
}

function reportFinding(name: string, finding: FuzzFinding, options: FuzzOptions, ms: number): number {
  const file = join(options.out, `${name}-${hashOf(finding.input)}.bin`);
  mkdirSync(options.out, { recursive: true });
  writeFileSync(file, finding.input);
  print(`${name}: ${finding.kind} after ${(ms / 1_000).toFixed(1)} s: ${finding.detail}\n`);
  print(`${name}: ${finding.input.length} bytes in ${file}\n`);
  print(`replay:  npm run fuzz -- ${name} --replay ${file}\n`);
  print(`after the fix, add it to the corpus: mv ${file} ${corpusDirectory(name)}/\n`);
  return EXIT_FOUND;
}

function saveToCorpus(name: string, reached: readonly Uint8Array[]): void {
  mkdirSync(corpusDirectory(name), { recursive: true });
  for (const input of reached) writeFileSync(join(corpusDirectory(name), `${hashOf(input)}.bin`), input);
  print(`${name}: ${reached.length} inputs added to ${corpusDirectory(name)}\n`);
}

function hashOf(input: Uint8Array): string {
  return createHash("sha256").update(input).digest("hex").slice(0, 12);
}

function print(text: string): void {
  process.stdout.write(text);
}

process.exitCode = await main();
