/**
 * Injects every errno into every call of the file-system port, which servers and clients use to read and write images.
 *
 * @module-tag alone
 */
import { ERRNOS, withFault } from "./fault-injection.ts";
import * as fs from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { createFileSystem } from "../../../adapters/disk/port/file-system.ts";
import { checkWritable } from "../../../adapters/disk/writability.ts";
import { errnoName, errnoOf, osErrorName } from "../../../adapters/process/io/os-error.ts";
import {
  type FileName,
  type FsCall,
  FsFailure,
  type Handle,
  type RootName,
} from "../../../kernel/storage/io/syscall-types.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";

const { EDQUOT, ENOENT, ENOSYS } = constants.errno;
const top = fs.mkdtempSync(join(tmpdir(), "ciruela-errnos-"));
afterAll(() => fs.rmSync(top, { recursive: true }));

const port = await createFileSystem();
const file = "file" as FileName;
fs.writeFileSync(join(top, file), "content");
fs.symlinkSync(file, join(top, "link"));
const dir = fs.openSync(top, "r") as Handle;
const handle = fs.openSync(join(top, file), "r+") as Handle;
let count = 0;

function newName(create: (path: string) => void = () => {}): FileName {
  const name = `name-${count++}`;
  create(join(top, name));
  return name as FileName;
}
const newFile = (): FileName => newName((path) => fs.writeFileSync(path, ""));
const range = { handle, offset: 0, length: 4, blockBytes: 4 };
const NO_BYTES = new Uint8Array();

const CALLS: readonly (() => FsCall)[] = [
  () => ({ call: "root", root: join(top, newName(fs.mkdirSync)) as RootName, isPinned: false }),
  () => ({ call: "open_directory", dir, name: newName(fs.mkdirSync) }),
  () => ({ call: "open_file", dir, name: file }),
  () => ({ call: "create_file", dir, name: newName() }),
  () => ({ call: "open_for_write", dir, name: file }),
  () => ({ call: "close", handle: fs.openSync(top, "r") as Handle }),
  () => ({ call: "stat", handle }),
  () => ({ call: "stat_name", dir, name: file }),
  () => ({ call: "list", dir }),
  () => ({ call: "read", handle, offset: 0, length: 4 }),
  () => ({ call: "write", handle, offset: 0, bytes: Buffer.from("content") }),
  () => ({ call: "truncate", handle, size: 7 }),
  () => ({ call: "set_mode", handle, mode: 0o644 }),
  () => ({ call: "set_times", handle, ms: 0 }),
  () => ({ call: "sync", handle }),
  () => ({ call: "watch", dir }),
  () => ({ call: "check_written", handle }),
  () => ({ call: "make_directory", dir, name: newName() }),
  () => ({ call: "link", handle, dir, name: newName() }),
  () => ({ call: "make_link", dir, name: newName(), target: "target" as ByteString }),
  () => ({ call: "read_link", dir, name: "link" as FileName }),
  () => ({ call: "rename", fromDir: dir, from: newFile(), toDir: dir, to: newName(), mode: "keep" }),
  () => ({ call: "unlink", dir, name: newFile() }),
  () => ({ call: "remove_directory", dir, name: newName(fs.mkdirSync) }),
  () => ({ call: "lock", handle }),
  () => ({ call: "digest_blocks", ...range }),
  () => ({ call: "sum_blocks", ...range }),
  () => ({ call: "stat_names", dir, names: [file] }),
  () => ({ call: "digest_names", dir, names: [file], sizes: [7], executable: [false], blockBytes: 4 }),
  () => ({ call: "read_names", dir, names: [file], offsets: [0], lengths: [4], hashes: NO_BYTES }),
];

/** Runs `call` and fails its system call number `position`. Returns null if it makes fewer system calls. */
function attempt(call: FsCall, position: number, errno: number): { syscall: string; thrown: unknown } | null {
  const seen: string[] = [];
  let thrown: unknown = null;
  try {
    withFault(
      (syscall) => (seen.push(syscall) === position + 1 ? errno : null),
      () => port.perform(call),
    );
  } catch (error) {
    thrown = error;
  }
  const syscall = seen[position];
  return syscall === undefined ? null : { syscall, thrown };
}

/** Returns true for errors that the port may ignore, because it has a fallback or no data is lost. */
function isHarmless({ call }: FsCall, syscall: string, errno: number): boolean {
  if (call === "link") return errno === ENOENT;
  if (call === "check_written") return errno === ENOSYS;
  if (call === "watch") return syscall !== "openat";
  return syscall === "close" && call !== "close";
}

test.each(CALLS.map((make) => ({ name: make().call, make })))(
  "the file-system call $name fails with the errno's name for every errno injected into its system calls",
  ({ make }) => {
    expect(attempt(make(), 0, EDQUOT)).not.toBeNull();
    for (let position = 0; attempt(make(), position, EDQUOT) !== null; position++)
      for (const errno of ERRNOS) {
        const call = make();
        const result = attempt(call, position, errno);
        if (result === null || (result.thrown === null && isHarmless(call, result.syscall, errno))) continue;
        expect(result.thrown, `${result.syscall} ${errno}`).toBeInstanceOf(FsFailure);
        expect((result.thrown as FsFailure).detail).toBe(errnoName(errno));
      }
  },
);

test("sync_file_system reports every injected errno by its name", () => {
  for (const errno of ERRNOS)
    expect(attempt({ call: "sync_file_system", dir }, 0, errno)?.thrown).toMatchObject({
      detail: errnoName(errno),
    });
});

test("file-system calls report EDQUOT as no_space, like a full disk", async () => {
  const write: FsCall = { call: "write", handle, offset: 0, bytes: Buffer.from("c") };
  expect(attempt(write, 0, EDQUOT)?.thrown).toMatchObject({ code: "no_space", detail: "EDQUOT" });
  const refusal = withFault(
    () => EDQUOT,
    () => checkWritable(top),
  );
  expect(await refusal).toEqual({ code: "no_space", detail: "EDQUOT" });
});

test("errnoOf returns the names of errnos that libuv does not know, and a TypeError is not treated as an OS error", () => {
  const unknown = (errno: number, code: string): Error =>
    Object.assign(new Error(code), { errno, code, syscall: "read" });
  const names = [122, 116, 117, 74, 524].map((errno) => errnoOf(unknown(-errno, "UNKNOWN")));
  expect(names).toEqual(["EDQUOT", "ESTALE", "EUCLEAN", "EBADMSG", "errno 524"]);
  expect(errnoOf(unknown(-122, "Unknown system error -122"))).toBe("EDQUOT");
  expect(osErrorName(Object.assign(new TypeError("fd"), { code: "ERR_INVALID_ARG_TYPE" }))).toBeNull();
  expect(() => port.perform({ call: "sync", handle: "text" as never })).toThrow(TypeError);
});
