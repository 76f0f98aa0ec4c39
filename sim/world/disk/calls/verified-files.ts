/**
 * Implements the calls of the verified-file cache on a simulated disk. The table is the one that real servers use, and
 * it is lost when the process ends.
 */
import {
  type FileInspection,
  type FileName,
  type FileStat,
  type Handle,
  type FsCall,
  FINGERPRINT_WORDS,
  type FsValue,
  type InspectedFile,
  type StorageRoutine,
  type VerifiedCacheCall,
} from "../../../../kernel/storage/io/syscall-types.ts";
import {
  link,
  openFile,
  orElse,
  stat,
  statName,
  unless,
  using,
  usingPath,
} from "../../../../kernel/storage/io/syscalls.ts";
import { runRoutine } from "../../../../kernel/storage/io/interpreter.ts";
import {
  addRecord,
  carryRecord,
  exportRecords,
  importRecords,
  isRecorded,
  removeRecord,
  type VerifiedFileTable,
  verifiedTableBytes,
} from "../../../../kernel/storage/io/verified-file-table.ts";
import { isSameExceptCtime } from "../../../../kernel/storage/source/stat-fingerprints.ts";
import { byteString } from "../../../../kernel/core/base/text.ts";
import { unreachable } from "../../../../kernel/core/base/assert.ts";
import { type Inode, statOf } from "../state/inodes.ts";
import { stampOf } from "./batch-calls.ts";

const TABLE_SLOTS = 4_096;

type CallOf<Name extends FsCall["call"]> = Extract<FsCall, { readonly call: Name }>;

export type SimVerifiedFiles = {
  perform(call: VerifiedCacheCall): FsValue;
  /** Runs a change of a file's names, which sets its ctime, and carries the file's record across it. */
  keepRecord(node: Inode, change: () => void): void;
  clear(): void;
};

export function createSimVerifiedFiles(perform: (call: FsCall) => FsValue): SimVerifiedFiles {
  // Most scripts never use the cache, so the table is allocated on first use.
  let allocated: VerifiedFileTable | null = null;
  const table = (): VerifiedFileTable =>
    (allocated ??= new Uint32Array(new ArrayBuffer(verifiedTableBytes(TABLE_SLOTS))));

  return {
    perform(call) {
      switch (call.call) {
        case "inspect_names":
          return runRoutine({ perform }, inspectNames(table(), call));
        case "find_modified": {
          const path = call.subdirectory === null ? [] : [call.subdirectory];
          const routine = usingPath(call.dir, path, (dir) => findModified(table(), dir, call));
          return runRoutine({ perform }, routine);
        }
        case "link_names":
          return runRoutine({ perform }, linkNames(call));
        case "record_verified":
          for (const [nth, isVerified] of call.isVerified.entries()) {
            if (isVerified) addRecord(table(), call.stamps, call.keys, nth);
            else removeRecord(table(), call.stamps, nth);
          }
          return undefined;
        case "export_verified":
          return allocated === null ? new Uint8Array(0) : exportRecords(allocated);
        case "import_verified":
          return importRecords(table(), call.bytes);
        default:
          return unreachable(call);
      }
    },
    keepRecord(node, change) {
      if (allocated === null) return change();
      const before = stampOf(statOf(node));
      change();
      carryRecord(allocated, before, 0, stampOf(statOf(node)));
    },
    clear() {
      allocated = null;
    },
  };
}

function* inspectNames(
  table: VerifiedFileTable,
  { dir, names, keys }: CallOf<"inspect_names">,
): StorageRoutine<FileInspection> {
  const found: (FileStat | null)[] = names.length === 0 ? [yield* stat(dir)] : [];
  for (const name of names) found.push(yield* unless("missing", statName(dir, name)));
  const stamps = new Uint32Array(found.length * FINGERPRINT_WORDS);
  const files = found.map((file, nth): InspectedFile | null => {
    if (file?.kind !== "file") return null;
    stamps.set(stampOf(file), nth * FINGERPRINT_WORDS);
    return {
      ...file,
      isCacheable: true,
      isVerified: keys.length > 0 && isRecorded(table, stamps, keys, nth),
    };
  });
  return { files, stamps };
}

function* findModified(
  table: VerifiedFileTable,
  dir: Handle,
  { index: { names, nameStarts, sizes }, entries, modes, keys }: CallOf<"find_modified">,
): StorageRoutine<Uint32Array> {
  const modified: number[] = [];
  for (const [nth, entry] of entries.entries()) {
    const name = byteString(names.subarray(nameStarts[entry], nameStarts[entry + 1])) as FileName;
    const file = yield* orElse(null, statName(dir, name));
    const isSame = file?.kind === "file" && file.size === sizes[entry] && file.mode === modes[nth];
    if (!isSame || (file.size > 0 && !isRecorded(table, stampOf(file), keys, 0, nth))) modified.push(entry);
  }
  return Uint32Array.from(modified);
}

function* linkNames(call: CallOf<"link_names">): StorageRoutine<Uint8Array> {
  const { dir, toDir, names, stamps, isWanted } = call;
  const linked = new Uint8Array(names.length);
  for (const [nth, name] of names.entries()) {
    if (isWanted[nth] !== true) continue;
    const linkIfUnchanged = using(openFile(dir, name), function* (file) {
      if (!isSameExceptCtime(stamps, nth, stampOf(yield* stat(file)), 0)) return;
      yield* link(file, toDir, name);
      linked[nth] = 1;
    });
    yield* orElse(undefined, linkIfUnchanged);
  }
  return linked;
}
