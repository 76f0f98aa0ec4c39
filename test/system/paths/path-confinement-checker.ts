/**
 * Checks the output of `strace -f -y` for file accesses that leave a server's directories or that could follow a
 * symlink.
 *
 * Inside its own directories, a server must address each file as a single name relative to an open directory
 * descriptor. strace prints the real path of every descriptor (`30</real/path>`), so the result of an open reveals
 * whether it followed a symlink.
 */
import { basename, dirname } from "node:path";

const OPEN_CALLS = new Set(["openat", "openat2", "open", "creat"]);
/** Calls that modify a name relative to a directory descriptor. For links and renames, both locations are checked. */
const MUTATING_AT_CALLS = new Set([
  "mkdirat",
  "mknodat",
  "unlinkat",
  "symlinkat",
  "linkat",
  "renameat",
  "renameat2",
]);
/** Calls that modify a file through its descriptor. */
const DESCRIPTOR_WRITE_CALLS = new Set([
  "pwrite64",
  "ftruncate",
  "fchmod",
  "fchown",
  "fallocate",
  "fsetxattr",
  "write",
]);
const MUTATING_PATH_CALLS = new Set(
  "mkdir rmdir unlink rename link symlink mknod truncate chmod lchown chown utime utimes setxattr chdir".split(
    " ",
  ),
);
/** Calls that only read metadata. */
const METADATA_CALLS = new Set(
  "statx newfstatat stat lstat access faccessat faccessat2 readlink readlinkat statfs".split(" "),
);
/** The system calls that strace must trace for this check. */
export const CONFINEMENT_TRACED_CALLS = ["%file", ...DESCRIPTOR_WRITE_CALLS, "utimensat"];

export type ConfinementPolicy = {
  /** Directories that the server may modify. It must access their contents only through directory descriptors. */
  readonly own: readonly string[];
  /** The database directory. Calls that do not follow symlinks may address its direct children by full path. */
  readonly database?: string;
  /** Paths that the server may read directly: its program, its configuration and system libraries. */
  readonly read: readonly string[];
};
export type ConfinementResult = {
  readonly violations: readonly string[];
  /** Number of calls that opened or modified something in the server's own directories. */
  readonly checkedCalls: number;
};

