/** Test fixture: builds a `Version`, with a real index, from a tree of files described in memory. */
import { createHash } from "node:crypto";
import { addDirectory, addFile, addLink, build, createBuilder } from "../../../kernel/index/builder.ts";
import type { ByteString } from "../../../kernel/text.ts";
import { ErrnoError } from "../../../adapters/disk/libc.ts";
import { timesOfSignature } from "../../../adapters/mount/tree/times.ts";
import type { DatedVersion } from "../../../adapters/mount/tree/tree.ts";
import type { Version } from "../../../adapters/mount/version.ts";
import { printIndex } from "../../print-index.ts";

/** Description of a directory, a file or a symlink. */
export type Made =
  | { readonly directory: Readonly<Record<string, Made>> }
  | { readonly bytes: string | Uint8Array; readonly executable?: boolean }
  | { readonly target: string };

export type MadeVersion = Version & {
  readonly isClosed: boolean;
  /** Numbers of the blocks that have been read, in order. */
  readonly blocksRead: number[];
};

const BLOCK_BYTES = 32_768;

/** Gives every entry of the version the signature's timestamp as its mtime. */
export function dated(version: Version): DatedVersion {
  return { version, times: timesOfSignature(version.index, version.origin.timestamp) };
}

function digest(_name: string, bytes: Uint8Array): Uint8Array {
  return createHash("sha512-256").update(bytes).digest();
}

/**
 * Builds a version from the given entries.
 *
 * @param late If true, `read` returns its blocks asynchronously.
 * @param blockBytes Block size. Use a small one to give short files several blocks.
 */
export function madeVersion(
  root: Readonly<Record<string, Made>>,
  timestamp: number,
  late = false,
  blockBytes = BLOCK_BYTES,
): MadeVersion {
  const builder = createBuilder("sha512/256", blockBytes);
  const blocks: Uint8Array[] = [];

  function add(names: Readonly<Record<string, Made>>, path: string): void {
    addDirectory(builder, (path === "" ? "/" : path) as ByteString);
    const sorted = Object.entries(names).toSorted(([a], [b]) => (a < b ? -1 : 1));
    for (const [name, made] of sorted) {
      if ("target" in made) addLink(builder, name as ByteString, made.target as ByteString);
      if (!("bytes" in made)) continue;
      const bytes = typeof made.bytes === "string" ? Buffer.from(made.bytes, "latin1") : made.bytes;
      addFile(builder, name as ByteString, made.executable ?? false, bytes.length);
      for (let at = 0; at < bytes.length; at += blockBytes) blocks.push(bytes.subarray(at, at + blockBytes));
    }
    for (const [name, made] of sorted) if ("directory" in made) add(made.directory, `${path}/${name}`);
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
    origin: { address: "127.0.0.1:1", timestamp, signers: [], hosts: [], arriving: null } as never,
    blocksRead,
    get isClosed() {
      return state.isClosed;
    },
    read(first, count, end) {
      if (state.isClosed) throw new ErrnoError("EIO");
      if (first + count > end) throw new Error(`blocks up to ${first + count} of a file that ends at ${end}`);
      const found = blocks.slice(first, first + count);
      for (let block = first; block < first + count; block++) blocksRead.push(block);
      return late ? Promise.resolve(found) : found;
    },
    close() {
      state.isClosed = true;
    },
  };
}
