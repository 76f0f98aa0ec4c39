/**
 * Runs the operator's hook commands, without a shell and as the server's user. Each command gets its own process group,
 * so that a timeout also kills its child processes. `systemctl` runs in the same way.
 *
 * By default, each hook runs in a new, empty directory. Interpreters load code from their working directory, so in the
 * deployed files a deploy key could gain the server's privileges.
 */
import { mkdirSync, mkdtempSync } from "node:fs";
import { rm } from "node:fs/promises";
import { delimiter, isAbsolute, join } from "node:path";
import { VERSION_DIRECTORY } from "../../kernel/boundary/config.ts";
import type { HookRun } from "../../kernel/boundary/effect.ts";
import type { HookOutcome } from "../../kernel/core/model/hook-report.ts";
import { nameOf, type OpId, suffixOf } from "../../kernel/core/model/ids.ts";
import { bytesOf } from "../../kernel/core/base/text.ts";
import { HOOK_OUTPUT_LENGTH_MAX } from "../../kernel/core/wire/limits.ts";
import { variablesOf } from "../../kernel/core/model/record.ts";
import type { HookRunner } from "../runtime/ports.ts";
import { type RunningProcess, sendSignal, startProgramWithRetry } from "../process/spawn.ts";
import { errnoOf } from "../process/io/os-error.ts";
import { parseSystemctlResult, systemctlArgumentsOf } from "./systemctl.ts";
import { treeOf } from "../../kernel/storage/io/trees.ts";

const KILL_GRACE_MS = 5_000;
const GROUP_POLL_MS = 100;
/** How long to wait for remaining output after a hook exits. A background process may keep its pipes open. */
const OUTPUT_DRAIN_MS = 200;

export type ClosableHookRunner = HookRunner & {
  /** Kills all running hooks at shutdown, without calling their callbacks. */
  close(): void;
};

/**
 * @param scratch the parent of the hooks' empty directories
 * @param killGraceMs the time between sending SIGTERM and SIGKILL to a hook
 */
export function createHookRunner(scratch: string, killGraceMs = KILL_GRACE_MS): ClosableHookRunner {
  const running = new Map<OpId, AbortController>();
  let isClosed = false;
  /** Deletes the directories of a server that was killed. It waits for the first hook, when we hold the database lock. */
  let cleaned: Promise<void> | undefined;

  async function runInEmptyDirectory(command: Command, stop: AbortSignal): Promise<HookOutcome> {
    await (cleaned ??= removeTree(scratch));
    let cwd: string;
    try {
      mkdirSync(scratch, { recursive: true });
      cwd = mkdtempSync(join(scratch, "run-"));
    } catch (error) {
      return {
        kind: "failed",
        how: `cannot create a working directory in ${scratch} (${errnoOf(error)})`,
        output: "",
      };
    }
    return runCommand(command, cwd, stop, killGraceMs).finally(() => void removeTree(cwd));
  }

  function start(op: OpId, command: Command, done: (end: HookOutcome) => void): void {
    if (isClosed) return;
    const stop = new AbortController();
    running.set(op, stop);
    const { timeoutMs, cwd } = command;
    const timer = setTimeout(() => stop.abort(`timed out after ${timeoutMs / 1_000} s`), timeoutMs);
    const outcome =
      cwd === undefined
        ? runInEmptyDirectory(command, stop.signal)
        : runCommand(command, cwd, stop.signal, killGraceMs);
    void outcome.then((end) => {
      clearTimeout(timer);
      running.delete(op);
      if (!isClosed) done(end);
    });
  }

  return {
    run(op, run, done) {
      start(op, hookCommandOf(run), done);
    },
    systemctl(op, request, done) {
      const command = {
        argv: systemctlArgumentsOf(request),
        cwd: "/",
        // A refusal is recognised by its message. With the socket, `systemctl` would notify systemd in the server's name.
        env: { ...process.env, LC_ALL: "C", NOTIFY_SOCKET: undefined },
        input: new Uint8Array(),
        timeoutMs: request.timeoutMs,
      };
      start(op, command, (end) =>
        done(parseSystemctlResult(request, end, Number(process.hrtime.bigint()) / 1e6)),
      );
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

type Command = {
  readonly argv: readonly string[];
  readonly cwd: string | undefined;
  readonly env: NodeJS.ProcessEnv;
  readonly input: Uint8Array;
  readonly timeoutMs: number;
};

/** A failure is ignored, because the next hook gets another directory. */
function removeTree(path: string): Promise<void> {
  return rm(path, { recursive: true, force: true }).catch(() => {});
}

function hookCommandOf(run: HookRun): Command {
  const { command, directory, timeoutMs } = run.hook;
  const imageDirectory = imageDirectoryOf(run);
  return {
    argv: command.map((word) => word.replaceAll(VERSION_DIRECTORY, imageDirectory)),
    cwd: directory === VERSION_DIRECTORY ? imageDirectory : directory,
    env: {
      ...process.env,
      ...(directory === VERSION_DIRECTORY ? absolutePathsFirst() : {}),
      ...environmentOf(run, imageDirectory),
    },
    input: run.changes,
    timeoutMs,
  };
}

/** Runs one command to completion. Aborting `stop` kills it early, and the abort reason is reported as the cause. */
async function runCommand(
  { argv, env, input }: Command,
  cwd: string,
  stop: AbortSignal,
  killGraceMs: number,
): Promise<HookOutcome> {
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
  { event, place: location, image, old, isRepair, annotations = {} }: HookRun,
  imageDirectory: string,
): NodeJS.ProcessEnv {
  return {
    CIRUELA_EVENT: event,
    CIRUELA_PATH: location.path,
    CIRUELA_DIR: imageDirectory,
    CIRUELA_IMAGE: image,
    CIRUELA_OLD_IMAGE: old ?? "",
    CIRUELA_REPAIR: isRepair ? "1" : "",
    ...variablesOf(annotations),
    PYTHONDONTWRITEBYTECODE: "1", // Stray `.pyc` files would make the tree differ from its index.
  };
}
