/** Validates `versions-directory` against the other directories, and derives the relative path that deployed links use. */
import { accessSync, closeSync, constants, fstatSync, openSync, statSync } from "node:fs";
import { dirname, relative } from "node:path";
import { type DirectoryConfig, type ServerSettings, settingsOf } from "../../../kernel/boundary/config.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { quoteForMessage } from "../../config/config-problem.ts";
import { mountIdOf } from "../../disk/linux/mount-table.ts";
import { errnoOf, tryOr } from "../../process/io/os-error.ts";
import {
  CREATE_BY_HAND,
  findCreationFault,
  missingDirectoriesOf,
  type VersionsFault,
} from "./create-versions-directory.ts";
import { overlapOf, resolveRealPath } from "./warnings/directory-overlap.ts";

/** A directory that no versions directory may overlap. */
export type ReservedDirectory = { readonly name: string; readonly realPath: string };

type Report = (key: string, what: string, remedy: string) => void;

const BESIDE = "use a directory of its own beside the base directory";

export function withVersionsDirectories(
  directories: readonly DirectoryConfig[],
  settings: ServerSettings,
  reserved: readonly ReservedDirectory[],
  db: string,
  report: Report,
): readonly DirectoryConfig[] {
  const bases = directories.map(({ key, root }) => ({
    name: `base directory of ${quoteForMessage(key)},`,
    realPath: resolveRealPath(root),
  }));
  const taken = [...reserved, ...bases];
  return directories.map((directory, at) => {
    const { key } = directory;
    const root = settingsOf(settings, key).versionsDirectory;
    if (root === undefined) return directory;
    const [base, realPath] = [resolveRealPath(directory.root), resolveRealPath(root)];
    const otherBases = bases.filter((_, nth) => nth !== at);
    const shared = describeOverlap(base, otherBases);
    const overlap = describeOverlap(realPath, taken);
    const fault =
      overlap !== null
        ? [overlap, BESIDE]
        : shared !== null
          ? [`belongs to a base directory that ${shared}`, "give each base directory its own directory"]
          : describeDiskFault(db, key, base, realPath);
    if (fault !== null)
      report(key, `versions-directory ${quoteForMessage(root)} ${fault[0]}`, fault[1] ?? "");
    taken.push({ name: `versions directory of ${quoteForMessage(key)},`, realPath });
    return { ...directory, versions: { root: root as RootName, link: relative(base, realPath) } };
  });
}

function describeOverlap(realPath: string, others: readonly ReservedDirectory[]): string | null {
  for (const other of others) {
    const overlap = overlapOf(realPath, other.realPath);
    if (overlap !== null) return `${overlap} the ${other.name} ${quoteForMessage(other.realPath)}`;
  }
  return null;
}

/** A base directory that is missing has a warning of its own, because its disk may be mounted later. */
function describeDiskFault(db: string, key: string, base: string, versions: string): VersionsFault | null {
  const [missing] = missingDirectoriesOf(versions);
  const existing = missing === undefined ? versions : dirname(missing);
  const [expected, found] = [mountOf(base), mountOf(existing)];
  if (!("mount" in expected)) return null;
  if (!("mount" in found))
    return [
      found.error === "ENOENT" ? "does not exist" : `cannot be opened (${found.error})`,
      CREATE_BY_HAND,
    ];
  if (found.mount === expected.mount && missing !== undefined)
    return findCreationFault(db, key, { base, versions, parent: existing });
  if (found.mount === expected.mount)
    return isWritable(base) && !isWritable(versions)
      ? ["is not writable by the server's user", "give it the owner and mode of the base directory"]
      : null;
  return [
    "is on another mount than the base directory, so versions cannot be switched",
    "put both below one mount point, and name their common parent in a container's volume or in ReadWritePaths=",
  ];
}

function isWritable(path: string): boolean {
  return tryOr(false, () => accessSync(path, constants.W_OK | constants.X_OK) === undefined);
}

/** Returns true if the versions directory lets in the group or other users, but its base directory does not. */
export function exposesPrivateFiles({ root, versions }: DirectoryConfig): boolean {
  return (
    versions !== undefined &&
    tryOr(false, () => (statSync(versions.root).mode & ~statSync(root).mode & 0o011) !== 0)
  );
}

function mountOf(path: string): { readonly mount: string } | { readonly error: string } {
  try {
    const fd = openSync(path, constants.O_RDONLY | constants.O_DIRECTORY);
    try {
      return { mount: `${fstatSync(fd).dev} ${mountIdOf(fd)}` };
    } finally {
      closeSync(fd);
    }
  } catch (error) {
    return { error: errnoOf(error) };
  }
}
