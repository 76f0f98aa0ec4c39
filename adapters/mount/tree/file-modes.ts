/** Permission bits of mounted files and directories. An image itself stores only whether a file is executable. */
import {
  type EntryKind,
  KIND_DIRECTORY,
  KIND_EXECUTABLE,
  KIND_FILE,
  KIND_LINK,
} from "../../../kernel/core/index/packed.ts";

export const DIRECTORY_MODE = 0o755;
export const LINK_MODE = 0o777;
const [FILE_MODE, EXECUTABLE_MODE] = [0o644, 0o755];
const MODE_BY_KIND = {
  [KIND_DIRECTORY]: DIRECTORY_MODE,
  [KIND_FILE]: FILE_MODE,
  [KIND_EXECUTABLE]: EXECUTABLE_MODE,
  [KIND_LINK]: LINK_MODE,
} as const;

/** Returns the mode that an entry has on the servers, and in the mount until an application changes it. */
export function modeOfKind(kind: EntryKind): number {
  return MODE_BY_KIND[kind];
}

export function fileMode(executable: boolean): number {
  return executable ? EXECUTABLE_MODE : FILE_MODE;
}

export function isExecutable(mode: number): boolean {
  return (mode & 0o100) !== 0;
}
