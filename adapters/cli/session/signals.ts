/** Installs handlers for the signals that terminate the client, and maps each signal to an exit status. */
import { readFileSync } from "node:fs";
import { basename } from "node:path";
import { isatty } from "node:tty";
import { closeQuietly, tryOr } from "../../process/io/os-error.ts";
import { EXIT } from "./exit-status.ts";

const EXIT_STATUS_BY_SIGNAL = {
  SIGHUP: EXIT.hungUp,
  SIGINT: EXIT.interrupted,
  SIGTERM: EXIT.terminated,
} as const;
const STDIO = [0, 1, 2];

export function onTerminationSignal(handler: (signal: string, status: number) => void): void {
  for (const [signal, status] of Object.entries(EXIT_STATUS_BY_SIGNAL)) {
    if (signal === "SIGHUP" && isUnderNohup()) process.on(signal, () => {});
    else process.once(signal, () => handler(signal, status));
  }
  // On exit, Node restores the settings of each stdio terminal, and crashes if one has hung up but is still open.
  // Remember the terminals, so that we can close them before exiting.
  const terminals = STDIO.filter(isatty);
  process.once("exit", () => {
    for (const fd of terminals) if (!isatty(fd)) closeQuietly(fd);
  });
}

/**
 * Returns true if SIGHUP was ignored when this process started. Node resets the signal before any script runs, so we
 * use indirect evidence: shells set `$_` to the program that they start, and a parent script started by nohup ignores
 * SIGHUP itself.
 */
function isUnderNohup(): boolean {
  if (basename(process.env["_"] ?? "") === "nohup") return true;
  // The read fails if the parent has exited or belongs to another user.
  const status = tryOr("", () => readFileSync(`/proc/${process.ppid}/status`, "latin1"));
  // `SigIgn` is a hexadecimal bit mask in which SIGHUP is the lowest bit.
  return /^SigIgn:\s*[0-9a-f]*[13579bdf]$/m.test(status);
}
