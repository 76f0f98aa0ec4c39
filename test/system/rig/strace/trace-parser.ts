/**
 * Parses strace output to find the system calls that a server makes on its disk.
 *
 * A call is identified by its name and its ordinal, because strace counts each system call separately in each thread
 * when it injects a fault.
 */

/**
 * System calls that modify the disk or make changes durable. `openat` is not listed, because it does so only with
 * O_CREAT.
 */
export const MUTATING_CALLS = [
  "pwrite64",
  "ftruncate",
  "fchmod",
  "utimensat",
  "fsync",
  "fdatasync",
  "syncfs",
  "mkdirat",
  "linkat",
  "symlinkat",
  "renameat", // libc issues this call for a `renameat2` without flags.
  "renameat2",
  "unlinkat",
] as const;
/** Path-based system calls, which the storage threads must never use. We trace them so that any use is detected. */
export const PATH_BASED_CALLS = [
  "open",
  "creat",
  "mkdir",
  "rmdir",
  "link",
  "symlink",
  "rename",
  "unlink",
  "truncate",
  "chmod",
] as const;

/** Calls that take a directory descriptor and a name relative to it. */
const RELATIVE_NAME_CALLS = new Set([
  "openat",
  "mkdirat",
  "linkat",
  "symlinkat",
  "renameat",
  "renameat2",
  "unlinkat",
]);

export type SyscallOccurrence = { readonly call: string; readonly nth: number };
export type TracedCall = SyscallOccurrence & {
  /** True for an `openat` that creates a file. */
  readonly creates: boolean;
  /** A readable description of the call and its paths, with placeholders for the parts that vary between runs. */
  readonly text: string;
};

/** Returns the calls in an `strace -y` trace that refer to a path under `root`, in order. */
export function parseTracedCalls(trace: string, root: string): readonly TracedCall[] {
  const counts = new Map<string, number>();
  const out: TracedCall[] = [];
  for (const line of trace.split("\n")) {
    const found = /^(?:(\d+) +)?(\w+)\((.*)/.exec(line);
    if (found === null) continue;
    const [, thread = "", call = "", rest = ""] = found;
    const nth = (counts.get(`${thread} ${call}`) ?? 0) + 1;
    counts.set(`${thread} ${call}`, nth);
    if (!rest.includes(root)) continue;
    out.push({
      call,
      nth,
      creates: rest.includes("O_CREAT"),
      text: `${call} ${formatPaths(call, rest, root)}`,
    });
  }
  return out;
}

/** Returns the call at which the server was killed or an error was injected, or null if there is none. */
export function findFaultedCall(trace: string, root: string): TracedCall | null {
  const lines = trace.split("\n");
  const at = lines.findLastIndex(
    (line) => line.includes("(INJECTED)") || / = \?( <unavailable>)?$/.test(line),
  );
  return at < 0 ? null : (parseTracedCalls(lines.slice(0, at + 1).join("\n"), root).at(-1) ?? null);
}

/** Returns the directories under `root` that `openat` calls used as their base. */
export function openedDirectoriesOf(trace: string, root: string): ReadonlySet<string> {
  const out = new Set<string>();
  for (const [, path = ""] of trace.matchAll(/\bopenat\(\d+<([^>]*)>/g)) {
    if (path === root || path.startsWith(`${root}/`)) out.add(path.slice(root.length + 1));
  }
  return out;
}

/** Formats a call's paths. Each is absolute, or a descriptor's path, joined with the following name if the call takes one. */
function formatPaths(call: string, args: string, root: string): string {
  const parts: string[] = [];
  // Drop the return value, which may be a descriptor with its own path.
  const argumentText = args.slice(0, args.lastIndexOf(" = "));
  for (const [, dir = "", name] of argumentText.matchAll(/<([^>]*)>(?:, "([^"]*)")?/g)) {
    if (!dir.startsWith(root)) continue;
    parts.push(
      normalizePath(name === undefined || !RELATIVE_NAME_CALLS.has(call) ? dir : `${dir}/${name}`, root),
    );
  }
  for (const [, path = ""] of argumentText.matchAll(/"([^"]*)"/g))
    if (path.startsWith(root)) parts.push(normalizePath(path, root));
  const flag = /RENAME_(\w+)/.exec(args)?.[1];
  return [...parts, ...(flag === undefined ? [] : [flag.toLowerCase()])].join(" ");
}

function normalizePath(path: string, root: string): string {
  const relativePath = path.slice(root.length + 1) || ".";
  return relativePath
    .replaceAll(/[0-9a-f]{64}/g, "ID")
    .replaceAll(/indexes\/[0-9a-f]{2}(?=\/|$)/g, "indexes/XX")
    .replaceAll(/\.[0-9a-f]{8}(?=[./]|$)/g, ".TAG");
}
