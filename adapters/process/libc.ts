/**
 * Bindings, through the koffi FFI, for the system calls that Node does not expose.
 *
 * The file calls take the descriptor of an open directory and a single path component. They return a descriptor, a
 * count or nothing, and throw an `ErrnoError` with the errno name on failure.
 */
import { constants } from "node:os";
import koffi from "koffi";
import { guardExit } from "./ffi-exit-guard.ts";
import { ErrnoError, errnoName } from "./io/os-error.ts";

export { ErrnoError };

const AT_FDCWD = -100;
const AT_SYMLINK_FOLLOW = 0x400;
const AT_REMOVEDIR = 0x200;
const AT_EMPTY_PATH = 0x1000;
const NO_NAME = Buffer.alloc(1);
export const RENAME_NOREPLACE = 1;
export const RENAME_EXCHANGE = 2;
const LOCK_SH = 1;
const LOCK_EX = 2;
const LOCK_NB = 4;
const SYNC_FILE_RANGE_WRITE = 2;
const NAME_BYTES_MAX = 255;

/** Encodes a byte string as a NUL-terminated C string. */
export function cString(bytes: string): Buffer {
  return Buffer.from(`${bytes}\0`, "latin1");
}

/**
 * Scratch buffer for one path component, overwritten by each call. Allocating a buffer per call would take longer than
 * most of these system calls.
 */
const NAME_BUFFER = Buffer.alloc(NAME_BYTES_MAX + 1);
const SECOND_NAME_BUFFER = Buffer.alloc(NAME_BYTES_MAX + 1);
function encodeName(bytes: string, into = NAME_BUFFER): Buffer {
  if (bytes.length > NAME_BYTES_MAX) return cString(bytes); // Let the operating system reject the overlong name.
  // For short names, a loop is faster than a call into native code.
  for (let at = 0; at < bytes.length; at++) into[at] = bytes.charCodeAt(at);
  into[bytes.length] = 0;
  return into;
}

function checkResult(result: number): number {
  if (result >= 0) return result;
  throw new ErrnoError(errnoName(koffi.errno()));
}

const libc = koffi.load("libc.so.6");
const openatC = libc.func("int openat(int dir, uint8_t *name, int flags, uint32_t mode)");
const mkdiratC = libc.func("int mkdirat(int dir, uint8_t *name, uint32_t mode)");
const linkatC = libc.func("int linkat(int fromDir, uint8_t *from, int toDir, uint8_t *to, int flags)");
const symlinkatC = libc.func("int symlinkat(uint8_t *target, int dir, uint8_t *name)");
const readlinkatC = libc.func("long readlinkat(int dir, uint8_t *name, uint8_t *into, size_t length)");
const unlinkatC = libc.func("int unlinkat(int dir, uint8_t *name, int flags)");
const renameat2C = libc.func(
  "int renameat2(int fromDir, uint8_t *from, int toDir, uint8_t *to, unsigned int flags)",
);
const statxC = libc.func("int statx(int dir, uint8_t *name, int flags, unsigned int mask, uint8_t *into)");
const mallocTrimC = libc.func("int malloc_trim(size_t pad)");
const malloptC = libc.func("int mallopt(int parameter, int value)");
const syncfsC = libc.func("int syncfs(int fd)");
const syncFileRangeC = libc.func(
  "int sync_file_range(int fd, int64_t offset, int64_t length, unsigned int flags)",
);
const setsockoptC = libc.func("int setsockopt(int fd, int level, int name, int *value, uint32_t length)");
// The type has no name, because names are global to koffi, and a program can load two copies of the library.
const filterProgram = koffi.pointer(koffi.struct({ length: "uint16_t", instructions: "uint8_t *" }));
const attachFilterC = libc.func("int setsockopt(int fd, int level, int name, void *value, uint32_t length)");
const futimensC = libc.func("int futimens(int fd, int64_t *times)");
const utimensatC = libc.func("int utimensat(int dir, uint8_t *name, int64_t *times, int flags)");
const flockC = libc.func("int flock(int fd, int operation)");
const ioctlC = libc.func("int ioctl(int fd, unsigned long request, void *argument)");
const accept4C = libc.func("int accept4(int fd, uint8_t *address, uint32_t *length, int flags)");
const inetPtonC = libc.func("int inet_pton(int family, uint8_t *text, uint8_t *into)");
const inetNtopC = libc.func("void *inet_ntop(int family, uint8_t *address, uint8_t *into, uint32_t length)");
guardExit(libc); // Runs last, because with another C library one of the bindings above throws.

