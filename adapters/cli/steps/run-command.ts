/** Runs a program that the user has named, without a shell. */
import { closeSync, openSync, readFileSync } from "node:fs";
import { sendSignal, startPatiently } from "../../program.ts";

export type Ran =
  | { readonly kind: "ended"; readonly status: number | null; readonly signal: string | null }
  /** `how` follows the name of the program in a sentence. */
  | { readonly kind: "not_started"; readonly how: string };

export type RunOptions = {
  /** Besides those of this process. */
  readonly environment: Readonly<Record<string, string>>;
  /** A descriptor of this process. */
  readonly stdout: number;
  /** Asks the program to end, and what it has started. */
  readonly stop: AbortSignal;
};

/** Those that tell of a version. What is not known of one is not set. */
const OWN = ["CIRUELA_DIR", "CIRUELA_PATH", "CIRUELA_IMAGE", "CIRUELA_OLD_IMAGE"];

export async function runCommand(
  words: readonly string[],
  { environment, stdout, stop }: RunOptions,
): Promise<Ran> {
  const given = Object.entries(process.env).filter(([name]) => !OWN.includes(name)); // as where a hook has started this one
  const env = { ...Object.fromEntries(given), ...environment };
  // At a terminal only the group of this process hears Ctrl-C and may read.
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

/** A process, and those that it has started. */
function familyOf(pid: number): readonly number[] {
  try {
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, "latin1").match(/\d+/g) ?? [];
    return [pid, ...children.map(Number).flatMap(familyOf)];
  } catch {
    return [pid]; // it has just ended
  }
}
