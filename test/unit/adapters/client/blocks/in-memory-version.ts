/** Test fixture: builds a `VersionReader`, with a real index, from a tree of files described in memory. */
import { createHash } from "node:crypto";
import {
  addDirectory,
  addFile,
  addLink,
  build,
  createBuilder,
} from "../../../../../kernel/core/index/builder.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import { ErrnoError } from "../../../../../adapters/process/libc.ts";
import { timesOfSignature } from "../../../../../adapters/mount/tree/versions/mtimes.ts";
import type { DatedVersion } from "../../../../../adapters/mount/tree/overlay-tree.ts";
import type { VersionReader } from "../../../../../adapters/client/blocks/version-reader.ts";
import { printIndex } from "../../../../support/print-index.ts";

/** Description of a directory, a file or a symlink. */
export type FixtureEntry =
  | { readonly directory: Readonly<Record<string, FixtureEntry>> }
  | { readonly bytes: string | Uint8Array; readonly executable?: boolean }
  | { readonly target: string };

export type InMemoryVersion = VersionReader & {
  readonly isClosed: boolean;
  /** Numbers of the blocks that have been read, in order. */
  readonly blocksRead: number[];
};

const BLOCK_BYTES = 32_768;

/** Gives every entry of the version the signature's timestamp as its mtime. */
export function withSignatureTimes(version: VersionReader): DatedVersion {
  return { version, times: timesOfSignature(version.index, version.provenance.timestamp) };
}

function digest(_name: string, bytes: Uint8Array): Uint8Array {
  return createHash("sha512-256").update(bytes).digest();
}

/**
 * Builds a version from the given entries.
 *
 * @param isAsync If true, `read` returns its blocks asynchronously.
 * @param blockBytes Block size. Use a small one to give short files several blocks.
 */
export function createInMemoryVersion(
  root: Readonly<Record<string, FixtureEntry>>,
  timestamp: number,
  isAsync = false,
  blockBytes = BLOCK_BYTES,
): InMemoryVersion {
  const builder = createBuilder("sha512/256", blockBytes);
  const blocks: Uint8Array[] = [];

  function add(entries: Readonly<Record<string, FixtureEntry>>, path: string): void {
    addDirectory(builder, (path === "" ? "/" : path) as ByteString);
    const sorted = Object.entries(entries).toSorted(([a], [b]) => (a < b ? -1 : 1));
    for (const [name, entry] of sorted) {
      if ("target" in entry) addLink(builder, name as ByteString, entry.target as ByteString);
      if (!("bytes" in entry)) continue;
      const bytes = typeof entry.bytes === "string" ? Buffer.from(entry.bytes, "latin1") : entry.bytes;
      addFile(builder, name as ByteString, entry.executable ?? false, bytes.length);
      for (let at = 0; at < bytes.length; at += blockBytes) blocks.push(bytes.subarray(at, at + blockBytes));
    }
    for (const [name, entry] of sorted) if ("directory" in entry) add(entry.directory, `${path}/${name}`);
  }
  add(root, "");

  const body = build(builder);
  for (const [block, bytes] of blocks.entries()) body.hashes.set(digest("", bytes), block * 32);
  const { text, image } = printIndex(body, digest);
  const state = { isClosed: false };
  const blocksRead: number[] = [];
  return {
    index: { ...body, image, textBytes: text.length },
    text,
    times: null,
    provenance: { address: "127.0.0.1:1", timestamp, signers: [], hosts: [], arriving: null } as never,
    blocksRead,
    get isClosed() {
      return state.isClosed;
    },
    read(first, count, end) {
      if (state.isClosed) throw new ErrnoError("EIO");
      if (first + count > end) throw new Error(`blocks up to ${first + count} of a file that ends at ${end}`);
      const found = blocks.slice(first, first + count);
      for (let block = first; block < first + count; block++) blocksRead.push(block);
      return isAsync ? Promise.resolve(found) : found;
    },
    close() {
      state.isClosed = true;
    },
  };
}
