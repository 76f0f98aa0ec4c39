/**
 * Mounts and unmounts a FUSE file system. Root uses the system calls directly. Other users go through `fusermount3`,
 * which passes the open `/dev/fuse` descriptor back over a socket.
 */
import { type ChildProcess, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, openSync, readdirSync, statSync } from "node:fs";
import { constants } from "node:os";
import { delimiter, dirname, join } from "node:path";
import type { Writable } from "node:stream";
import koffi from "koffi";
import { type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import { closeQuietly, errnoName, errnoOf } from "../../process/io/os-error.ts";
import { startProgram } from "../../process/spawn.ts";
import {
  hintForHelperError,
  hintForMissingHelper,
  CONTAINER_HINT,
  detectHostSecurity,
} from "./permission-hints.ts";

export type FuseMount = {
  /** The open descriptor of `/dev/fuse`. */
  readonly fd: number;
  /** Unmounts lazily, even if files are open. Further reads of those files fail. */
  readonly detach: () => void;
  /**
   * Releases the descriptor and the watchdog. Call this after the unmount, whether this process or `umount` performed
   * it.
   */
  readonly close: () => void;
};

export type FuseMountOptions = {
  /** Absolute path of the mount point. */
  readonly directory: string;
  readonly isReadOnly: boolean;
  /** Whether other users may access the mount (`allow_other`). */
  readonly isShared: boolean;
};

const DEVICE = "/dev/fuse";
const HELPER = "fusermount3";
const [READ_ONLY, NO_SUID, NO_DEVICES] = [1, 2, 4];
const DETACH = 2;
const [UNIX, STREAM, CLOSE_ON_EXEC] = [1, 1, 0o2000000];
const RECEIVE_CLOSE_ON_EXEC = 0x40000000;
const DESCRIPTOR_OFFSET = 16; // Offset of the descriptor, after the length, level and type of a control message.
const { EPERM, EACCES } = constants.errno;

const libc = koffi.load("libc.so.6");
const mountC = libc.func(
  "int mount(const char *source, const char *target, const char *type, unsigned long flags, const char *data)",
);
const umount2 = libc.func("int umount2(const char *target, int flags)");
const socketpair = libc.func("int socketpair(int domain, int type, int protocol, _Out_ int *pair)");
koffi.struct("MessagePiece", { base: "void *", length: "size_t" });
koffi.struct("Message", {
  name: "void *",
  nameLength: "uint32_t",
  pieces: "MessagePiece *",
  pieceCount: "size_t",
  control: "void *",
  controlLength: "size_t",
  flags: "int",
});
const recvmsg = libc.func("long recvmsg(int fd, _Inout_ Message *message, int flags)");

/** Mounts the file system, creating the mount point if it is missing. Error messages include a remedy. */
export async function mountFuse(
  options: FuseMountOptions,
): Promise<Result<FuseMount, "destination" | "local_disk">> {
  const problem = prepareMountPoint(options.directory);
  if (problem !== null) return errorResult("destination", problem);
  const device = openDevice();
  const isRoot = process.geteuid?.() === 0;
  if (!device.ok && (isRoot || device.code !== "EACCES")) return errorResult("local_disk", device.detail);
  if (isRoot && device.ok) {
    const errno = mountDevice(device.value, options);
    if (errno === 0) return okResult(await startWatchdog(device.value, options.directory, true));
    closeQuietly(device.value);
    if (errno !== EPERM && errno !== EACCES)
      return errorResult("local_disk", `the mount system call failed (${errnoName(errno)})`);
  } else if (device.ok) closeQuietly(device.value);
  return mountWithHelper(options);
}

/** Prepares the mount point. Returns the reason why it cannot be used, or null on success. */
function prepareMountPoint(directory: string): string | null {
  unmountIfStale(directory);
  try {
    makeDirectory(directory);
    return readdirSync(directory).length === 0
      ? null
      : "is not empty, so the mount would hide its files: choose an empty directory";
  } catch (error) {
    const code = errnoOf(error);
    return code === "EEXIST" || code === "ENOTDIR" ? "is not a directory" : `cannot be used (${code})`;
  }
}

/**
 * Unmounts a stale mount, which is left behind if both the mount process and its unmount watchdog are killed. Returns
 * true if there was one.
 */
export function unmountIfStale(directory: string): boolean {
  try {
    statSync(directory);
    return false;
  } catch (error) {
    if (errnoOf(error) !== "ENOTCONN") return false;
    lazyUnmount(directory, process.geteuid?.() === 0);
    return true;
  }
}

/**
 * Creates a directory and its parents. Node's `recursive` option loops forever where no directory can be created, such
 * as in /proc.
 */
function makeDirectory(directory: string): void {
  const missing: string[] = [];
  for (let path = directory; !exists(path) && dirname(path) !== path; path = dirname(path))
    missing.push(path);
  for (const path of missing.toReversed()) mkdirSync(path);
}

function exists(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false }) !== undefined;
}

/**
 * Searches `PATH` for a program. The spawn error is not enough: a missing program also yields EACCES if a `PATH`
 * directory is inaccessible.
 */
function isInstalled(program: string): boolean {
  return (process.env["PATH"] ?? "")
    .split(delimiter)
    .some((directory) => existsSync(join(directory, program)));
}