export function checkConfinement(trace: string, policy: ConfinementPolicy): ConfinementResult {
  const violations: string[] = [];
  const openPaths = new Map<string, string>();
  let checkedCalls = 0;
  for (const line of trace.split("\n")) {
    const found = /^\d+ +(\w+)\((.*)$/.exec(line);
    if (found === null) continue;
    const [, call = "", rest = ""] = found;
    const split = rest.lastIndexOf(") = ");
    const [args, result] = split < 0 ? [rest, ""] : [rest.slice(0, split), rest.slice(split + 4)];
    const opened = OPEN_CALLS.has(call) ? /^(\d+)<(.*)>$/.exec(result) : null;
    if (opened !== null) openPaths.set(opened[1] ?? "", opened[2] ?? "");
    const violation = checkCall(call, args, opened?.[2] ?? null, openPaths, policy);
    if (violation !== null) violations.push(`${violation}: ${line}`);
    if (!METADATA_CALLS.has(call) && policy.own.some((root) => line.includes(root))) checkedCalls += 1;
  }
  return { violations, checkedCalls };
}

function checkCall(
  call: string,
  args: string,
  opened: string | null,
  openPaths: ReadonlyMap<string, string>,
  policy: ConfinementPolicy,
): string | null {
  if (isInDatabase(call, args, policy)) return null;
  if (OPEN_CALLS.has(call)) return checkOpen(call, args, opened, policy);
  if (MUTATING_AT_CALLS.has(call)) {
    for (const { dir, name } of parseRelativeNames(args)) {
      // A `/proc/self/fd` path names an open file as the source of a hard link, so check that file's real path.
      const fd = /^\/proc\/self\/fd\/(\d+)$/.exec(name)?.[1];
      const target = fd === undefined ? dir : (openPaths.get(fd) ?? "an unknown descriptor");
      if (!isWithin(target, policy.own)) return `changes ${target}`;
      // With AT_EMPTY_PATH, the descriptor itself is the source of the hard link.
      const isOpenFile = name === "" && args.endsWith("AT_EMPTY_PATH");
      if (fd === undefined && !isOpenFile && !isSingleComponent(name))
        return `${name} is more than a name in a held directory`;
    }
    return null;
  }
  if (DESCRIPTOR_WRITE_CALLS.has(call) || call === "utimensat") {
    const file = /^\d+<(.*?)>/.exec(args)?.[1] ?? args;
    if (!file.startsWith("/")) return null; // Ignore pipes, sockets and event descriptors.
    return isWithin(file, policy.own) ? null : `changes ${file}`;
  }
  if (MUTATING_PATH_CALLS.has(call)) return "changes by a path";
  if (METADATA_CALLS.has(call)) return checkMetadataCall(call, args, policy);
  return null;
}

/**
 * Returns true if a call names only direct children of the database and follows no symlink. The database is itself
 * opened by path, so this is as safe as using its descriptor.
 */
function isInDatabase(call: string, args: string, { database }: ConfinementPolicy): boolean {
  const paths = [...args.matchAll(/"([^"]*)"/g)].map(([, path = ""]) => path);
  const isDirect = (path: string): boolean => dirname(path) === database && isSingleComponent(basename(path));
  const followsNone = /^(?:rename|unlink|lstat)/.test(call) || /(?:O|AT_SYMLINK)_NOFOLLOW/.test(args);
  return followsNone && paths.length > 0 && paths.every(isDirect);
}

/**
 * Checks an open call. In the server's own directories, it must use O_NOFOLLOW and a single name relative to a
 * descriptor.
 */
function checkOpen(
  call: string,
  args: string,
  opened: string | null,
  policy: ConfinementPolicy,
): string | null {
  const [location] = parseRelativeNames(args);
  const target = opened ?? (location === undefined ? args : join(location.dir, location.name));
  const writes = /O_(?:WRONLY|RDWR|CREAT|TRUNC)/.test(args);
  if (!isWithin(target, policy.own)) {
    if (location !== undefined && isWithin(location.dir, policy.own)) return `leads to ${target}`;
    if (writes && opened !== null) return `opens ${target} to write`;
    return opened === null || isWithin(target, policy.read) ? null : `reads ${target}`;
  }
  if (call !== "openat" || location === undefined) return "opens by a path";
  const isReopen = /^(?:\/proc\/self\/fd\/\d+|\.)$/.test(location.name); // The call reopens a directory that is already open.
  if (isReopen || policy.own.includes(location.name)) return writes ? `opens ${target} to write` : null;
  if (!isSingleComponent(location.name)) return `opens ${location.name} by a path`;
  if (!args.includes("O_NOFOLLOW")) return "follows a link";
  return target === join(location.dir, location.name) ? null : `leads to ${target}`;
}

function checkMetadataCall(call: string, args: string, policy: ConfinementPolicy): string | null {
  const path = /"([^"]*)"/.exec(args)?.[1] ?? "";
  const inside = policy.own.some((root) => path.startsWith(`${root}/`) && path !== `${root}/.`);
  return inside ? `${call} by a path` : null;
}

type RelativeName = { readonly dir: string; readonly name: string };

function parseRelativeNames(args: string): readonly RelativeName[] {
  // Match only descriptor and name pairs. This skips a new symlink's target, which the call does not resolve.
  return [...args.matchAll(/(?:\d+|AT_FDCWD)<([^>]*)>, "((?:[^"\\]|\\.)*)"/g)].map(
    ([, dir = "", name = ""]) => ({
      dir,
      name,
    }),
  );
}

function isSingleComponent(name: string): boolean {
  return name !== "" && name !== "." && name !== ".." && !name.includes("/");
}

function isWithin(path: string, roots: readonly string[]): boolean {
  return roots.some((root) => path === root || path.startsWith(`${root}/`));
}

function join(dir: string, name: string): string {
  return name.startsWith("/") ? name : `${dir}/${name}`;
}
