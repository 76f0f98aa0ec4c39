/**
 * Detects frozen file systems while the server is not writing. Linux has no call that reports a freeze, but `rmdir`
 * blocks until the thaw before it even looks up the name. We therefore run `rmdir` on a directory that does not exist,
 * which changes nothing and does not wake a sleeping disk.
 *
 * The probe must run in a child process. No signal interrupts that wait, so a call in this process would keep the
 * server from stopping.
 */
import { spawn } from "node:child_process";

/** The name that the `rmdir` probe tries to remove. It never exists, because real stages are named `.tmp.NAME.TAG`. */
const NONEXISTENT_DIRECTORY = ".tmp.none";
const PROBE_INTERVAL_MS = 30_000;
/**
 * A disk counts as frozen once a probe has blocked for this long. Taking a file system snapshot causes a shorter
 * freeze.
 */
const FROZEN_MS = 60_000;

export type FreezeWatch = {
  /**
   * Returns true if a probe of this device has been blocked for `FROZEN_MS`. Starts the next probe in `folder` when it
   * is due.
   */
  isFrozen(device: string, directory: string): boolean;
};

/** Creates the detector. `probe` must call back when its system call returns, whether or not it succeeded. */
export function createFreezeWatch(mono: () => number, probe = probeWithRmdir): FreezeWatch {
  const probes = new Map<string, { readonly at: number; isWaiting: boolean }>();
  return {
    isFrozen(device, directory) {
      const last = probes.get(device) ?? { at: mono(), isWaiting: false };
      probes.set(device, last);
      if (last.isWaiting) return mono() - last.at >= FROZEN_MS;
      if (mono() - last.at < PROBE_INTERVAL_MS) return false;
      const next = { at: mono(), isWaiting: true };
      probes.set(device, next);
      probe(directory, () => (next.isWaiting = false));
      return false;
    },
  };
}

/**
 * Runs the `rmdir` probe. If `rmdir` is not installed, as in the container image, a freeze is noticed only at the next
 * write.
 */
export function probeWithRmdir(directory: string, done: () => void): void {
  try {
    const child = spawn("rmdir", ["--", `${directory}/${NONEXISTENT_DIRECTORY}`], {
      stdio: "ignore",
      env: { PATH: "/usr/bin:/bin" },
    });
    child.on("error", done).on("exit", done).unref();
  } catch {
    done(); // There is not enough memory to spawn a process.
  }
}
