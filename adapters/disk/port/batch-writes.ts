/** Batched calls with which a server hashes, creates and dates many small files. `batch-calls.ts` explains the gain. */
import * as fs from "node:fs";
import type { BatchWriteCall, FileName, FilePart } from "../../../kernel/storage/io/syscall-types.ts";
import type { Blake2b } from "../../crypto/primitives/blake2b.ts";
import { osErrorName } from "../../process/io/os-error.ts";
import { loadStatByFd, setTimes, setTimesAt, tryOpenat } from "../../process/libc.ts";
import { lastStat } from "../linux/stat.ts";
import { writeFully } from "./content-calls.ts";

const { O_CREAT, O_EXCL, O_NOFOLLOW, O_WRONLY } = fs.constants;
const O_CLOEXEC = 0o2000000; // Node's `fs.constants` does not include this flag.
const FILE_MODE = 0o644;
const DIGEST_BYTES = 32;

type CallOf<Name extends BatchWriteCall["call"]> = Extract<BatchWriteCall, { readonly call: Name }>;

export function digestRanges(blake2b: Blake2b, { bytes, lengths }: CallOf<"digest_ranges">): Uint8Array {
  const digests = new Uint8Array(lengths.length * DIGEST_BYTES);
  for (let nth = 0, end = 0; nth < lengths.length; nth++)
    blake2b(bytes.subarray(end, (end += lengths[nth] as number)), digests, nth * DIGEST_BYTES);
  return digests;
}

export function writeNames({ dir, parts, ms }: CallOf<"write_names">): Uint8Array {
  const created = new Uint8Array(parts.length);
  // The umask or a default ACL may clear mode bits. It does so for all files of a directory, so only the first is checked.
  let needsMode: boolean | null = null;
  try {
    for (let nth = 0; nth < parts.length; nth++) {
      const { name, offset, bytes } = parts[nth] as FilePart;
      const fd =
        offset === 0
          ? tryOpenat(dir, name, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, FILE_MODE)
          : -1;
      if (fd < 0) continue;
      try {
        needsMode ??= modeOf(fd) !== FILE_MODE;
        if (needsMode) fs.fchmodSync(fd, FILE_MODE);
        writeFully(fd, bytes, 0);
        setTimes(fd, ms);
      } finally {
        fs.closeSync(fd);
      }
      created[nth] = 1;
    }
  } catch (error) {
    // The routine writes the remaining parts one by one, and then gets an error that names the file.
    if (osErrorName(error) === null) throw error;
  }
  return created;
}

function modeOf(fd: number): number {
  loadStatByFd(fd);
  return lastStat.mode();
}

export function setTimesOfNames({ dir, names, ms }: CallOf<"set_times_names">): void {
  for (let nth = 0; nth < names.length; nth++) setTimesAt(dir, names[nth] as FileName, ms[nth] as number);
}