function openDevice(): Result<number, string> {
  try {
    return okResult(openSync(DEVICE, "r+"));
  } catch (error) {
    const code = errnoOf(error);
    const hint = code === "ENOENT" ? `load it with \`modprobe fuse\`; ${CONTAINER_HINT}` : CONTAINER_HINT;
    return errorResult(code, `${DEVICE} cannot be opened (${code}): ${hint}`);
  }
}

/** Calls mount(2), and returns 0 or an errno. */
function mountDevice(fd: number, { directory, isReadOnly, isShared }: FuseMountOptions): number {
  const data = [
    `fd=${fd}`,
    "rootmode=40000",
    `user_id=${process.geteuid?.()}`,
    `group_id=${process.getegid?.()}`,
    "default_permissions",
    ...(isShared ? ["allow_other"] : []),
  ];
  const flags = (isReadOnly ? READ_ONLY : 0) | NO_SUID | NO_DEVICES;
  return mountC("ciruela", directory, "fuse.ciruela", flags, data.join()) === 0 ? 0 : koffi.errno();
}

async function mountWithHelper({
  directory,
  isReadOnly,
  isShared,
}: FuseMountOptions): Promise<Result<FuseMount, "local_disk">> {
  const pair = [0, 0];
  if (socketpair(UNIX, STREAM | CLOSE_ON_EXEC, 0, pair) !== 0)
    return errorResult("local_disk", `cannot create a socket for ${HELPER} (${errnoName(koffi.errno())})`);
  const [helperSocket = 0, ourSocket = 0] = pair;
  const mode = isReadOnly ? "ro" : "rw";
  const options = [mode, "nosuid,nodev,default_permissions,fsname=ciruela,subtype=ciruela"];
  if (isShared) options.push("allow_other");
  const started = await startProgram([HELPER, "-o", options.join(), "--", directory], {
    stdio: ["ignore", "ignore", "pipe", helperSocket],
    env: { ...process.env, _FUSE_COMMFD: "3" },
  });
  closeQuietly(helperSocket);
  const errorOutput = started.ok ? await waitForExit(started.value) : started.detail;
  const fd = errorOutput === "" ? receiveDescriptor(ourSocket) : null;
  closeQuietly(ourSocket);
  if (fd !== null) return okResult(await startWatchdog(fd, directory, false));
  if (!started.ok && !isInstalled(HELPER))
    return errorResult("local_disk", hintForMissingHelper(detectHostSecurity()));
  const message = `${HELPER} ${started.ok ? "refused the mount: " : ""}${errorOutput.trim()}`;
  const hint = hintForHelperError(errorOutput, detectHostSecurity());
  return errorResult("local_disk", hint === null ? message : `${message}; ${hint}`);
}

/** Waits for a child process to exit. Resolves with an empty string on success, and with its error output otherwise. */
function waitForExit(child: ChildProcess): Promise<string> {
  return new Promise((done) => {
    let errorOutput = "";
    child.stderr?.on("data", (text: Buffer) => (errorOutput += text.toString()));
    child.once("close", (status) =>
      done(status === 0 ? "" : errorOutput || `it exited with status ${status}`),
    );
  });
}

function receiveDescriptor(socket: number): number | null {
  const control = Buffer.alloc(64);
  const message = {
    name: null,
    nameLength: 0,
    pieces: { base: Buffer.alloc(8), length: 1 },
    pieceCount: 1,
    control,
    controlLength: control.length,
    flags: 0,
  };
  return Number(recvmsg(socket, message, RECEIVE_CLOSE_ON_EXEC)) > 0
    ? control.readInt32LE(DESCRIPTOR_OFFSET)
    : null;
}

function lazyUnmount(directory: string, isRoot: boolean): void {
  if (isRoot && umount2(directory, DETACH) === 0) return;
  spawnSync(HELPER, ["-u", "-z", "--", directory], { stdio: "ignore" });
}

/**
 * Starts a watchdog process that unmounts the directory if this process dies without a clean unmount. Otherwise the
 * stale mount would remain, and every access to it would fail.
 */
async function startWatchdog(fd: number, directory: string, isRoot: boolean): Promise<FuseMount> {
  const command = isRoot ? "umount -l" : `${HELPER} -u -z`;
  const argv = ["/bin/sh", "-c", `read -r done || exec ${command} -- "$1"`, "sh", directory];
  const started = await startProgram(argv, {
    stdio: ["pipe", "ignore", "ignore"],
    cwd: "/",
    detached: true,
  });
  // The watchdog is a shell that unmounts if this process is killed. If it could not be started, killing this process
  // leaves a stale mount.
  const watchdog = started.ok ? started.value : null;
  const input = watchdog?.stdin as (Writable & { unref(): void }) | null | undefined;
  input?.on("error", () => {});
  watchdog?.unref();
  input?.unref();
  let isMounted = true;
  const detach = (): void => {
    if (isMounted) lazyUnmount(directory, isRoot);
    isMounted = false;
  };
  // Unmount on exit, or the exit would block on the thread that waits for the next FUSE request.
  process.once("exit", detach);
  return {
    fd,
    detach,
    close() {
      isMounted = false;
      process.off("exit", detach);
      input?.end("done\n");
      closeQuietly(fd);
    },
  };
}
