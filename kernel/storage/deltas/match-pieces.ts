/** Searches windows of the old version for the pieces of missing blocks. It writes nothing and verifies nothing. */
import {
  createPieceSearch,
  findPieces,
  PIECE_CHECKSUM_BYTES,
  setWantedPieces,
} from "../../core/delta/piece-checksums.ts";
import type { DiskRequest, PieceMatches } from "../disk-requests.ts";
import { usingBase } from "../io/base-directory.ts";
import type { StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint, orElse } from "../io/syscalls.ts";
import { type OldTree, readOld, usingOldTree } from "./old-tree.ts";

/** Number of blocks searched between checkpoints, which takes a few milliseconds. */
const BLOCKS_PER_CHECKPOINT = 16;

export function* matchPieces(request: DiskRequest<"match_pieces">): StorageRoutine<PieceMatches> {
  const count = request.sums.length / PIECE_CHECKSUM_BYTES;
  const matches: PieceMatches = { windows: new Uint8Array(count), offsets: new Uint32Array(count) };
  const searching = usingBase(request.place, (base) =>
    usingOldTree(base, request.older, (tree) => searchBlocks(tree, request, matches)),
  );
  yield* orElse(undefined, searching);
  return matches;
}

function* searchBlocks(
  tree: OldTree,
  { size, sums, searches }: DiskRequest<"match_pieces">,
  matches: PieceMatches,
): StorageRoutine<void> {
  const search = createPieceSearch(size);
  let first = 0;
  for (const [count, { pieces, windows }] of searches.entries()) {
    if (count % BLOCKS_PER_CHECKPOINT === BLOCKS_PER_CHECKPOINT - 1) yield* checkpoint();
    setWantedPieces(search, sums, first, pieces);
    first += pieces;
    for (const [window, { file, offset, length }] of windows.entries()) {
      if (search.wanted.size === 0) break;
      findPieces(search, yield* readOld(tree, file, offset, length), (piece, at) => {
        matches.windows[piece] = window + 1;
        matches.offsets[piece] = at;
      });
    }
  }
}
