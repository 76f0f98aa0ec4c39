/**
 * Recognises and names operating-system errors. Use these functions instead of `error.code`: libuv has no name for many
 * error numbers (EDQUOT, ESTALE, EUCLEAN, EBADMSG), and Node then sets the code to `UNKNOWN` or
 * `Unknown system error -122`.
 *
 * An error that `osErrorName` recognises is a failure of the environment. It fails one operation and is never reported
 * as a bug.
 */
import { accessSync, closeSync, constants as fsConstants } from "node:fs";
import { constants } from "node:os";
import { IS_LINUX } from "../platform.ts";

/**
 * Error numbers that Node does not list, but that file systems, encryption and block devices return. Other systems
 * give these numbers other meanings.
 */
const LINUX_ERRNOS = {
  EBADE: 52,
  ENONET: 64,
  EREMOTE: 66,
  EBADFD: 77,
  ESHUTDOWN: 108,
  EHOSTDOWN: 112,
  EUCLEAN: 117,
  EREMOTEIO: 121,
  ENOMEDIUM: 123,
  ENOKEY: 126,
  EKEYEXPIRED: 127,
  EKEYREVOKED: 128,
  EKEYREJECTED: 129,
};
/** Alternative names for EAGAIN and ENOTSUP. */
const ALIASES: ReadonlySet<string> = new Set(["EWOULDBLOCK", "EOPNOTSUPP"]);
const NUMBERS: ReadonlyMap<string, number> = new Map(
  Object.entries({ ...constants.errno, ...(IS_LINUX ? LINUX_ERRNOS : {}) }),
);
const NAMES: ReadonlyMap<number, string> = new Map(
  [...NUMBERS].filter(([name]) => !ALIASES.has(name)).map(([name, number]) => [number, name]),
);
/** Error numbers above this are libuv's own, such as those for name resolution. */
const ERRNO_MAX = 2_999;
/** Matches error codes from libuv and the DNS resolvers, but not Node's own codes, which begin with `ERR_`. */
const SYSTEM_CODE = /^E(?!RR_)[A-Z0-9_]+$/;

/** A failed system call. It does not extend `Error`, because many are expected results and a stack trace costs more than the call. */
export class ErrnoError {
  /** The name of the error, as `errnoName` returns it. */
  readonly errno: string;
  constructor(errno: string) {
    this.errno = errno;
  }
}

/** Returns a name such as `EDQUOT`, or `errno 524` for a number without one. */
export function errnoName(number: number): string {
  return NAMES.get(number) ?? `errno ${number}`;
}

export function errnoNumber(name: string): number | undefined {
  return NUMBERS.get(name);
}

/** Returns the name of an operating-system error, or null for any other exception. */
export function osErrorName(error: unknown): string | null {
  if (error instanceof ErrnoError) return error.errno;
  if (!(error instanceof Error)) return null;
  const { code, errno, syscall } = error as NodeJS.ErrnoException;
  const number = typeof errno === "number" && typeof syscall === "string" ? Math.abs(errno) : null;
  if (number !== null && number <= ERRNO_MAX) return errnoName(number);
  if (typeof code === "string" && SYSTEM_CODE.test(code)) return code;
  return number === null ? null : errnoName(number);
}

/** Describes any exception for a message, using its errno name, its Node error code or its text, in that order. */
export function errnoOf(error: unknown): string {
  const code = osErrorName(error) ?? (error instanceof Error && "code" in error ? error.code : null);
  return typeof code === "string" ? code : String(error);
}

/** Formats an operating-system error as `CALL PATH failed (NAME)`. Returns null for any other exception. */
export function describeOsError(error: unknown): string | null {
  const name = osErrorName(error);
  if (name === null) return null;
  const { syscall = "a system call", path } = error as NodeJS.ErrnoException;
  return `${syscall}${path === undefined ? "" : ` ${JSON.stringify(path)}`} failed (${name})`;
}

/** Returns true if the disk is full or a quota is exhausted, so that deleting files could fix the error. */
export function isDiskFull(error: unknown): boolean {
  const name = osErrorName(error);
  return name === "ENOSPC" || name === "EDQUOT";
}

export function isAccessDenied(path: string, mode = fsConstants.R_OK | fsConstants.W_OK): boolean {
  try {
    accessSync(path, mode);
    return false;
  } catch (error) {
    return errnoOf(error) === "EACCES";
  }
}

/** Returns the result of a best-effort operation, or `fallback` if it throws anything. */
export function tryOr<Value, Fallback>(fallback: Fallback, run: () => Value): Value | Fallback {
  try {
    return run();
  } catch {
    return fallback;
  }
}

export function ignoreOsError(run: () => void): void {
  try {
    run();
  } catch (error) {
    if (osErrorName(error) === null) throw error;
  }
}

/**
 * Closes a descriptor whose result no longer matters: it was only read, its data is synced, or the operation has already failed.
 * Linux releases the descriptor even when close(2) reports an error.
 */
export function closeQuietly(fd: number): void {
  ignoreOsError(() => closeSync(fd));
}
