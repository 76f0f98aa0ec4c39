/** Runs a user-specified program as a child process. */
import { closeSync, openSync, readFileSync } from "node:fs";
import { sendSignal, startProgramWithRetry } from "../../process/spawn.ts";
import { IS_WINDOWS } from "../../process/platform.ts";
import { tryOr } from "../../process/io/os-error.ts";

export type UserCommandResult =
  | { readonly kind: "ended"; readonly status: number | null; readonly signal: string | null }
  /** The program could not be started. `how` gives the reason, as a phrase that follows the program's name. */
  | { readonly kind: "not_started"; readonly how: string };

export type UserCommandOptions = {
  /** Environment variables to set in addition to those of this process. */
  readonly environment: Readonly<Record<string, string>>;
  /** Environment variables of this process that the program must not see. */
  readonly hidden?: readonly string[];
  /** If true, the only argument is a command line for the system's shell. */
  readonly shell?: boolean;
  /** The file descriptor that receives the program's stdout. */
  readonly stdout: number;
  /** When aborted, sends SIGTERM to the program and its descendants. */
  readonly stop: AbortSignal;
};

/**
 * Environment variables that describe a version to the child process. They are not inherited from this process, so a
 * variable whose value is unknown stays unset.
 */
const VERSION_VARIABLES = ["CIRUELA_DIR", "CIRUELA_PATH", "CIRUELA_IMAGE", "CIRUELA_OLD_IMAGE"];

export async function runUserCommand(
  args: readonly string[],
  { environment, hidden = [], shell = false, stdout, stop }: UserCommandOptions,
): Promise<UserCommandResult> {
  // Drop inherited version variables, which are set if a hook started this process.
  const inherited = Object.entries(process.env).filter(
    ([name]) => !VERSION_VARIABLES.includes(name) && !hidden.includes(name),
  );
  const env = { ...Object.fromEntries(inherited), ...environment };
  // Give the child its own process group only if there is no terminal. With a terminal, it must stay in the foreground
  // group to receive Ctrl-C and read input. Windows would open a new console window for it.
  const hasOwnGroup = !IS_WINDOWS && !hasTerminal();
  const started = await startProgramWithRetry(
    args,
    { env, stdio: ["ignore", stdout, "inherit"], detached: hasOwnGroup, shell },
    stop,
  );
  if (!started.ok) return { kind: "not_started", how: started.detail };
  const child = started.value;
  const terminate = (): void => {
    for (const pid of hasOwnGroup ? [-child.pid] : processTreeOf(child.pid)) sendSignal(pid, "SIGTERM");
  };
  if (stop.aborted) terminate();
  stop.addEventListener("abort", terminate);
  return new Promise((done) => {
    child.once("exit", (status, signal) => {
      stop.removeEventListener("abort", terminate);
      done({ kind: "ended", status, signal });
    });
  });
}

function hasTerminal(): boolean {
  try {
    closeSync(openSync("/dev/tty", "r"));
    return true;
  } catch {
    return false;
  }
}

/** Returns the IDs of a process and all of its descendants. */
function processTreeOf(pid: number): readonly number[] {
  // The read fails if the process has just exited, or this system has no /proc.
  const children = tryOr("", () => readFileSync(`/proc/${pid}/task/${pid}/children`, "latin1"));
  return [pid, ...(children.match(/\d+/g) ?? []).map(Number).flatMap(processTreeOf)];
}
