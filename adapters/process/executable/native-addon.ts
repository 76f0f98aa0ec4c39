/**
 * Loads a native addon from memory. The dynamic linker needs a file, so each process writes a private one, unlinks it
 * while it is still empty, and loads it through `/proc/self/fd`.
 *
 * The file is only ever used through its descriptor, so it does not matter who owns the directory or its ancestors, and
 * concurrent processes share nothing. Linux frees the file when the process exits.
 */
import { randomUUID } from "node:crypto";
import { fstatSync, openSync, statfsSync, unlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { getEnvironmentData, setEnvironmentData } from "node:worker_threads";
import { closeQuietly, errnoOf } from "../io/os-error.ts";

const PATH_KEY = "ciruela.addon";
const SYSTEM_DIRECTORIES = ["/dev/shm", "/tmp"];
/** Fallbacks for systems that mount the directories above with `noexec`. systemd sets CACHE_DIRECTORY. */
const DIRECTORY_VARIABLES = ["TMPDIR", "CACHE_DIRECTORY", "XDG_RUNTIME_DIR", "HOME"];
const OWNER_READ = 0o400;
const OTHERS_WRITE = 0o022;
const FUSE_SUPER_MAGIC = 0x65735546;

/** Returns the addon's exports. If no directory is usable, throws an error that completes a sentence about a program. */
export function loadAddon(bytes: Uint8Array): unknown {
  const inherited: unknown = getEnvironmentData(PATH_KEY);
  if (typeof inherited === "string") return openLibrary(inherited);
  const fallbacks = DIRECTORY_VARIABLES.flatMap((name) => process.env[name] || []);
  const failures: string[] = [];
  for (const directory of new Set([...SYSTEM_DIRECTORIES, ...fallbacks])) {
    try {
      return loadThrough(directory, bytes);
    } catch (error) {
      failures.push(`${directory}: ${describeFailure(error)}`);
    }
  }
  throw new Error(
    `cannot load its native module (${failures.join("; ")}): set TMPDIR to a writable directory that is not mounted noexec`,
  );
}

function loadThrough(directory: string, bytes: Uint8Array): unknown {
  const name = join(directory, `.ciruela-${randomUUID()}`);
  const fd = openSync(name, "wx", OWNER_READ);
  try {
    unlinkSync(name);
    const path = `/proc/self/fd/${fd}`;
    const { uid, mode } = fstatSync(fd);
    // Some file systems ignore owners and modes. FUSE can fake them, and under sudo the variables may be another user's.
    const isFuse = !SYSTEM_DIRECTORIES.includes(directory) && statfsSync(path).type === FUSE_SUPER_MAGIC;
    if (uid !== process.geteuid?.() || (mode & OTHERS_WRITE) !== 0 || isFuse)
      throw new Error("its file system may let other users change the file");
    writeFileSync(fd, bytes);
    const exports = openLibrary(path);
    // The descriptor stays open, because threads load the same library by this path.
    setEnvironmentData(PATH_KEY, path);
    return exports;
  } catch (error) {
    closeQuietly(fd);
    throw error;
  }
}

function openLibrary(path: string): unknown {
  const module = { exports: {} };
  process.dlopen(module, path);
  return module.exports;
}

function describeFailure(error: unknown): string {
  if (!(error instanceof Error) || "syscall" in error) return errnoOf(error);
  if (error.message.includes("failed to map segment")) return "mounted noexec";
  return error.message.includes("No such file") ? "/proc is not mounted" : error.message;
}
