/**
 * Reads a file of the mounted tree, combining bytes from its local data file, bytes from the version, and zeros for
 * holes.
 */
import { firstBlockOf } from "../../../kernel/core/index/accessors.ts";
import type { MaybePromise } from "../../client/blocks/version-reader.ts";
import type { FileNode, MountedVersion } from "./nodes.ts";
import { splitByLocality } from "./byte-ranges.ts";

type Buffers = readonly Uint8Array[];
/** Reads the byte range `from` to `to` of a local data file. */
export type ReadLocal = (data: number, from: number, to: number) => Uint8Array;

export function readFileNode(
  { size, base, local }: FileNode,
  offset: number,
  length: number,
  readLocal: ReadLocal,
): MaybePromise<Buffers> {
  const end = Math.min(offset + length, size);
  const parts = splitByLocality(local?.pieces ?? [], offset, end);
  // Read the local bytes before fetching from servers. If a local read threw during a fetch, a failure of that fetch
  // would be an unhandled rejection.
  const localBytes = parts.map(({ from, to, isLocal }) =>
    isLocal && local !== null ? readLocal(local.data, from, to) : null,
  );
  const results: MaybePromise<Buffers>[] = [];
  for (const [nth, { from, to }] of parts.entries()) {
    const bytes = localBytes[nth] ?? null;
    if (bytes !== null) {
      results.push([bytes]);
      continue;
    }
    const baseEnd = Math.max(from, Math.min(to, base?.size ?? 0));
    if (base !== null && baseEnd > from)
      results.push(readVersionFile(base.mounted, base.entry, from, baseEnd));
    if (to > baseEnd) results.push([new Uint8Array(to - baseEnd)]);
  }
  const [only] = results;
  if (results.length === 1 && only !== undefined) return only;
  return results.some((result) => result instanceof Promise)
    ? Promise.all(results.map(async (result) => result)).then((all) => all.flat())
    : (results as Buffers[]).flat();
}

/** Reads a byte range of a file in a version. The range must lie within the file. */
export function readVersionFile(
  { index, version }: MountedVersion,
  entry: number,
  from: number,
  to: number,
): MaybePromise<Buffers> {
  if (version === null || to <= from) return [];
  const { blockBytes } = index;
  const [first, end] = [Math.floor(from / blockBytes), Math.ceil(to / blockBytes)];
  const start = firstBlockOf(index, entry);
  const blocks = version.read(start + first, end - first, firstBlockOf(index, entry + 1));
  const trim = (buffers: Buffers): Buffers => trimBuffers(buffers, from - first * blockBytes, to - from);
  return blocks instanceof Promise ? blocks.then(trim) : trim(blocks);
}

/**
 * Trims a list of buffers to `length` bytes.
 * @param skipped  the number of bytes to drop from the first buffer
 */
function trimBuffers(buffers: Buffers, skipped: number, length: number): Buffers {
  const out = [...buffers];
  if (out[0] !== undefined && skipped > 0) out[0] = out[0].subarray(skipped);
  const excess = out.reduce((sum, buffer) => sum + buffer.length, 0) - length;
  const last = out.at(-1);
  if (last !== undefined && excess > 0) out[out.length - 1] = last.subarray(0, last.length - excess);
  return out;
}
