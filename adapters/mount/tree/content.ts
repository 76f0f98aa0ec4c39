/**
 * Reads a file of the mounted tree, combining bytes from its local data file, bytes from the version, and zeros for
 * holes.
 */
import { firstBlockOf } from "../../../kernel/index/view.ts";
import type { Answer } from "../file-system.ts";
import type { FileNode, Shown } from "./nodes.ts";
import { partsOf } from "./pieces.ts";

type Bytes = readonly Uint8Array[];
/** Reads the byte range `from` to `to` of a local data file. */
export type ReadLocal = (data: number, from: number, to: number) => Uint8Array;

export function readFile(
  { size, base, local }: FileNode,
  offset: number,
  length: number,
  readLocal: ReadLocal,
): Answer<Bytes> {
  const end = Math.min(offset + length, size);
  const parts = partsOf(local?.pieces ?? [], offset, end);
  // Read local bytes first. Otherwise a disk error could abandon a fetch, whose rejection would then be unhandled.
  const localBytes = parts.map(({ from, to, isLocal }) =>
    isLocal && local !== null ? readLocal(local.data, from, to) : null,
  );
  const answers: Answer<Bytes>[] = [];
  for (const [nth, { from, to }] of parts.entries()) {
    const bytes = localBytes[nth] ?? null;
    if (bytes !== null) {
      answers.push([bytes]);
      continue;
    }
    const baseEnd = Math.max(from, Math.min(to, base?.size ?? 0));
    if (base !== null && baseEnd > from) answers.push(readEntry(base.mounted, base.entry, from, baseEnd));
    if (to > baseEnd) answers.push([new Uint8Array(to - baseEnd)]);
  }
  const [only] = answers;
  if (answers.length === 1 && only !== undefined) return only;
  return answers.some((answer) => answer instanceof Promise)
    ? Promise.all(answers.map(async (answer) => answer)).then((all) => all.flat())
    : (answers as Bytes[]).flat();
}

/** Reads a byte range of a file in a version. The range must lie within the file. */
export function readEntry({ index, version }: Shown, entry: number, from: number, to: number): Answer<Bytes> {
  if (version === null || to <= from) return [];
  const { blockBytes } = index;
  const [first, end] = [Math.floor(from / blockBytes), Math.ceil(to / blockBytes)];
  const start = firstBlockOf(index, entry);
  const blocks = version.read(start + first, end - first, firstBlockOf(index, entry + 1));
  const cut = (pieces: Bytes): Bytes => cutBytes(pieces, from - first * blockBytes, to - from);
  return blocks instanceof Promise ? blocks.then(cut) : cut(blocks);
}

/**
 * Trims a list of buffers to `length` bytes.
 * @param skipped  the number of bytes to drop from the first buffer
 */
function cutBytes(pieces: Bytes, skipped: number, length: number): Bytes {
  const out = [...pieces];
  if (out[0] !== undefined && skipped > 0) out[0] = out[0].subarray(skipped);
  const over = out.reduce((sum, piece) => sum + piece.length, 0) - length;
  const last = out.at(-1);
  if (last !== undefined && over > 0) out[out.length - 1] = last.subarray(0, last.length - over);
  return out;
}
