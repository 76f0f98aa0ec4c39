/**
 * Builds a partial upload, as `ciruela mount --write` does: the client has only the blocks that the previous version
 * lacks.
 *
 * The result consists of an index without hashes, and data files that contain only the new blocks.
 */
import {
  addDirectory,
  addFile,
  addLink,
  build,
  createBuilder,
  type IndexBody,
} from "../../../../kernel/core/index/builder.ts";
import { BLOCK_BYTES } from "../../../../kernel/core/index/packed.ts";
import type { PreparedTree, SourceBlockRange } from "../../../../kernel/client/upload/uploader.ts";
import { byteString, type ByteString, concatChunks } from "../../../../kernel/core/base/text.ts";
import type { Crypto } from "../../determinism/cached-crypto.ts";
import type { Content, ContentEntry } from "./generated-trees.ts";

export type PartialUpload = {
  readonly tree: IndexBody;
  /** The content of every block of the tree, in index order. */
  readonly blocks: readonly Uint8Array[];
  readonly runs: readonly SourceBlockRange[];
  readonly files: Content;
};

const CHANGES_DIRECTORY = "changes";

export function buildPartialUpload(
  content: Content,
  before: Content,
  blockBytes = BLOCK_BYTES,
): PartialUpload {
  const builder = createBuilder("blake2b/256", blockBytes, true);
  const existingBlocks = new Set(
    [...before.values()].flatMap((entry) => blocksOf(entry, blockBytes).map(byteString)),
  );
  const blocks: Uint8Array[] = [];
  const ranges: SourceBlockRange[] = [];
  const files = new Map<string, ContentEntry>([[CHANGES_DIRECTORY, { kind: "directory" }]]);
  for (const directory of directoriesOf(content)) {
    addDirectory(builder, `/${directory}` as ByteString);
    for (const [name, entry] of leavesOf(content, directory)) {
      if (entry.kind === "link") addLink(builder, name, entry.target);
      if (entry.kind !== "file") continue;
      const first = addFile(builder, name, entry.executable, entry.bytes.length);
      const fileBlocks = blocksOf(entry, blockBytes);
      blocks.push(...fileBlocks);
      // Start the data file with a padding byte that belongs to no block.
      const chunks: Uint8Array[] = [Uint8Array.of(0)];
      const file = `${CHANGES_DIRECTORY}/${first}`;
      for (const [at, bytes] of fileBlocks.entries()) {
        if (existingBlocks.has(byteString(bytes))) continue;
        const offset = chunks.reduce((sum, { length }) => sum + length, 0);
        ranges.push({ block: first + at, count: 1, file: `/${file}` as ByteString, offset });
        chunks.push(bytes);
      }
      if (chunks.length > 1)
        files.set(file, { kind: "file", bytes: concatChunks(chunks), executable: false });
    }
  }
  return { tree: build(builder), blocks, runs: ranges, files };
}

/** Computes the block hashes of a partial upload, which a real client would already have. */
export function preparedTreeOf({ tree, blocks, runs: ranges }: PartialUpload, crypto: Crypto): PreparedTree {
  for (const [at, bytes] of blocks.entries())
    tree.hashes.set(crypto.digestBytes(tree.hashName, bytes), at * 32);
  return { tree, runs: ranges };
}

/** Returns the directory paths in index order, in which a slash sorts before every other byte. */
function directoriesOf(content: Content): readonly string[] {
  const keys = [...content].flatMap(([path, { kind }]) =>
    kind === "directory" ? [path.replaceAll("/", "\0")] : [],
  );
  return ["", ...keys.toSorted((a, b) => (a < b ? -1 : 1))].map((key) => key.replaceAll("\0", "/"));
}

function leavesOf(content: Content, directory: string): readonly (readonly [ByteString, ContentEntry])[] {
  const prefix = directory === "" ? "" : `${directory}/`;
  return [...content]
    .filter(([path]) => path.startsWith(prefix) && !path.includes("/", prefix.length))
    .map(([path, entry]) => [path.slice(prefix.length) as ByteString, entry] as const)
    .toSorted(([a], [b]) => (a < b ? -1 : 1));
}

function blocksOf(entry: ContentEntry, blockBytes: number): readonly Uint8Array[] {
  if (entry.kind !== "file") return [];
  const { bytes } = entry;
  return Array.from({ length: Math.ceil(bytes.length / blockBytes) }, (_, at) =>
    bytes.subarray(at * blockBytes, (at + 1) * blockBytes),
  );
}
