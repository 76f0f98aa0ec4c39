/**
 * Runs the operator's hook commands, without a shell and as the server's user. Each command gets its own process group,
 * so that a timeout also kills its child processes. The services of `restart` and `reload` are the first steps of the
 * `after` hook, so the kernel sees one hook with one outcome.
 */
import { delimiter, isAbsolute, join } from "node:path";
import type { HookRun } from "../../kernel/boundary/effect.ts";
import type { HookOutcome } from "../../kernel/core/model/hook-report.ts";
import { nameOf, type OpId, suffixOf } from "../../kernel/core/model/ids.ts";
import { bytesOf } from "../../kernel/core/base/text.ts";
import { HOOK_OUTPUT_LENGTH_MAX } from "../../kernel/core/wire/limits.ts";
import { variablesOf } from "../../kernel/core/model/record.ts";
import type { HookRunner } from "../runtime/ports.ts";
import { type RunningProcess, sendSignal, startProgramWithRetry } from "../process/spawn.ts";
import { treeOf } from "../../kernel/storage/io/trees.ts";

const KILL_GRACE_MS = 5_000;
const GROUP_POLL_MS = 100;
/** How long to wait for remaining output after a hook exits. A background process may keep its pipes open. */
const OUTPUT_DRAIN_MS = 200;
/** In a hook's arguments, this is replaced with the image's directory. */
const PLACEHOLDER = "{}";

export type ClosableHookRunner = HookRunner & {
  /** Kills all running hooks at shutdown, without calling their callbacks. */
  close(): void;
};

/** Creates the hook runner. `killGraceMs` is the time between sending SIGTERM and SIGKILL to a hook. */
export function createHookRunner(killGraceMs = KILL_GRACE_MS): ClosableHookRunner {
  const running = new Map<OpId, AbortController>();
  let isClosed = false;

  return {
    run(op, run, done) {
      if (isClosed) return;
      const stop = new AbortController();
      running.set(op, stop);
      void runHook(run, stop, killGraceMs).then((end) => {
        running.delete(op);
        if (!isClosed) done(end);
      });
    },
    end(op) {
      running.get(op)?.abort("cancelled by the server");
    },
    close() {
      isClosed = true;
      for (const stop of running.values()) stop.abort();
      running.clear();
    },
  };
}

/** Runs one hook to completion. Aborting `stop` kills it early, and the abort reason is reported as the cause. */
async function runHook(run: HookRun, stop: AbortController, killGraceMs: number): Promise<HookOutcome> {
  const { timeoutMs } = run.hook;
  const timer = setTimeout(() => stop.abort(`timed out after ${timeoutMs / 1_000} s`), timeoutMs);
  let end: HookOutcome = { kind: "ok", how: "", output: "" };
  for (const step of stepsOf(run)) {
    end = await runStep(step, stop.signal, killGraceMs);
    if (end.kind === "ok") continue;
    end = { ...end, how: step.failurePrefix + end.how };
    break;
  }
  clearTimeout(timer);
  return end;
}

/** One process of a hook. */
type HookStep = {
  readonly argv: readonly string[];
  readonly cwd: string;
  readonly env: NodeJS.ProcessEnv;
  readonly input: Uint8Array;
  readonly failurePrefix: string;
};

function* stepsOf(run: HookRun): Generator<HookStep> {
  const { command, units = [], directory } = run.hook;
  for (const { verb, unit } of units)
    yield {
      argv: ["systemctl", "--no-ask-password", verb, unit],
      cwd: "/",
      env: process.env,
      input: new Uint8Array(),
      failurePrefix: `${verb} of ${unit}: `,
    };
  if (command.length === 0) return;
  const imageDirectory = imageDirectoryOf(run);
  yield {
    argv: command.map((word) => word.replaceAll(PLACEHOLDER, imageDirectory)),
    cwd: directory ?? imageDirectory,
    env: {
      ...process.env,
      ...(directory === undefined ? absolutePathsFirst() : {}),
      ...environmentOf(run, imageDirectory),
    },
    input: run.changes,
    failurePrefix: "",
  };
}

