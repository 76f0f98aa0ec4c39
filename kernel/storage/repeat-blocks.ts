/** Copies blocks that a stage already has to the other positions in the image with identical content. */
import type { ByteString } from "../text.ts";
import { usingTree } from "./base-directory.ts";
import { hasHash, inFolder, readPart, usingFileAt, writeMarked } from "./block.ts";
import type { Handle, StorageProgram } from "./call.ts";
import { partsOfPath } from "./names.ts";
import { refuse } from "./refusal.ts";
import type { DiskRequest } from "./request.ts";

type Repeat = DiskRequest<"repeat_blocks">;

export function* repeatBlocks(asked: Repeat): StorageProgram<void> {
  const { place, stage } = asked;
  yield* usingTree(place, stage, (dir) => repeatIn(dir, asked));
}

/**
 * Copies the blocks one at a time, to limit memory. Each is verified again, because its file may have changed since it
 * was written.
 */
function* repeatIn(
  dir: Handle,
  { files, offsets, lengths, hashes, counts, to }: Repeat,
): StorageProgram<void> {
  let end = 0;
  for (const [at, file] of files.entries()) {
    const [offset = 0, length = 0] = [offsets[at], lengths[at]];
    const bytes = yield* usingFileAt(dir, partsOfPath(file), (handle) => readPart(handle, offset, length));
    if (!(yield* hasHash(bytes, hashes.subarray(at * 32, at * 32 + 32)))) refuse("block_hash_mismatch", file);
    for (const last = end + (counts[at] ?? 0); end < last; end++)
      yield* writeTo(dir, to.files[end] ?? file, to.offsets[end] ?? 0, bytes);
  }
}

function writeTo(dir: Handle, file: ByteString, offset: number, bytes: Uint8Array): StorageProgram<void> {
  return inFolder(dir, partsOfPath(file), (folder, name) => writeMarked(folder, name, offset, bytes));
}
