/**
 * Finds frozen file systems while the server writes nothing. Linux has no question for that, but it lets the removal of a folder
 * wait until the thaw, before it even looks for the name. So `rmdir` is started for a folder that does not exist: that changes nothing,
 * and wakes no disk that sleeps. No signal ends such a wait, so a call in this process would keep the server from stopping.
 */
import { spawn } from "node:child_process";

/** Stages have a tag behind their name. */
const NO_FOLDER = ".tmp.none";
const AGAIN_MS = 30_000;
/** A snapshot takes less. */
const FROZEN_MS = 60_000;

export type FreezeWatch = {
  /** Whether a try on this device has waited for long. Begins the next one in this folder when it is due. */
  isFrozen(device: string, folder: string): boolean;
};

/** @param tryWriting  calls back when the system has answered, whatever it has said */
export function createFreezeWatch(mono: () => number, tryWriting = removeNothing): FreezeWatch {
  const tries = new Map<string, { readonly at: number; isWaiting: boolean }>();
  return {
    isFrozen(device, folder) {
      const last = tries.get(device) ?? { at: mono(), isWaiting: false };
      tries.set(device, last);
      if (last.isWaiting) return mono() - last.at >= FROZEN_MS;
      if (mono() - last.at < AGAIN_MS) return false;
      const next = { at: mono(), isWaiting: true };
      tries.set(device, next);
      tryWriting(folder, () => (next.isWaiting = false));
      return false;
    },
  };
}

/** Without the program, as in the container image, a frozen disk is noticed at the next write. */
export function removeNothing(folder: string, answered: () => void): void {
  try {
    const child = spawn("rmdir", ["--", `${folder}/${NO_FOLDER}`], {
      stdio: "ignore",
      env: { PATH: "/usr/bin:/bin" },
    });
    child.on("error", answered).on("exit", answered).unref();
  } catch {
    answered(); // no memory for another process
  }
}