export function openat(dir: number, name: string, flags: number, mode: number): number {
  return checkResult(openatC(dir, encodeName(name), flags, mode));
}
/** Like `openat`, but returns -1 on any error. */
export function tryOpenat(dir: number, name: string, flags: number, mode: number): number {
  return openatC(dir, encodeName(name), flags, mode);
}
/** Returns true if the previous call failed with ENOENT. */
export function wasMissing(): boolean {
  return koffi.errno() === constants.errno.ENOENT;
}
/** Hard-links a name into another directory, without following a symbolic link. Returns false on any error. */
export function tryLinkName(fromDir: number, toDir: number, name: string): boolean {
  const encoded = encodeName(name);
  return linkatC(fromDir, encoded, toDir, encoded, 0) >= 0;
}
export function mkdirat(dir: number, name: string, mode: number): void {
  checkResult(mkdiratC(dir, encodeName(name), mode));
}
/**
 * Creates a hard link to an open file. Before Linux 6.10, AT_EMPTY_PATH needs a capability and fails with ENOENT
 * without it. The fallback goes through /proc and takes twice as long.
 */
export function linkDescriptor(fd: number, dir: number, name: string): void {
  if (linkatC(fd, NO_NAME, dir, encodeName(name), AT_EMPTY_PATH) >= 0) return;
  if (koffi.errno() !== constants.errno.ENOENT) checkResult(-1);
  checkResult(linkatC(AT_FDCWD, cString(`/proc/self/fd/${fd}`), dir, cString(name), AT_SYMLINK_FOLLOW));
}
export function symlinkat(target: string, dir: number, name: string): void {
  checkResult(symlinkatC(cString(target), dir, cString(name)));
}
const TARGET_BYTES_MAX = 4096;
export function readlinkat(dir: number, name: string): Buffer {
  const into = Buffer.alloc(TARGET_BYTES_MAX);
  return into.subarray(0, checkResult(Number(readlinkatC(dir, cString(name), into, into.length))));
}
export function unlinkat(dir: number, name: string): void {
  checkResult(unlinkatC(dir, encodeName(name), 0));
}
export function rmdirat(dir: number, name: string): void {
  checkResult(unlinkatC(dir, encodeName(name), AT_REMOVEDIR));
}
export function renameat2(fromDir: number, from: string, toDir: number, to: string, flags: number): void {
  const name = encodeName(from);
  checkResult(
    renameat2C(fromDir, name, toDir, to === from ? name : encodeName(to, SECOND_NAME_BUFFER), flags),
  );
}
const AT_SYMLINK_NOFOLLOW = 0x100;
const STATX_BASIC_STATS = 0x7ff;
const STATX_BYTES = 256;
/**
 * The `struct statx` of the most recent stat call on this thread, which `lastStat` (`disk/linux/stat.ts`) decodes. The
 * calls allocate nothing, because they run in loops over many files.
 */
