/**
 * Reads this process's mount table, in the format of proc_pid_mountinfo(5). Paths are byte strings, with one character
 * per byte.
 */
import { readFileSync, readlinkSync } from "node:fs";

export type Mount = { readonly parentId: number; readonly path: string };

export const MOUNT_TABLE = "/proc/self/mountinfo";

export function readMountTable(): readonly Mount[] {
  return parseMountTable(readFileSync(MOUNT_TABLE, "latin1"));
}

export function parseMountTable(text: string): readonly Mount[] {
  return text.split("\n").flatMap((line) => {
    const [, parentId, , , path] = line.split(" ", 5);
    return path === undefined ? [] : [{ parentId: Number(parentId), path: unescapeOctal(path) }];
  });
}

function unescapeOctal(field: string): string {
  return field.replace(/\\([0-7]{3})/g, (_, digits: string) =>
    String.fromCharCode(Number.parseInt(digits, 8)),
  );
}

/** Returns the ID of the mount that an open file is on, or null if /proc does not report it, as in some sandboxes. */
export function mountIdOf(fd: number): number | null {
  const id = /^mnt_id:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${fd}`, "latin1"))?.[1];
  return id === undefined ? null : Number(id);
}

/**
 * Returns the sorted mount points below an open directory, as relative paths with a leading slash. Nested and stacked
 * mounts are omitted, and so are mounts hidden by a later mount on an ancestor.
 */
export function mountPointsBelow(fd: number, table: readonly Mount[] = readMountTable()): readonly string[] {
  const directory = readlinkSync(`/proc/self/fd/${fd}`, "latin1").replace(/\/$/, "");
  const below = table.filter(({ path }) => path.startsWith(`${directory}/`) && path !== "/");
  if (below.length === 0) return [];
  const id = mountIdOf(fd);
  const visible = below.filter(({ parentId }) => id === null || parentId === id);
  return [...new Set(visible.map(({ path }) => path.slice(directory.length)))].toSorted((a, b) =>
    a < b ? -1 : 1,
  );
}
