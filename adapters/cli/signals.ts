/** Signals that end the client, and with which status. */
import { readFileSync } from "node:fs";
import { basename } from "node:path";
import { isatty } from "node:tty";
import { closeQuietly } from "../os-error.ts";
import { EXIT } from "./exit.ts";

const STATUS_OF = { SIGHUP: EXIT.hungUp, SIGINT: EXIT.interrupted, SIGTERM: EXIT.terminated } as const;
const STDIO = [0, 1, 2];

export function onSignal(end: (signal: string, status: number) => void): void {
  for (const [signal, status] of Object.entries(STATUS_OF)) {
    if (signal === "SIGHUP" && isUnderNohup()) process.on(signal, () => {});
    else process.once(signal, () => end(signal, status));
  }
  // An exit of Node sets back the terminals that it began with, and crashes when one has gone and is still open.
  const terminals = STDIO.filter(isatty);
  process.once("exit", () => {
    for (const fd of terminals) if (!isatty(fd)) closeQuietly(fd);
  });
}

/**
 * Whether SIGHUP was ignored when this process began. Node has set that back before any of this runs, so others tell it:
 * shells put the program that they start into `_`, and a script that nohup has started ignores the signal itself.
 */
function isUnderNohup(): boolean {
  if (basename(process.env["_"] ?? "") === "nohup") return true;
  try {
    // Hexadecimal, and SIGHUP is the lowest bit.
    return /^SigIgn:\s*[0-9a-f]*[13579bdf]$/m.test(readFileSync(`/proc/${process.ppid}/status`, "latin1"));
  } catch {
    return false; // of another user, or gone
  }
}
