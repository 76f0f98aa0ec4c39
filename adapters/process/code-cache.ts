/**
 * On-disk cache of V8's compiled code, with one file for each executable, V8 version and set of V8 flags.
 *
 * V8 executes whatever such a file contains, so we only read from a directory that no other user can write: either next
 * to the executable and owned by its owner, or in the current user's cache directory. V8 validates only the first bytes
 * of the file and crashes on corrupted code, so each file ends with a checksum.
 */
import * as fs from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { cachedDataVersionTag } from "node:v8";
import * as zlib from "node:zlib";
import { closeQuietly, ignoreOsError, tryOr } from "./io/os-error.ts";
import type { Environment } from "./platform.ts";
import { cacheDirectoryOf } from "./user-directories.ts";

const DISABLE_VARIABLE = "CIRUELA_NO_CODE_CACHE";
const CHECKSUM_BYTES = 4;
const OTHERS_WRITE = 0o022;
/**
 * Maximum number of code cache files, each up to about 9 MiB. For each V8 version and set of flags, a server needs three files
 * and a client one.
 */
const FILES_MAX = 16;

/** A candidate cache directory with its required owner. The directory is only created if `ancestor` already exists. */
type CacheLocation = {
  readonly directory: string;
  readonly owner: number;
  readonly ancestor: string;
  readonly mode: number;
};

export type CodeCache = {
  /** Returns the cached code, or null if there is no trusted file with a valid checksum. */
  read(): Buffer | null;
  /**
   * Returns a function that stores code, or null if no cache directory is writable. Write errors such as a full disk
   * are ignored.
   */
  writer(): ((code: Buffer) => void) | null;
};

/**
 * @param program  path of a file in `dist/code/`
 * @param text     the content of that file
 * @returns null if the cache is disabled
 */
export function codeCacheOf(
  program: string,
  text: Buffer,
  environment: Environment = process.env,
): CodeCache | null {
  const user = process.geteuid?.();
  const crc32 = "crc32" in zlib ? zlib.crc32 : null; // Node 22.0 and 22.1 have no `zlib.crc32`.
  if (user === undefined || crc32 === null || environment[DISABLE_VARIABLE] !== undefined) return null;
  const key = crc32(text);
  const name = [basename(program, ".js"), hex(key), hex(cachedDataVersionTag())].join("-");
  const locations = cacheLocationsOf(program, user, environment);

  return {
    read() {
      for (const location of locations) {
        const bytes = readTrustedFile(location, name);
        if (bytes === null || bytes.length <= CHECKSUM_BYTES) continue;
        const code = bytes.subarray(0, -CHECKSUM_BYTES);
        if (crc32(code, key) === bytes.readUInt32LE(code.length)) return code;
      }
      return null;
    },
    writer() {
      const location = locations.find((each) => each.owner === user && ensureDirectory(each));
      if (location === undefined) return null;
      return (code) => {
        const checksum = Buffer.alloc(CHECKSUM_BYTES);
        checksum.writeUInt32LE(crc32(code, key));
        writeAndPrune(location.directory, name, [code, checksum]);
      };
    },
  };
}

function hex(number: number): string {
  return number.toString(16).padStart(8, "0");
}

function cacheLocationsOf(program: string, user: number, environment: Environment): readonly CacheLocation[] {
  const dist = dirname(dirname(program));
  const nextToProgram = { directory: join(dist, "cache"), owner: ownerOf(dist), ancestor: dist, mode: 0o755 };
  const { CACHE_DIRECTORY: service, XDG_CACHE_HOME: caches, HOME: home } = environment;
  const userLocation = (ancestor: string, ...names: readonly string[]): CacheLocation => ({
    directory: join(ancestor, ...names, "code"),
    owner: user,
    ancestor,
    mode: 0o700,
  });
  if (service) return [nextToProgram, userLocation(service)]; // systemd sets CACHE_DIRECTORY.
  // The XDG specification says to ignore relative paths.
  if (caches?.startsWith("/")) return [nextToProgram, userLocation(caches, "ciruela")];
  const directory = cacheDirectoryOf(environment);
  return home && directory !== null
    ? [nextToProgram, userLocation(home, relative(home, directory))]
    : [nextToProgram];
}

/** Returns the user ID of a directory's owner, or -1, which matches no user, if the directory cannot be examined. */
function ownerOf(directory: string): number {
  return tryOr(-1, () => fs.statSync(directory).uid);
}

function isTrusted(stats: fs.Stats, owner: number): boolean {
  return stats.uid === owner && (stats.mode & OTHERS_WRITE) === 0;
}

function readTrustedFile({ directory, owner }: CacheLocation, name: string): Buffer | null {
  let fd: number | null = null;
  try {
    if (!isTrusted(fs.statSync(directory), owner)) return null;
    fd = fs.openSync(join(directory, name), "r");
    return isTrusted(fs.fstatSync(fd), owner) ? fs.readFileSync(fd) : null;
  } catch {
    return null; // The file is missing, or this user cannot read it.
  } finally {
    if (fd !== null) closeQuietly(fd);
  }
}

/**
 * Creates the cache directory if needed and returns true if it is usable. Root creates nothing in another user's home
 * directory.
 */
function ensureDirectory({ directory, owner, ancestor, mode }: CacheLocation): boolean {
  try {
    if (fs.statSync(ancestor).uid !== owner) return false;
    fs.mkdirSync(directory, { recursive: true, mode });
    fs.accessSync(directory, fs.constants.W_OK);
    return isTrusted(fs.statSync(directory), owner);
  } catch {
    return false;
  }
}

function writeAndPrune(directory: string, name: string, parts: readonly Buffer[]): void {
  const temporary = join(directory, `${name}.${process.pid}`);
  try {
    fs.writeFileSync(temporary, Buffer.concat(parts), { mode: 0o644 });
    fs.renameSync(temporary, join(directory, name));
    const times = fs
      .readdirSync(directory)
      .map((each) => [each, fs.statSync(join(directory, each)).mtimeMs] as const);
    const old = times.toSorted(([, a], [, b]) => b - a).slice(FILES_MAX);
    for (const [each] of old) fs.rmSync(join(directory, each), { force: true });
  } catch {
    ignoreOsError(() => fs.rmSync(temporary, { force: true })); // The next start will try again.
  }
}
