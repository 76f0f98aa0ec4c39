/** Detects that the host is shutting down, in which case an unmount was not requested by the user. */
import { execFile } from "node:child_process";

/** Commands that query the init system. The host is shutting down if a command's output matches its `pattern`. */
const SHUTDOWN_PROBES = [
  { program: "systemctl", args: ["is-system-running"], pattern: /^stopping$/m },
  { program: "runlevel", args: [], pattern: / [06]$/m }, // System V init.
] as const;
const PROBE_TIMEOUT_MS = 2_000;

export async function isHostShuttingDown(): Promise<boolean> {
  const results = await Promise.all(
    SHUTDOWN_PROBES.map(
      ({ program, args, pattern }) =>
        new Promise<boolean>((done) => {
          execFile(program, args, { timeout: PROBE_TIMEOUT_MS }, (_, output) => done(pattern.test(output)));
        }),
    ),
  );
  return results.includes(true);
}