export const STATX_RESULT = Buffer.alloc(STATX_BYTES);
export function loadStatByFd(fd: number): void {
  checkResult(statxC(fd, NO_NAME, AT_EMPTY_PATH, STATX_BASIC_STATS, STATX_RESULT));
}
/** Loads the status of a directory entry, without following a symbolic link. */
export function loadStatAt(dir: number, name: string): void {
  checkResult(statxC(dir, encodeName(name), AT_SYMLINK_NOFOLLOW, STATX_BASIC_STATS, STATX_RESULT));
}
/** Like `loadStatAt`, but returns false if the name is missing. */
export function loadStatIfPresent(dir: number, name: string): boolean {
  const result = statxC(dir, encodeName(name), AT_SYMLINK_NOFOLLOW, STATX_BASIC_STATS, STATX_RESULT);
  return !(result < 0 && wasMissing()) && checkResult(result) === 0;
}
/**
 * Like `loadStatAt`, or like `loadStatByFd` if the name is empty. Returns false on any error.
 * @param isCached  do not contact a network or FUSE file system, as in `loadCachedStatAt`
 */
export function tryLoadStat(dir: number, name: string, isCached = false): boolean {
  const flags = AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH | (isCached ? AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC : 0);
  return statxC(dir, encodeName(name), flags, STATX_BASIC_STATS, STATX_RESULT) >= 0;
}
/** Like `tryLoadStat`, for a name that is a range of a byte array, which saves creating a string. */
export function tryLoadStatOfBytes(dir: number, names: Uint8Array, start: number, end: number): boolean {
  if (end - start > NAME_BYTES_MAX) return false;
  for (let at = start; at < end; at++) NAME_BUFFER[at - start] = names[at] as number;
  NAME_BUFFER[end - start] = 0;
  return statxC(dir, NAME_BUFFER, AT_SYMLINK_NOFOLLOW, STATX_BASIC_STATS, STATX_RESULT) >= 0;
}
const AT_NO_AUTOMOUNT = 0x800;
const AT_STATX_DONT_SYNC = 0x4000;
/**
 * Like `loadStatAt`, but uses cached attributes, so a network or FUSE file system is not contacted. Afterwards, only
 * `lastStat.isMountRoot` is valid. Returns false on any error.
 */
export function loadCachedStatAt(dir: number, name: string): boolean {
  const flags = AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC;
  return statxC(dir, encodeName(name), flags, 0, STATX_RESULT) >= 0;
}
/** Loads the status of a NUL-terminated path, following symbolic links. */
export function loadStatFollowingLinks(path: Buffer): void {
  checkResult(statxC(AT_FDCWD, path, 0, STATX_BASIC_STATS, STATX_RESULT));
}
/**
 * Returns freed memory to the operating system, which the allocator otherwise largely retains. Runs on a background
 * thread.
 */
export function releaseMemory(done: () => void): void {
  mallocTrimC.async(0, done);
}
const M_TRIM_THRESHOLD = -1;
const M_MMAP_THRESHOLD = -3;
/**
 * Sets glibc's thresholds for returning memory to the operating system. A buffer of at least `bufferBytes` is returned
 * when it is freed, and a heap is trimmed when `endBytes` are free at its end. By default, glibc raises these
 * thresholds to the size of the largest buffer so far and to twice that size.
 */
export function setMallocThresholds(bufferBytes: number, endBytes: number): void {
  malloptC(M_MMAP_THRESHOLD, bufferBytes);
  malloptC(M_TRIM_THRESHOLD, endBytes);
}
/**
 * Sets a file's atime and mtime exactly. Node's API takes seconds as a float, which cannot represent every millisecond.
 */
export function setTimes(fd: number, ms: number): void {
  checkResult(futimensC(fd, encodeTimes(ms)));
}
/** Like `setTimes` for a directory entry, without following a symbolic link. */
export function setTimesAt(dir: number, name: string, ms: number): void {
  checkResult(utimensatC(dir, encodeName(name), encodeTimes(ms), AT_SYMLINK_NOFOLLOW));
}
/** Two `struct timespec` values. They are kept between calls, because consecutive files usually get the same time. */
const TIMES = new BigInt64Array(4);
let encodedMs = 0;
function encodeTimes(ms: number): BigInt64Array {
  if (ms === encodedMs) return TIMES;
  const seconds = Math.floor(ms / 1_000);
  TIMES[0] = TIMES[2] = BigInt(seconds);
  TIMES[1] = TIMES[3] = BigInt((ms - seconds * 1_000) * 1_000_000);
  encodedMs = ms;
  return TIMES;
}
export function syncfs(fd: number): void {
  checkResult(syncfsC(fd));
}
const SYNC_FILE_RANGE_WAIT_BEFORE = 1;
/**
 * Waits until Linux has finished the write-back that it already started for this file, and throws if it failed. Does
 * not start any new write-back.
 */
