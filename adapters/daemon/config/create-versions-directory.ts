/**
 * Creates a missing versions directory with the mode and group of its base directory, at the start and at a reload.
 *
 * Loading the configuration only predicts the outcome, because `--check-config` must change nothing. A directory in which
 * the database has trees is never created: an empty one would turn a forgotten move or mount into lost versions.
 */
import {
  accessSync,
  chmodSync,
  chownSync,
  closeSync,
  constants,
  fsyncSync,
  lstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmdirSync,
  type Stats,
  statSync,
} from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import type { DirectoryConfig } from "../../../kernel/boundary/config.ts";
import { LAYOUTS, SIGNATURES } from "../../../kernel/storage/io/on-disk-names.ts";
import { decodeLayout } from "../../../kernel/storage/recovery/convert-layout.ts";
import { errnoOf, tryOr } from "../../process/io/os-error.ts";
import { resolveRealPath } from "./warnings/directory-overlap.ts";

export type VersionsFault = readonly [what: string, remedy: string];

export const CREATE_BY_HAND = "create it as a directory, with the owner and mode of the base directory";
const PERMISSION_BITS = 0o7777;
const SETGID = 0o2000;
const PARENT_MODE = 0o755;

/** Returns the directories that are missing from a real path, outermost first. */
export function missingDirectoriesOf(path: string): readonly string[] {
  const isMissing = tryOr(false, () => lstatSync(path, { throwIfNoEntry: false }) === undefined);
  return isMissing ? [...missingDirectoriesOf(dirname(path)), path] : [];
}

/** Returns why the server must not or cannot create `versions` below the existing directory `parent`. All paths are real. */
export function findCreationFault(
  db: string,
  key: string,
  paths: { readonly base: string; readonly versions: string; readonly parent: string },
): VersionsFault | null {
  try {
    if (hasTreesIn(db, key, paths.base, paths.versions))
      return [
        "does not exist, but the database has versions in it",
        "restore the directory, or create an empty one to fetch the live versions from the peers",
      ];
    accessSync(paths.parent, constants.W_OK | constants.X_OK);
    const [base, parent] = [statSync(paths.base), statSync(paths.parent)];
    const mayUseGroup =
      process.geteuid?.() === 0 ||
      process.getgroups?.().includes(base.gid) === true ||
      ((parent.mode & SETGID) !== 0 && parent.gid === base.gid);
    return mayUseGroup || !dependsOnGroup(base)
      ? null
      : ["does not exist, and the server's user is not in the group of the base directory", CREATE_BY_HAND];
  } catch (error) {
    return describeFailure(error);
  }
}

function describeFailure(error: unknown): VersionsFault {
  return [`does not exist, and cannot be created (${errnoOf(error)})`, CREATE_BY_HAND];
}

function hasTreesIn(db: string, key: string, base: string, versions: string): boolean {
  try {
    const layout = decodeLayout(readFileSync(join(db, LAYOUTS, key)));
    const isSame =
      layout === null ||
      layout.link === relative(base, versions) ||
      resolveRealPath(layout.root) === versions;
    return isSame && containsFile(join(db, SIGNATURES, key));
  } catch (error) {
    if (errnoOf(error) === "ENOENT") return false;
    throw error;
  }
}

function containsFile(directory: string): boolean {
  return readdirSync(directory, { withFileTypes: true }).some(
    (each) => !each.isDirectory() || containsFile(join(directory, each.name)),
  );
}

/** Returns false if the group has the same access as every other user. */
function dependsOnGroup({ mode }: Stats): boolean {
  return (mode & SETGID) !== 0 || ((mode >> 3) & 0o7) !== (mode & 0o7);
}

/** Does nothing while the base directory is missing, because its disk may be mounted later. */
export function createVersionsDirectory({ root, versions }: DirectoryConfig): VersionsFault | null {
  const base = tryOr(null, () => statSync(root));
  if (versions === undefined || base?.isDirectory() !== true) return null;
  const missing = missingDirectoriesOf(resolveRealPath(versions.root));
  try {
    for (const path of missing) createDirectory(path, path === missing.at(-1) ? base : null);
    return null;
  } catch (error) {
    return describeFailure(error);
  }
}

/** The directory gets its name last, so that a crash cannot leave it with the wrong permissions. */
function createDirectory(path: string, model: Stats | null): void {
  const temporary = join(dirname(path), `.${basename(path)}.new`);
  const discard = (): void => tryOr(undefined, () => rmdirSync(temporary));
  const mode = model === null ? PARENT_MODE : model.mode & PERMISSION_BITS;
  discard();
  mkdirSync(temporary, { mode });
  try {
    // The packaged systemd unit forbids chown and the setgid bit, so make only the calls that change something.
    if (model !== null && statSync(temporary).gid !== model.gid) copyGroup(temporary, model);
    if ((statSync(temporary).mode & PERMISSION_BITS) !== mode) chmodSync(temporary, mode);
    flush(temporary);
    renameSync(temporary, path);
  } catch (error) {
    discard();
    throw error;
  }
  flush(dirname(path));
}

function copyGroup(path: string, model: Stats): void {
  try {
    chownSync(path, -1, model.gid);
  } catch (error) {
    if (dependsOnGroup(model)) throw error;
  }
}

function flush(directory: string): void {
  const fd = openSync(directory, constants.O_RDONLY | constants.O_DIRECTORY);
  try {
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
}
