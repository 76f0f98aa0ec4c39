/**
 * Carries out the plan of `ciruela-server init`. Every file is first written under a temporary name, and the files are
 * renamed only once all of them are on disk. A running server therefore never reads a partial file, and a full disk
 * changes nothing.
 *
 * Modes do not depend on the umask, because root writes these files and the server's user must read them.
 */
import {
  chmodSync,
  chownSync,
  existsSync,
  fsyncSync,
  linkSync,
  mkdirSync,
  renameSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { errnoOf } from "../../../process/io/os-error.ts";
import { type ConfigProblem, fileProblem } from "../../../config/config-problem.ts";
import type { FileOwner } from "./inputs.ts";
import type { PlannedFile } from "./plan.ts";
import { syncDirectory, withOpenFile } from "../../../process/io/open-file.ts";

/** A directory that the server writes to. */
export type DataDirectory = { readonly path: string; readonly mode: number };

export const PUBLIC_DIRECTORY_MODE = 0o755;
const PUBLIC_FILE_MODE = 0o644;

/** Writes the files and creates the missing directories. Returns the problem that prevented it, or null on success. */
export function writePlannedFiles(
  files: readonly PlannedFile[],
  directories: readonly DataDirectory[],
  owner: FileOwner | null,
): ConfigProblem | null {
  const created: string[] = [];
  const temporaryOf = (path: string): string => join(dirname(path), `.${basename(path)}.init-${process.pid}`);
  const temporaries: string[] = [];
  let current = "";
  try {
    for (const { path, content, isSecret } of files) {
      current = path;
      createDirectory(resolve(dirname(path)), PUBLIC_DIRECTORY_MODE, created);
      withOpenFile(temporaryOf(path), "wx", (fd) => {
        temporaries.push(temporaryOf(path));
        writeFileSync(fd, content);
        if (isSecret !== true) chmodSync(temporaryOf(path), PUBLIC_FILE_MODE);
        else if (owner !== null) chownSync(temporaryOf(path), owner.uid, owner.gid);
        fsyncSync(fd);
      });
    }
    for (const { path, mode } of directories) {
      current = path;
      if (createDirectory(resolve(path), mode, created) && owner !== null)
        chownSync(path, owner.uid, owner.gid);
    }
    for (const { path, isSecret } of files) {
      current = path;
      // Unlike a rename, a link fails if a concurrent run has created the key in the meantime.
      (isSecret === true ? linkSync : renameSync)(temporaryOf(path), path);
      syncDirectory(dirname(path));
    }
    created.length = 0;
    return null;
  } catch (error) {
    const code = errnoOf(error);
    return fileProblem(current, `cannot be written (${code})`, remedyFor(code));
  } finally {
    for (const path of temporaries) rmSync(path, { force: true });
    for (const path of created.toReversed()) removeIfEmpty(path);
  }
}

/** Creates a directory and its parents, and appends them to `created`. Returns false if the directory exists. */
function createDirectory(path: string, mode: number, created: string[]): boolean {
  if (existsSync(path)) return false;
  createDirectory(dirname(path), PUBLIC_DIRECTORY_MODE, created);
  mkdirSync(path);
  created.push(path);
  chmodSync(path, mode);
  syncDirectory(dirname(path));
  return true;
}

function removeIfEmpty(path: string): void {
  try {
    rmdirSync(path);
  } catch {
    // The directory holds a file that was already renamed. The next run completes the configuration.
  }
}

function remedyFor(code: string): string {
  if (code === "ENOSPC" || code === "EDQUOT") return "free up disk space, and run this command again";
  if (code === "EEXIST") return "another process has just created it, so run this command again";
  return "run this command as root, or choose a directory that you can write to";
}
