/** Copies blocks that a stage already has to the other positions in the image with identical content. */
import type { ByteString } from "../../core/base/text.ts";
import { usingTree } from "../io/base-directory.ts";
import {
  hasHash,
  usingParentDirectory,
  readFileRange,
  usingFileAt,
  writeWithSentinelTime,
} from "./block-io.ts";
import type { Handle, StorageRoutine } from "../io/syscall-types.ts";
import { partsOfPath } from "../io/on-disk-names.ts";
import { refuse } from "../io/storage-error.ts";
import type { DiskRequest } from "../disk-requests.ts";

/**
 * Copies the blocks one at a time, to limit memory. Each is verified again, because its file may have changed since it
 * was written.
 */
export function* copyDuplicateBlocks(request: DiskRequest<"repeat_blocks">): StorageRoutine<void> {
  const { place, stage, files, offsets, lengths, hashes, counts, to } = request;
  yield* usingTree(place, stage, function* (dir) {
    let end = 0;
    for (const [at, file] of files.entries()) {
      const [offset = 0, length = 0] = [offsets[at], lengths[at]];
      const bytes = yield* usingFileAt(dir, partsOfPath(file), (handle) =>
        readFileRange(handle, offset, length),
      );
      if (!(yield* hasHash(bytes, hashes.subarray(at * 32, at * 32 + 32))))
        refuse("block_hash_mismatch", file);
      for (const last = end + (counts[at] ?? 0); end < last; end++)
        yield* writeTo(dir, to.files[end] ?? file, to.offsets[end] ?? 0, bytes);
    }
  });
}

function writeTo(dir: Handle, file: ByteString, offset: number, bytes: Uint8Array): StorageRoutine<void> {
  return usingParentDirectory(dir, partsOfPath(file), (directory, name) =>
    writeWithSentinelTime(directory, name, offset, bytes),
  );
}
