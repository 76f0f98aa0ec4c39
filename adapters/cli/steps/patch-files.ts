/** The local files of `ciruela patch`: entry by entry, and copied into a temporary folder under their new paths. */
import {
  chmodSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  type Stats,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { buffer } from "node:stream/consumers";
import type { Edit, Edited } from "../../../kernel/index/edit.ts";
import type { IndexBody } from "../../../kernel/index/builder.ts";
import { KIND_EXECUTABLE } from "../../../kernel/index/packed.ts";
import type { Requested } from "../../../kernel/index/requested.ts";
import { kindOf, pathOf } from "../../../kernel/index/view.ts";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import { type ByteString, byteString, bytesOf, compareBytes } from "../../../kernel/text.ts";
import { streamOf } from "../../byte-stream.ts";
import { errnoOf } from "../../os-error.ts";
import { isClosed, isTemporary } from "./closed.ts";
import { copyContent } from "./copy-content.ts";
import type { Change } from "./patch-changes.ts";
import { isOfWriting, temporarySentence } from "./temporary.ts";
import { quoted, textOfPath } from "../output/text.ts";
import type { Copy } from "./version-blocks.ts";

const SLASH = Buffer.from("/");

/**
 * A local file to copy, a link, or the contents of a pipe, which can be read once. The name is bytes: below a directory it
 * may not be UTF-8.
 */
type Local =
  | { readonly kind: "file" | "link"; readonly file: Buffer }
  | { readonly kind: "piped"; readonly file: Buffer; readonly bytes: Uint8Array };

/** Edits for the kernel, with the local file of each `put`, and for each edit the change that it comes from. */
export type Expanded = {
  readonly edits: readonly Edit[];
  readonly locals: ReadonlyMap<number, Local>;
  readonly changeOf: readonly number[];
  /** Local names that are not uploaded: pipes, sockets and devices below a directory. */
  readonly skipped: readonly string[];
  /** Local names that other users may not read. */
  readonly closed: readonly string[];
};

type Found = {
  readonly edits: Edit[];
  readonly locals: Map<number, Local>;
  readonly skipped: string[];
  readonly closed: string[];
};

export async function expand(changes: readonly Change[]): Promise<Result<Expanded, "source">> {
  const found: Found = { edits: [], locals: new Map(), skipped: [], closed: [] };
  const { edits } = found;
  const changeOf: number[] = [];
  for (const [at, change] of changes.entries()) {
    if (change.kind !== "put") edits.push(change);
    else {
      try {
        await putNamed(Buffer.from(bytesOf(change.local)), change.path, found);
      } catch (error) {
        return refused(
          "source",
          `${quoted(textOfPath(change.local))} cannot be read (${errnoOf(error)}): name a readable file`,
        );
      }
    }
    while (changeOf.length < edits.length) changeOf.push(at);
  }
  return accepted({ ...found, changeOf });
}

/** A path that the user names stands for its contents, also if it is a link or a pipe such as `<(command)`. */
async function putNamed(file: Buffer, path: ByteString, found: Found): Promise<void> {
  const stats = statSync(file);
  if (stats.isDirectory() || stats.isFile())
    return putLocal(file, stats, path, found, stats.isDirectory() && isTemporary(file.toString()));
  const { edits, locals } = found;
  locals.set(edits.length, { kind: "piped", file, bytes: await buffer(streamOf(file)) });
  edits.push({ kind: "put", path, executable: false });
}

/** A directory entry by entry; pipes, sockets and devices are skipped and reported, as in an upload. */
function putLocal(file: Buffer, stats: Stats, path: ByteString, found: Found, mayBeClosed = false): void {
  const { edits, locals, skipped, closed } = found;
  const isNamed = !mayBeClosed && isClosed(stats);
  if (isNamed) closed.push(textOfPath(byteString(file)));
  if (stats.isDirectory()) {
    edits.push({ kind: "make_directory", path });
    for (const name of readdirSync(file, { encoding: "buffer" }).toSorted(compareBytes)) {
      const inner = Buffer.concat([file, SLASH, name]);
      putLocal(inner, lstatSync(inner), `${path}/${byteString(name)}` as ByteString, found, isNamed);
    }
  } else if (stats.isFile() || stats.isSymbolicLink()) {
    locals.set(edits.length, { kind: stats.isFile() ? "file" : "link", file });
    edits.push({ kind: "put", path, executable: stats.isFile() && (stats.mode & 0o100) !== 0 });
  } else skipped.push(textOfPath(byteString(file)));
}

/** Copies the local files into a folder, so that a file that changes during the upload is not uploaded in part. */
export async function stagePuts(
  { puts }: Edited,
  { locals }: Expanded,
  folder: string,
): Promise<Result<true, "source" | "local_disk">> {
  for (const { edit, path, executable } of puts) {
    const local = locals.get(edit);
    if (local === undefined) continue; // each edit that puts has one
    const target = Buffer.concat([Buffer.from(folder), bytesOf(path)]);
    try {
      mkdirSync(parentOf(target), { recursive: true });
      if (local.kind === "link") {
        symlinkSync(readlinkSync(local.file, { encoding: "buffer" }), target);
        continue;
      }
      if (local.kind === "piped") writeFileSync(target, local.bytes);
      else await copyContent(local.file, target);
      chmodSync(target, executable ? 0o755 : 0o644);
    } catch (error) {
      if (isOfWriting(error)) return refused("local_disk", temporarySentence(error));
      return refused(
        "source",
        `${quoted(textOfPath(byteString(local.file)))} cannot be copied (${errnoOf(error)}): name a readable file`,
      );
    }
  }
  return accepted(true);
}

/** Writes files that the client gives though the version before has them, beside those that are put. */
export async function stageRequested(
  tree: IndexBody,
  files: readonly Requested[],
  folder: string,
  copy: Copy,
): Promise<void> {
  for (const { entry, blocks } of files) {
    const target = Buffer.concat([Buffer.from(folder), bytesOf(pathOf(tree, entry))]);
    mkdirSync(parentOf(target), { recursive: true });
    await copy(
      target,
      blocks.map(({ before }) => before),
    );
    chmodSync(target, kindOf(tree, entry) === KIND_EXECUTABLE ? 0o755 : 0o644);
  }
}

/** The part of a path, which may not be UTF-8, up to its last slash. */
function parentOf(path: Buffer): Buffer {
  return path.subarray(0, path.lastIndexOf(0x2f));
}
