/**
 * Checks whether a directory is writable, without writing to it. A test write would spin up a sleeping disk, and would
 * block process exit while the file system is frozen for a snapshot.
 */
import { access, constants, readFile } from "node:fs/promises";
import type { DiskSpace } from "../../kernel/boundary/event.ts";
import { errnoOf } from "../process/io/os-error.ts";
import { codeOfErrno } from "./linux/errno.ts";

export type WriteRefusal = NonNullable<DiskSpace["refusal"]>;

/** Returns the reason why a directory is not writable, or null if it is writable. */
export async function checkWritable(directory: string): Promise<WriteRefusal | null> {
  try {
    await access(`${directory}/.`, constants.W_OK | constants.X_OK);
    return null;
  } catch (error) {
    return writeRefusalFromError(error);
  }
}

export function writeRefusalFromError(error: unknown): WriteRefusal {
  const name = errnoOf(error);
  return { code: codeOfErrno(name), detail: name };
}

/**
 * Mount option that newer Linux versions show when ext4 rejects all writes after an error. The mount itself still
 * appears writable.
 */
const EMERGENCY_READ_ONLY = "emergency_ro";

/** Returns the devices, as `major:minor`, whose file system has gone read-only after an error. */
export async function emergencyReadOnlyDevices(): Promise<ReadonlySet<string>> {
  const mounts = await readFile("/proc/self/mountinfo", "latin1").catch(() => "");
  return parseEmergencyReadOnlyDevices(mounts);
}

/** @param mounts  lines in the format of proc_pid_mountinfo(5), whose last field holds the file system's options */
export function parseEmergencyReadOnlyDevices(mounts: string): ReadonlySet<string> {
  const rows = mounts.split("\n").map((line) => line.split(" "));
  const readOnlyRows = rows.filter((each) => each.at(-1)?.split(",").includes(EMERGENCY_READ_ONLY));
  return new Set(readOnlyRows.map((each) => each[2] ?? ""));
}

export function emergencyReadOnlyRefusal(): WriteRefusal {
  return { code: "read_only", detail: EMERGENCY_READ_ONLY };
}

/** Formats a device number as `major:minor`, using the same bit layout as glibc. */
export function deviceName(dev: bigint): string {
  const major = ((dev >> 8n) & 0xfffn) | ((dev >> 32n) & ~0xfffn);
  const minor = (dev & 0xffn) | ((dev >> 12n) & 0xffffff00n);
  return `${major}:${minor}`;
}
