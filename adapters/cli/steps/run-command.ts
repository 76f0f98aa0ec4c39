/** Runs a user-specified program as a child process, without a shell. */
import { closeSync, openSync, readFileSync } from "node:fs";
import { sendSignal, startPatiently } from "../../program.ts";

export type Ran =
  | { readonly kind: "ended"; readonly status: number | null; readonly signal: string | null }
  /** The program could not be started. `how` gives the reason, as a phrase that follows the program's name. */
  | { readonly kind: "not_started"; readonly how: string };

export type RunOptions = {
  /** Environment variables to set in addition to those of this process. */
  readonly environment: Readonly<Record<string, string>>;
  /** The file descriptor that receives the program's stdout. */
  readonly stdout: number;
  /** When aborted, sends SIGTERM to the program and its descendants. */
  readonly stop: AbortSignal;
};

/** Environment variables that describe a version. They are never inherited, so an unknown value stays unset. */
const OWN = ["CIRUELA_DIR", "CIRUELA_PATH", "CIRUELA_IMAGE", "CIRUELA_OLD_IMAGE"];

export async function runCommand(
  words: readonly string[],
  { environment, stdout, stop }: RunOptions,
): Promise<Ran> {
  // Drop inherited version variables, which are set if a hook started this process.
  const given = Object.entries(process.env).filter(([name]) => !OWN.includes(name));
  const env = { ...Object.fromEntries(given), ...environment };
  // Use a separate process group only without a terminal, because only the foreground group receives Ctrl-C and may
  // read from it.
  const isApart = !hasTerminal();
  const started = await startPatiently(
    words,
    { env, stdio: ["ignore", stdout, "inherit"], detached: isApart },
    stop,
  );
  if (!started.ok) return { kind: "not_started", how: started.detail };
  const child = started.value;
  const end = (): void => {
    for (const pid of isApart ? [-child.pid] : familyOf(child.pid)) sendSignal(pid, "SIGTERM");
  };
  if (stop.aborted) end();
  stop.addEventListener("abort", end);
  return new Promise((done) => {
    child.once("exit", (status, signal) => {
      stop.removeEventListener("abort", end);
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
function familyOf(pid: number): readonly number[] {
  try {
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, "latin1").match(/\d+/g) ?? [];
    return [pid, ...children.map(Number).flatMap(familyOf)];
  } catch {
    return [pid]; // The process has just exited.
  }
}