async function runStep(
  { argv, cwd, env, input }: HookStep,
  stop: AbortSignal,
  killGraceMs: number,
): Promise<HookOutcome> {
  if (stop.aborted) return { kind: "failed", how: String(stop.reason), output: "" };
  // `detached` starts a new process group.
  const started = await startProgramWithRetry(argv, { cwd, env, detached: true }, stop);
  return started.ok
    ? await awaitExit(started.value, input, stop, killGraceMs)
    : { kind: "failed", how: `${argv[0]} ${started.detail}`, output: "" };
}

function awaitExit(
  child: RunningProcess,
  changes: Uint8Array,
  stop: AbortSignal,
  killGraceMs: number,
): Promise<HookOutcome> {
  const { stdin, stdout, stderr } = child;
  let output = "";
  for (const stream of [stdout, stderr]) {
    stream?.setEncoding("utf8");
    stream?.on("data", (text: string) => {
      output = (output + text).slice(-HOOK_OUTPUT_LENGTH_MAX);
    });
    stream?.on("error", () => {});
  }
  stdin?.on("error", () => {}); // Ignores EPIPE: a hook need not read the list of changed files.
  stdin?.end(changes);
  const end = (): void => killProcessGroup(child.pid, killGraceMs);
  if (stop.aborted) end();
  stop.addEventListener("abort", end);
  return new Promise((done) => {
    child.once("exit", (code, signal) => {
      stop.removeEventListener("abort", end);
      const how = stop.aborted ? String(stop.reason) : describeExit(code, signal);
      const kind = how === "" ? "ok" : stop.aborted || code === null ? "failed" : "refused";
      const ended = (): void => {
        for (const stream of [stdin, stdout, stderr]) stream?.destroy();
        done({ kind, how, output });
      };
      child.once("close", ended);
      setTimeout(ended, OUTPUT_DRAIN_MS).unref();
    });
  });
}

/** Describes how a process ended. Returns an empty string for a successful exit. */
function describeExit(code: number | null, signal: string | null): string {
  if (code === 0) return "";
  return code === null ? `killed by ${signal ?? "a signal"}` : `exit code ${code}`;
}

/**
 * Sends SIGTERM, then SIGKILL, to a process group. Polls until the group is gone, so that we never signal a reused ID.
 */
function killProcessGroup(leaderPid: number, killGraceMs: number): void {
  sendSignal(-leaderPid, "SIGTERM");
  const forceAt = performance.now() + killGraceMs;
  const timer = setInterval(() => {
    const isOverdue = performance.now() >= forceAt;
    if (!sendSignal(-leaderPid, isOverdue ? "SIGKILL" : 0) || isOverdue) clearInterval(timer);
  }, GROUP_POLL_MS);
  timer.unref();
}

/** Moves empty and relative PATH entries to the end, so that uploaded files cannot shadow installed programs. */
function absolutePathsFirst(): NodeJS.ProcessEnv {
  const entries = process.env["PATH"]?.split(delimiter);
  if (entries === undefined) return {};
  return {
    PATH: [...entries.filter(isAbsolute), ...entries.filter((each) => !isAbsolute(each))].join(delimiter),
  };
}

/** Returns the directory that the hook works on: the stage if there is one, otherwise the committed image. */
function imageDirectoryOf({ place: { root, path }, stage, realPath }: HookRun): string {
  const name = realPath?.name ?? treeOf(nameOf(path), stage).entry;
  return join(realPath?.root ?? root, ...suffixOf(path).slice(0, -1), Buffer.from(bytesOf(name)).toString());
}

function environmentOf(
  { event, place: location, image, old, annotations = {} }: HookRun,
  imageDirectory: string,
): NodeJS.ProcessEnv {
  return {
    CIRUELA_EVENT: event,
    CIRUELA_PATH: location.path,
    CIRUELA_DIR: imageDirectory,
    CIRUELA_IMAGE: image,
    CIRUELA_OLD_IMAGE: old ?? "",
    ...variablesOf(annotations),
    PYTHONDONTWRITEBYTECODE: "1", // Stray `.pyc` files would make the tree differ from its index.
  };
}
