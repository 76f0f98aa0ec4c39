/**
 * Whether folders can be written, asked without writing: a try would wake a disk that sleeps, and while a disk is frozen for a
 * snapshot it would keep the process from ending.
 */
import { access, constants, readFile } from "node:fs/promises";
import type { Space } from "../../kernel/event.ts";
import { errnoOf } from "../os-error.ts";
import { codeOfErrno } from "./errno.ts";

export type Refusal = NonNullable<Space["refusal"]>;

export async function refusalOf(folder: string): Promise<Refusal | null> {
  try {
    await access(`${folder}/.`, constants.W_OK | constants.X_OK);
    return null;
  } catch (error) {
    return refusalBy(error);
  }
}

export function refusalBy(error: unknown): Refusal {
  const name = errnoOf(error);
  return { code: codeOfErrno(name), detail: name };
}

/** After an error ext4 refuses every write. With newer kernels its mount still counts as writable, and has this option. */
const STOPPED = "emergency_ro";

/** Devices with such a file system, as `major:minor`. */
export async function stoppedDevices(): Promise<ReadonlySet<string>> {
  const mounts = await readFile("/proc/self/mountinfo", "latin1").catch(() => "");
  return stoppedIn(mounts);
}

/** @param mounts  lines as proc_pid_mountinfo(5) describes them; the options of the file system are the last word */
export function stoppedIn(mounts: string): ReadonlySet<string> {
  const words = mounts.split("\n").map((line) => line.split(" "));
  const stopped = words.filter((each) => each.at(-1)?.split(",").includes(STOPPED));
  return new Set(stopped.map((each) => each[2] ?? ""));
}

export function refusalOfStopped(): Refusal {
  return { code: "read_only", detail: STOPPED };
}

/** As the C library takes the number of a device apart. */
export function deviceName(dev: bigint): string {
  const major = ((dev >> 8n) & 0xfffn) | ((dev >> 32n) & ~0xfffn);
  const minor = (dev & 0xffn) | ((dev >> 12n) & 0xffffff00n);
  return `${major}:${minor}`;
}
