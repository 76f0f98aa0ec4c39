/**
 * Checks the output of `strace -f -y` for file accesses that leave a server's directories or that could follow a
 * symlink.
 *
 * Inside its own directories, a server must address each file as a single name relative to an open directory
 * descriptor. strace prints the real path of every descriptor (`30</real/path>`), so the result of an open reveals
 * whether it followed a symlink.
 */
import { basename, dirname } from "node:path";

const OPENING = new Set(["openat", "openat2", "open", "creat"]);
/** Calls that modify a name relative to a directory descriptor. For links and renames, both locations are checked. */
const AT_NAME = new Set(["mkdirat", "mknodat", "unlinkat", "symlinkat", "linkat", "renameat", "renameat2"]);
/** Calls that modify a file through its descriptor. */
const ON_FILE = new Set(["pwrite64", "ftruncate", "fchmod", "fchown", "fallocate", "fsetxattr", "write"]);
const BY_PATH = new Set(
  "mkdir rmdir unlink rename link symlink mknod truncate chmod lchown chown utime utimes setxattr chdir".split(
    " ",
  ),
);
/** Calls that only read metadata. */
const LOOKING = new Set(
  "statx newfstatat stat lstat access faccessat faccessat2 readlink readlinkat statfs".split(" "),
);
/** The system calls that strace must trace for this check. */
export const JUDGED = ["%file", ...ON_FILE, "utimensat"];

export type Realm = {
  /** Directories that the server may modify. It must access their contents only through directory descriptors. */
  readonly own: readonly string[];
  /** The database directory. Calls that do not follow symlinks may address its direct children by full path. */
  readonly database?: string;
  /** Paths that the server may read directly: its program, its configuration and system libraries. */
  readonly read: readonly string[];
};
export type Judgement = {
  readonly violations: readonly string[];
  /** Number of calls that opened or modified something in the server's own directories. */
  readonly checkedCalls: number;
};

export function judge(trace: string, realm: Realm): Judgement {
  const complaints: string[] = [];
  const held = new Map<string, string>();
  let judged = 0;
  for (const line of trace.split("\n")) {
    const found = /^\d+ +(\w+)\((.*)$/.exec(line);
    if (found === null) continue;
    const [, call = "", rest = ""] = found;
    const split = rest.lastIndexOf(") = ");
    const [given, answer] = split < 0 ? [rest, ""] : [rest.slice(0, split), rest.slice(split + 4)];
    const opened = OPENING.has(call) ? /^(\d+)<(.*)>$/.exec(answer) : null;
    if (opened !== null) held.set(opened[1] ?? "", opened[2] ?? "");
    const wrong = complaintOf(call, given, opened?.[2] ?? null, held, realm);
    if (wrong !== null) complaints.push(`${wrong}: ${line}`);
    if (!LOOKING.has(call) && realm.own.some((root) => line.includes(root))) judged += 1;
  }
  return { violations: complaints, checkedCalls: judged };
}

function complaintOf(
  call: string,
  given: string,
  opened: string | null,
  held: ReadonlyMap<string, string>,
  realm: Realm,
): string | null {
  if (isInDatabase(call, given, realm)) return null;
  if (OPENING.has(call)) return complaintOfOpen(call, given, opened, realm);
  if (AT_NAME.has(call)) {
    for (const { dir, name } of placesOf(given)) {
      // A `/proc/self/fd` path names an open file as the source of a hard link, so check that file's real path.
      const fd = /^\/proc\/self\/fd\/(\d+)$/.exec(name)?.[1];
      const target = fd === undefined ? dir : (held.get(fd) ?? "what nobody opened");
      if (!isWithin(target, realm.own)) return `changes ${target}`;
      // With AT_EMPTY_PATH, the descriptor itself is the source of the hard link.
      const isOpenFile = name === "" && given.endsWith("AT_EMPTY_PATH");
      if (fd === undefined && !isOpenFile && !isName(name))
        return `${name} is more than a name in a held directory`;
    }
    return null;
  }
  if (ON_FILE.has(call) || call === "utimensat") {
    const file = /^\d+<(.*?)>/.exec(given)?.[1] ?? given;
    if (!file.startsWith("/")) return null; // Ignore pipes, sockets and event descriptors.
    return isWithin(file, realm.own) ? null : `changes ${file}`;
  }
  if (BY_PATH.has(call)) return "changes by a path";
  if (LOOKING.has(call)) return complaintOfLook(call, given, realm);
  return null;
}

/**
 * Returns true if a call names only direct children of the database and follows no symlink. The database is itself
 * opened by path, so this is as safe as using its descriptor.
 */
function isInDatabase(call: string, given: string, { database }: Realm): boolean {
  const paths = [...given.matchAll(/"([^"]*)"/g)].map(([, path = ""]) => path);
  const isDirect = (path: string): boolean => dirname(path) === database && isName(basename(path));
  const followsNone = /^(?:rename|unlink|lstat)/.test(call) || /(?:O|AT_SYMLINK)_NOFOLLOW/.test(given);
  return followsNone && paths.length > 0 && paths.every(isDirect);
}

/**
 * Checks an open call. In the server's own directories, it must use O_NOFOLLOW and a single name relative to a
 * descriptor.
 */
function complaintOfOpen(call: string, given: string, opened: string | null, realm: Realm): string | null {
  const [place] = placesOf(given);
  const target = opened ?? (place === undefined ? given : join(place.dir, place.name));
  const writes = /O_(?:WRONLY|RDWR|CREAT|TRUNC)/.test(given);
  if (!isWithin(target, realm.own)) {
    if (place !== undefined && isWithin(place.dir, realm.own)) return `leads to ${target}`;
    if (writes && opened !== null) return `opens ${target} to write`;
    return opened === null || isWithin(target, realm.read) ? null : `reads ${target}`;
  }
  if (call !== "openat" || place === undefined) return "opens by a path";
  const again = /^(?:\/proc\/self\/fd\/\d+|\.)$/.test(place.name); // The call reopens a directory that is already open.
  if (again || realm.own.includes(place.name)) return writes ? `opens ${target} to write` : null;
  if (!isName(place.name)) return `opens ${place.name} by a path`;
  if (!given.includes("O_NOFOLLOW")) return "follows a link";
  return target === join(place.dir, place.name) ? null : `leads to ${target}`;
}

function complaintOfLook(call: string, given: string, realm: Realm): string | null {
  const path = /"([^"]*)"/.exec(given)?.[1] ?? "";
  const inside = realm.own.some((root) => path.startsWith(`${root}/`) && path !== `${root}/.`);
  return inside ? `${call} by a path` : null;
}

type Place = { readonly dir: string; readonly name: string };

function placesOf(given: string): readonly Place[] {
  // Match only descriptor and name pairs. This skips a new symlink's target, which the call does not resolve.
  return [...given.matchAll(/(?:\d+|AT_FDCWD)<([^>]*)>, "((?:[^"\\]|\\.)*)"/g)].map(
    ([, dir = "", name = ""]) => ({
      dir,
      name,
    }),
  );
}

function isName(name: string): boolean {
  return name !== "" && name !== "." && name !== ".." && !name.includes("/");
}

function isWithin(path: string, roots: readonly string[]): boolean {
  return roots.some((root) => path === root || path.startsWith(`${root}/`));
}

function join(dir: string, name: string): string {
  return name.startsWith("/") ? name : `${dir}/${name}`;
}
