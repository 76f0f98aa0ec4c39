/**
 * Injects disk errors at the boundary to `node:fs` and koffi, in the same shape as Node's own errors. This module
 * patches those functions for the whole process, so it must be imported before any adapter.
 */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { constants } from "node:os";
import { getSystemErrorMap } from "node:util";
import koffi from "koffi";

/**
 * Returns the errno that a call should fail with, or null. `target` is the call's first argument: a path or a
 * descriptor.
 */
export type SyscallFault = (syscall: string, target: unknown) => number | null;

/** Every Linux errno, plus one that NFS leaks from the kernel (524) and one that does not exist (1000). */
export const ERRNOS: readonly number[] = [...Array.from({ length: 133 }, (_, at) => at + 1), 524, 1_000];
export const EUCLEAN = 117;

const NODE_CALLS = [
  "access",
  "appendFile",
  "chmod",
  "close",
  "copyFile",
  "fchmod",
  "fdatasync",
  "fstat",
  "fsync",
  "ftruncate",
  "lstat",
  "mkdir",
  "mkdtemp",
  "open",
  "read",
  "readFile",
  "readdir",
  "readlink",
  "realpath",
  "rename",
  "rm",
  "stat",
  "statfs",
  "symlink",
  "truncate",
  "unlink",
  "write",
  "writeFile",
  "writev",
];
const LIBC_CALLS =
  /\b(openat|mkdirat|linkat|symlinkat|readlinkat|unlinkat|renameat2|statx|syncfs|sync_file_range|futimens|flock)\(/;
const LIBUV_NAMES = getSystemErrorMap();

type Call = (...args: unknown[]) => unknown;

let fault: SyscallFault | null = null;

export function setFault(next: SyscallFault | null): void {
  fault = next;
}

export function withFault<T>(next: SyscallFault, run: () => T): T {
  fault = next;
  try {
    return run();
  } finally {
    fault = null;
  }
}

/** Runs `run` with injection disabled, so that nested calls such as those inside `readFileSync` do not fail. */
function withoutFaults<T>(run: () => T): T {
  const before = fault;
  fault = null;
  try {
    return run();
  } finally {
    fault = before;
  }
}

function errnoFor(syscall: string, target: unknown): number | null {
  const current = fault;
  return current === null ? null : withoutFaults(() => current(syscall, target));
}

export function nodeError(errno: number, syscall: string, target?: unknown): Error {
  const [code, text] = LIBUV_NAMES.get(-errno) ?? ["UNKNOWN", "unknown error"];
  const path = typeof target === "string" ? { path: target } : {};
  return Object.assign(new Error(`${code}: ${text}, ${syscall}`), { errno: -errno, code, syscall, ...path });
}

/** Returns true if Node would open, access and close the file entirely in native code. */
function takesFastPath(name: string, [path, second]: readonly unknown[]): boolean {
  if (typeof path === "number") return false;
  return name === "readFile"
    ? second === "utf8"
    : /^(write|append)File$/.test(name) && typeof second === "string";
}

function replace(owner: object, name: string, wrap: (real: Call) => Call): void {
  const real = Reflect.get(owner, name) as Call | undefined;
  if (real !== undefined) Reflect.set(owner, name, Object.assign(wrap(real), real));
}

for (const name of NODE_CALLS) {
  replace(fs, `${name}Sync`, (real) => (...args) => {
    // Node aborts in this case too.
    if (takesFastPath(name, args) && errnoFor("close", args[0]) !== null) process.abort();
    const errno = errnoFor(name, args[0]);
    if (errno === null) return withoutFaults(() => real(...args));
    if (name === "close") real(...args); // Linux releases the descriptor even if close fails
    if (name === "rm" && errno === constants.errno.ENOENT) return undefined; // all callers pass `force`
    throw nodeError(errno, name, args[0]);
  });
  replace(fs.promises, name, (real) => (...args) => {
    const errno = errnoFor(name, args[0]);
    return errno === null ? real(...args) : Promise.reject(nodeError(errno, name, args[0]));
  });
}
replace(fs, "fsync", (real) => (fd, done) => {
  const errno = errnoFor("fsync", fd);
  return errno === null ? real(fd, done) : setImmediate(done as Call, nodeError(errno, "fsync"));
});
replace(fs, "existsSync", (real) => (path) => errnoFor("access", path) === null && real(path));
syncBuiltinESMExports();

const load = koffi.load;
koffi.load = (path) =>
  ({
    symbol: (name: string) => load(path).symbol(name),
    func(declaration: string) {
      const real = load(path).func(declaration);
      const name = LIBC_CALLS.exec(declaration)?.[1];
      if (name === undefined) return real;
      return (...args: unknown[]): unknown => {
        const errno = errnoFor(name, args[0]);
        if (errno === null) return real(...args);
        koffi.errno(errno);
        return -1;
      };
    },
  }) as ReturnType<typeof load>;
