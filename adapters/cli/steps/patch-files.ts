/** The local files of `ciruela patch`: entry by entry, and copied into a temporary folder under their new paths. */
import { chmodSync, mkdirSync, readlinkSync, symlinkSync, writeFileSync } from "node:fs";
import { buffer } from "node:stream/consumers";
import type { Edit, Edited } from "../../../kernel/index/edit.ts";
import type { IndexBody } from "../../../kernel/index/builder.ts";
import { KIND_EXECUTABLE } from "../../../kernel/index/packed.ts";
import type { Requested } from "../../../kernel/index/requested.ts";
import { kindOf, pathOf } from "../../../kernel/index/view.ts";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import { type ByteString, byteString, bytesOf } from "../../../kernel/text.ts";
import { streamOf } from "../../byte-stream.ts";
import { errnoOf } from "../../os-error.ts";
import { isClosed, isTemporary } from "./closed.ts";
import { copyContent } from "./copy-content.ts";
import { awaitSettling, hasChanged, isGone, type LocalEntry, observeLocal } from "./local-snapshot.ts";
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
  /** The local entry of each edit that has one, except pipes. */
  readonly entries: ReadonlyMap<number, LocalEntry>;
  /** The contents of pipes by the number of their change, for the next expansion. */
  readonly pipes: ReadonlyMap<number, Uint8Array>;
  /** An entry that disappeared while its directory was read. */
  readonly vanished: Buffer | null;
};

type Found = {
  readonly edits: Edit[];
  readonly locals: Map<number, Local>;
  readonly skipped: string[];
  readonly closed: string[];
  readonly entries: Map<number, LocalEntry>;
  readonly pipes: Map<number, Uint8Array>;
  vanished: Buffer | null;
};

/** @param previous  an expansion of the same changes whose files have changed since */
export async function expand(
  changes: readonly Change[],
  previous?: Expanded,
): Promise<Result<Expanded, "source">> {
  const found: Found = {
    edits: [],
    locals: new Map(),
    skipped: [],
    closed: [],
    entries: new Map(),
    pipes: new Map(previous?.pipes),
    vanished: null,
  };
  const { edits } = found;
  const changeOf: number[] = [];
  for (const [at, change] of changes.entries()) {
    if (change.kind !== "put") edits.push(change);
    else {
      try {
        await putNamed(Buffer.from(bytesOf(change.local)), change.path, at, found);
      } catch (error) {
        return refused(
          "source",
          `${quoted(textOfPath(change.local))} cannot be read (${errnoOf(error)}): check that it exists and is readable`,
        );
      }
    }
    while (changeOf.length < edits.length) changeOf.push(at);
  }
  return accepted({ ...found, changeOf });
}

/** A path that the user names stands for its contents, also if it is a link or a pipe such as `<(command)`. */
async function putNamed(file: Buffer, path: ByteString, change: number, found: Found): Promise<void> {
  const { edits, locals, pipes } = found;
  const entry = pipes.has(change) ? null : observeLocal(file, true);
  if (entry !== null && (entry.stats.isDirectory() || entry.stats.isFile()))
    return putLocal(entry, path, found, entry.stats.isDirectory() && isTemporary(file.toString()));
  const bytes = pipes.get(change) ?? (await buffer(streamOf(file)));
  pipes.set(change, bytes);
  locals.set(edits.length, { kind: "piped", file, bytes });
  edits.push({ kind: "put", path, executable: false });
}

/** A directory entry by entry; pipes, sockets and devices are skipped and reported, as in an upload. */
function putLocal(entry: LocalEntry, path: ByteString, found: Found, mayBeClosed = false): void {
  const { edits, locals, skipped, closed, entries } = found;
  const { file, stats } = entry;
  const isNamed = !mayBeClosed && isClosed(stats);
  if (isNamed) closed.push(textOfPath(byteString(file)));
  if (stats.isDirectory()) {
    entries.set(edits.length, entry);
    edits.push({ kind: "make_directory", path });
    for (const name of entry.names) {
      const inner = Buffer.concat([file, SLASH, name]);
      try {
        putLocal(observeLocal(inner, false), `${path}/${byteString(name)}` as ByteString, found, isNamed);
      } catch (error) {
        if (!isGone(error)) throw error;
        found.vanished ??= inner;
      }
    }
  } else if (stats.isFile() || stats.isSymbolicLink()) {
    entries.set(edits.length, entry);
    locals.set(edits.length, { kind: stats.isFile() ? "file" : "link", file });
    edits.push({ kind: "put", path, executable: stats.isFile() && (stats.mode & 0o100) !== 0 });
  } else skipped.push(textOfPath(byteString(file)));
}

/**
 * Copies the local files into a directory, so that later changes do not affect the upload. Returns a local entry that has changed
 * since `expand`, which makes the copies unusable, or null.
 */
export async function stagePuts(
  { puts }: Edited,
  { locals, entries, vanished }: Expanded,
  folder: string,
  attempt = 1,
): Promise<Result<Buffer | null, "source" | "local_disk">> {
  if (vanished !== null) return accepted(vanished);
  const copies = new Map<number, Buffer>();
  for (const { edit, path, executable } of puts) {
    const local = locals.get(edit);
    if (local === undefined) continue; // each edit that puts has one
    const target = Buffer.concat([Buffer.from(folder), bytesOf(path)]);
    copies.set(edit, target);
    try {
      await copyLocal(local, target, executable);
    } catch (error) {
      if (isOfWriting(error)) return refused("local_disk", temporarySentence(error));
      const changed = firstChanged(entries, new Map());
      return changed.ok && changed.value !== null ? changed : notCopied(local.file, error);
    }
  }
  await awaitSettling(attempt);
  return firstChanged(entries, copies);
}

async function copyLocal(local: Local, target: Buffer, executable: boolean): Promise<void> {
  mkdirSync(parentOf(target), { recursive: true });
  if (local.kind === "link") return symlinkSync(readlinkSync(local.file, { encoding: "buffer" }), target);
  if (local.kind === "piped") writeFileSync(target, local.bytes);
  else await copyContent(local.file, target);
  chmodSync(target, executable ? 0o755 : 0o644);
}

function firstChanged(
  entries: Expanded["entries"],
  copies: ReadonlyMap<number, Buffer>,
): Result<Buffer | null, "source"> {
  for (const [edit, entry] of entries) {
    try {
      if (hasChanged(entry, copies.get(edit))) return accepted(entry.file);
    } catch (error) {
      return notCopied(entry.file, error);
    }
  }
  return accepted(null);
}

function notCopied(file: Buffer, error: unknown): Result<never, "source"> {
  return refused(
    "source",
    `${quoted(textOfPath(byteString(file)))} cannot be copied (${errnoOf(error)}): check that it exists and is readable`,
  );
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
