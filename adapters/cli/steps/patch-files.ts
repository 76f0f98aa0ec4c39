/**
 * Stages the local files for `ciruela patch`: expands directories into individual entries, and copies them to their new
 * paths in a temporary directory.
 */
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
 * A local file, a symbolic link, or the buffered contents of a pipe, which can be read only once. Paths are bytes,
 * because names inside a directory may not be valid UTF-8.
 */
type Local =
  | { readonly kind: "file" | "link"; readonly file: Buffer }
  | { readonly kind: "piped"; readonly file: Buffer; readonly bytes: Uint8Array };

/**
 * A patch expanded into individual index edits, with the local source of each `put` and the change that produced each
 * edit.
 */
export type Expanded = {
  readonly edits: readonly Edit[];
  readonly locals: ReadonlyMap<number, Local>;
  readonly changeOf: readonly number[];
  /** Pipes, sockets and devices found inside a local directory, which are not uploaded. */
  readonly skipped: readonly string[];
  /** Local paths that are not world-readable. */
  readonly closed: readonly string[];
  /** The observed state of each local entry, keyed by edit number. Pipes are excluded. */
  readonly entries: ReadonlyMap<number, LocalEntry>;
  /** The contents of each pipe, keyed by change number, so that a rescan does not read the pipe again. */
  readonly pipes: ReadonlyMap<number, Uint8Array>;
  /** An entry that was removed while its directory was being read, if any. */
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

/**
 * Expands changes into index edits. When rescanning, pass the `previous` expansion so that its pipe contents are
 * reused.
 */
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

/**
 * Expands a path that the user specified. A symbolic link is followed, and a pipe such as `<(command)` is read into
 * memory.
 */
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

/**
 * Adds edits for a local entry, recursing into directories. Pipes, sockets and devices are skipped and reported, as in
 * an upload.
 */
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
 * Copies the local files into a directory, so that later changes do not affect the upload. Returns the path of an entry
 * that has changed since it was expanded, which makes the copies unusable, or null.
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
    if (local === undefined) continue; // Every put edit has a local source.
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

/** Stages the files that legacy servers request from the client even though the previous version contains them. */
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

/** Returns the parent directory of a path, working on bytes because the path may not be valid UTF-8. */
function parentOf(path: Buffer): Buffer {
  return path.subarray(0, path.lastIndexOf(0x2f));
}
