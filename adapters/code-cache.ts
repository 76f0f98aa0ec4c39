/**
 * Compiled code of the programs: a file for each program, version of V8, and set of its flags. V8 runs the code of
 * such a file, so it is used only from a folder that no other user can write: beside the program with the program's owner, or
 * this user's own. V8 looks at no more than its first bytes, and crashes at a damaged one: a checksum ends each.
 */
import * as fs from "node:fs";
import { basename, dirname, join } from "node:path";
import { cachedDataVersionTag } from "node:v8";
import * as zlib from "node:zlib";
import { closeQuietly, removeQuietly } from "./os-error.ts";

const OFF = "CIRUELA_NO_CODE_CACHE";
const SUM_BYTES = 4;
const OTHERS_WRITE = 0o022;
const FILES_MAX = 16; // of 1 to 2 MiB: a server has three and a client one, of each version and set of flags

/** A folder that may have such files, the owner that it must have, and the folder that has to exist before it is made. */
type Place = {
  readonly folder: string;
  readonly owner: number;
  readonly above: string;
  readonly mode: number;
};

export type CodeCache = {
  /** Null when there is none that counts. */
  read(): Buffer | null;
  /** Null when it could not be kept. A disk that is full after that is no error. */
  writer(): ((code: Buffer) => void) | null;
};

type Environment = Readonly<Record<string, string | undefined>>;

/**
 * @param program  a file in `dist/code/`
 * @param text     its content
 * @returns null when it is switched off
 */
export function codeCacheOf(
  program: string,
  text: Buffer,
  environment: Environment = process.env,
): CodeCache | null {
  const user = process.geteuid?.();
  const crc32 = "crc32" in zlib ? zlib.crc32 : null; // Node 22.0 and 22.1 have none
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
        writeWhole(place.folder, name, [code, sum]);
      };
    },
  };
}

function hex(number: number): string {
  return number.toString(16).padStart(8, "0");
}

function placesOf(program: string, user: number, environment: Environment): readonly Place[] {
  const dist = dirname(dirname(program));
  const beside = { folder: join(dist, "cache"), owner: ownerOf(dist), above: dist, mode: 0o755 };
  const { CACHE_DIRECTORY: service, XDG_CACHE_HOME: caches, HOME: home } = environment;
  const own = (above: string, ...names: readonly string[]): Place => ({
    folder: join(above, ...names, "code"),
    owner: user,
    above,
    mode: 0o700,
  });
  if (service) return [beside, own(service)]; // of systemd
  if (caches?.startsWith("/")) return [beside, own(caches, "ciruela")]; // XDG ignores a relative path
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

function readOwned({ folder, owner }: Place, name: string): Buffer | null {
  let fd: number | null = null;
  try {
    if (!isOwned(fs.statSync(folder), owner)) return null;
    fd = fs.openSync(join(folder, name), "r");
    return isOwned(fs.fstatSync(fd), owner) ? fs.readFileSync(fd) : null;
  } catch {
    return null; // it is not there, or not for this user
  } finally {
    if (fd !== null) closeQuietly(fd);
  }
}

/** Root with the home of another user makes nothing there. */
function isMade({ folder, owner, above, mode }: Place): boolean {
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
    removeQuietly(young); // the next start tries again
  }
}
