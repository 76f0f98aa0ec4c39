/**
 * On-disk cache of V8's compiled code, with one file for each executable, V8 version and set of V8 flags.
 *
 * V8 executes whatever such a file contains, so we only read from a directory that no other user can write: either next
 * to the executable and owned by its owner, or in the current user's cache directory. V8 validates only the first bytes
 * of the file and crashes on corrupted code, so each file ends with a checksum.
 */
import * as fs from "node:fs";
import { basename, dirname, join } from "node:path";
import { cachedDataVersionTag } from "node:v8";
import * as zlib from "node:zlib";
import { closeQuietly, removeQuietly } from "./os-error.ts";

const OFF = "CIRUELA_NO_CODE_CACHE";
const SUM_BYTES = 4;
const OTHERS_WRITE = 0o022;
/** Each file is 1 to 2 MiB. For each version and set of flags, a server needs three files and a client one. */
const FILES_MAX = 16;

/** A candidate cache directory with its required owner. The directory is only created if `ancestor` already exists. */
type Place = {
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

type Environment = Readonly<Record<string, string | undefined>>;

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
  if (user === undefined || crc32 === null || environment[OFF] !== undefined) return null;
  const key = crc32(text);
  const name = [basename(program, ".js"), hex(key), hex(cachedDataVersionTag())].join("-");
  const places = placesOf(program, user, environment);

  return {
    read() {
      for (const place of places) {
        const bytes = readOwned(place, name);
        if (bytes === null || bytes.length <= SUM_BYTES) continue;
        const code = bytes.subarray(0, -SUM_BYTES);
        if (crc32(code, key) === bytes.readUInt32LE(code.length)) return code;
      }
      return null;
    },
    writer() {
      const place = places.find((each) => each.owner === user && isMade(each));
      if (place === undefined) return null;
      return (code) => {
        const sum = Buffer.alloc(SUM_BYTES);
        sum.writeUInt32LE(crc32(code, key));
        writeWhole(place.directory, name, [code, sum]);
      };
    },
  };
}

function hex(number: number): string {
  return number.toString(16).padStart(8, "0");
}

function placesOf(program: string, user: number, environment: Environment): readonly Place[] {
  const dist = dirname(dirname(program));
  const beside = { directory: join(dist, "cache"), owner: ownerOf(dist), ancestor: dist, mode: 0o755 };
  const { CACHE_DIRECTORY: service, XDG_CACHE_HOME: caches, HOME: home } = environment;
  const own = (above: string, ...names: readonly string[]): Place => ({
    directory: join(above, ...names, "code"),
    owner: user,
    ancestor: above,
    mode: 0o700,
  });
  if (service) return [beside, own(service)]; // systemd sets CACHE_DIRECTORY.
  // The XDG specification says to ignore relative paths.
  if (caches?.startsWith("/")) return [beside, own(caches, "ciruela")];
  return home ? [beside, own(home, ".cache", "ciruela")] : [beside];
}

/** Returns -1, which matches no user, if the directory cannot be examined. */
function ownerOf(directory: string): number {
  try {
    return fs.statSync(directory).uid;
  } catch {
    return -1;
  }
}

function isOwned(found: fs.Stats, owner: number): boolean {
  return found.uid === owner && (found.mode & OTHERS_WRITE) === 0;
}

function readOwned({ directory: folder, owner }: Place, name: string): Buffer | null {
  let fd: number | null = null;
  try {
    if (!isOwned(fs.statSync(folder), owner)) return null;
    fd = fs.openSync(join(folder, name), "r");
    return isOwned(fs.fstatSync(fd), owner) ? fs.readFileSync(fd) : null;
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
function isMade({ directory: folder, owner, ancestor: above, mode }: Place): boolean {
  try {
    if (fs.statSync(above).uid !== owner) return false;
    fs.mkdirSync(folder, { recursive: true, mode });
    fs.accessSync(folder, fs.constants.W_OK);
    return isOwned(fs.statSync(folder), owner);
  } catch {
    return false;
  }
}

function writeWhole(folder: string, name: string, parts: readonly Buffer[]): void {
  const young = join(folder, `${name}.${process.pid}`);
  try {
    fs.writeFileSync(young, Buffer.concat(parts), { mode: 0o644 });
    fs.renameSync(young, join(folder, name));
    const times = fs
      .readdirSync(folder)
      .map((each) => [each, fs.statSync(join(folder, each)).mtimeMs] as const);
    const old = times.toSorted(([, a], [, b]) => b - a).slice(FILES_MAX);
    for (const [each] of old) fs.rmSync(join(folder, each), { force: true });
  } catch {
    removeQuietly(young); // The next start will try again.
  }
}