export function waitForWriteBack(fd: number): void {
  checkResult(syncFileRangeC(fd, 0, 0, SYNC_FILE_RANGE_WAIT_BEFORE));
}
export function ioctl(fd: number, request: number, argument: ArrayBufferView): void {
  checkResult(ioctlC(fd, request, argument));
}
export function flockExclusive(fd: number): void {
  checkResult(flockC(fd, LOCK_EX | LOCK_NB));
}
/** Takes a shared lock without blocking. If this descriptor holds an exclusive lock, the lock is downgraded. */
export function flockShared(fd: number): void {
  checkResult(flockC(fd, LOCK_SH | LOCK_NB));
}
const IPPROTO_TCP = 6;
const TCP_NOTSENT_LOWAT = 25;
const INT_BYTES = 4;
/** Makes Linux stop accepting writes to a TCP socket while `bytes` or more are still unsent. */
export function limitUnsent(fd: number, bytes: number): void {
  checkResult(setsockoptC(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, [bytes], INT_BYTES));
}
const SOL_SOCKET = 1;
const SO_ATTACH_FILTER = 26;
const SO_DETACH_FILTER = 27;
const FILTER_PROGRAM_BYTES = 16; // `struct sock_fprog`: a length and a pointer.
const INSTRUCTION_BYTES = 8;
/** Attaches a BPF program to a socket, which then receives only the packets that the program accepts. */
export function attachFilter(fd: number, instructions: Uint8Array): void {
  const program = { length: instructions.length / INSTRUCTION_BYTES, instructions };
  checkResult(
    attachFilterC(fd, SOL_SOCKET, SO_ATTACH_FILTER, koffi.as(program, filterProgram), FILTER_PROGRAM_BYTES),
  );
}
export function detachFilter(fd: number): void {
  checkResult(setsockoptC(fd, SOL_SOCKET, SO_DETACH_FILTER, [0], INT_BYTES));
}
const SOCK_NONBLOCK_CLOEXEC = 0o2004000;
const AF_INET = 2;
const AF_INET6 = 10;
const ADDRESS_BYTES = 28; // Size of `struct sockaddr_in6`.
const ADDRESS_TEXT_BYTES = 46; // Longest IP address as text, including the NUL.
/** Accepts a pending connection and returns its descriptor and remote IP address, or null if none can be accepted. */
export function accept(listener: number): { readonly fd: number; readonly host: string } | null {
  const address = new Uint8Array(ADDRESS_BYTES);
  const fd = accept4C(listener, address, new Uint32Array([ADDRESS_BYTES]), SOCK_NONBLOCK_CLOEXEC);
  if (fd < 0) return null;
  const [family] = new Uint16Array(address.buffer, 0, 1);
  const text = Buffer.alloc(ADDRESS_TEXT_BYTES);
  inetNtopC(family, address.subarray(family === AF_INET ? 4 : 8), text, text.length);
  return { fd, host: text.toString("latin1", 0, text.indexOf(0)) };
}
/** Returns the 4 or 16 bytes of an IP address, ignoring any IPv6 zone. */
export function addressBytes(host: string): Buffer {
  const isVersion6 = host.includes(":");
  const bytes = Buffer.alloc(isVersion6 ? 16 : 4);
  inetPtonC(isVersion6 ? AF_INET6 : AF_INET, cString(host.replace(/%.*/, "")), bytes);
  return bytes;
}
/** Starts writing a range to the disk without waiting. The next `fsync` reports any error. */
export function startWriteBack(fd: number, offset: number, length: number): void {
  syncFileRangeC(fd, offset, length, SYNC_FILE_RANGE_WRITE);
}
