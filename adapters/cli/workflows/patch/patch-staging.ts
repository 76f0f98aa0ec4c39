/**
 * Stages the local files for `ciruela patch`: expands directories into individual entries, and copies them to their new
 * paths in a temporary directory.
 */
import { type PathLike, readlinkSync, symlinkSync, writeFileSync } from "node:fs";
import { buffer } from "node:stream/consumers";
import type { TreeEdit, EditResult } from "../../../../kernel/core/index/trees/edit.ts";
import { type Result, okResult, errorResult } from "../../../../kernel/core/base/result.ts";
import { type ByteString, byteString, bytesOf } from "../../../../kernel/core/base/text.ts";
import { openReadStream } from "../../../process/io/open-read-stream.ts";
import { errnoOf } from "../../../process/io/os-error.ts";
import { isPrivateEntry, isTemporaryDirectory } from "../../../client/local/permission-exposure.ts";
import { IgnoreFileError, type TreeFilter, type TreeFilterFactory } from "./tree-filter.ts";
import {
  awaitSettling,
  copyContent,
  findChangedEntry,
  isMissingEntryError,
  type LocalChange,
  type LocalEntry,
  isPipe,
  observeLocalEntry,
} from "./local-snapshot.ts";
import type { PatchChange } from "./patch-changes.ts";
import { isWriteError, formatTemporaryFileError } from "../../../client/local/temporary-directory.ts";
import { quoted, textOfPath } from "../../../client/report/text-formatting.ts";
import { setExecutable } from "../../../disk/portable/file-modes.ts";
import { createPathStager, UnstageablePath } from "../../../client/local/staged-paths.ts";
import { checkNamedFile, describeEmptyPipe } from "../../../client/local/incomplete-files.ts";
import type { NamedFile } from "../../../client/local/rewritten-warnings.ts";
import type { SourceRefusal } from "../../../client/local/source-exclusions.ts";

const SLASH = Buffer.from("/");

/**
 * A local file, a symbolic link, or the buffered contents of a pipe, which can be read only once. Paths are bytes,
 * because names inside a directory may not be valid UTF-8.
 */
type LocalSource =
  | { readonly kind: "file" | "link"; readonly file: Buffer }
  | { readonly kind: "piped"; readonly file: Buffer; readonly bytes: Uint8Array };

/**
 * A patch expanded into individual index edits, with the local source of each `put` and the change that produced each
 * edit.
 */
export type ExpandedPatch = {
  readonly edits: readonly TreeEdit[];
  readonly locals: ReadonlyMap<number, LocalSource>;
  readonly changeOf: readonly number[];
  /** Pipes, sockets and devices found inside a local directory, which are not uploaded. */
  readonly skipped: readonly string[];
  /** Local paths that are not world-readable. */
  readonly closed: readonly string[];
  /** The file metadata seen when each local entry was read, keyed by the number of its edit. Pipes are excluded. */
  readonly entries: ReadonlyMap<number, LocalEntry>;
  /** The contents of each pipe, keyed by change number, so that a rescan does not read the pipe again. */
  readonly pipes: ReadonlyMap<number, Uint8Array>;
  /** An entry that was removed while its directory was being read, if any. */
  readonly vanished: Buffer | null;
  /** The files and pipes that the changes name themselves, which no tree filter has seen. */
  readonly named: readonly NamedFile[];
  /** True if a change puts a local directory. */
  readonly hasDirectory: boolean;
};

type ExpansionState = {
  readonly filterTree: TreeFilterFactory | undefined;
  readonly edits: TreeEdit[];
  readonly locals: Map<number, LocalSource>;
  readonly skipped: string[];
  readonly allowEmpty: boolean;
  readonly named: NamedFile[];
  readonly closed: string[];
  readonly refusals: SourceRefusal[];
  readonly entries: Map<number, LocalEntry>;
  readonly pipes: Map<number, Uint8Array>;
  vanished: Buffer | null;
};

/**
 * Expands changes into index edits. When rescanning, pass the `previous` expansion so that its pipe contents are
 * reused.
 *
 * @param filterTree applies exclusions inside each directory that a change names
 */
export async function expandPatch(
  changes: readonly PatchChange[],
  previous?: ExpandedPatch,
  filterTree?: TreeFilterFactory,
  allowEmpty = false,
): Promise<Result<ExpandedPatch, "source"> | SourceRefusal> {
  const expansion: ExpansionState = {
    filterTree,
    allowEmpty,
    named: [],
    edits: [],
    locals: new Map(),
    skipped: [],
    closed: [],
    refusals: [],
    entries: new Map(),
    pipes: new Map(previous?.pipes),
    vanished: null,
  };
  const { edits } = expansion;
  const changeOf: number[] = [];
  for (const [at, change] of changes.entries()) {
    if (change.kind !== "put") edits.push(change);
    else {
      try {
        await expandNamedPath(Buffer.from(bytesOf(change.local)), change.path, at, expansion);
      } catch (error) {
        if (error instanceof IgnoreFileError) return errorResult("source", error.message);
        return errorResult(
          "source",
          `${quoted(textOfPath(change.local))} cannot be read (${errnoOf(error)}): check that it exists and is readable`,
        );
      }
    }
    while (changeOf.length < edits.length) changeOf.push(at);
  }
  const [refusal] = expansion.refusals;
  if (refusal !== undefined)
    return { ...refusal, detail: expansion.refusals.map(({ detail }) => detail).join("; ") };
  const hasDirectory = [...expansion.entries.values()].some(({ stats }) => stats.isDirectory());
  return okResult({ ...expansion, changeOf, hasDirectory });
}

/**
 * Expands a path that the user specified. A symbolic link is followed, and a pipe such as `<(command)` is read into
 * memory.
 */
async function expandNamedPath(
  file: Buffer,
  path: ByteString,
  change: number,
  expansion: ExpansionState,
): Promise<void> {
  const { edits, locals, pipes } = expansion;
  const entry = pipes.has(change) ? null : observeLocalEntry(file, true);
  const name = quoted(textOfPath(byteString(file)));
  if (entry?.stats.isFile() === true) {
    const refusal = checkNamedFile(file, name);
    if (refusal !== null) expansion.refusals.push(errorResult("broken_source", refusal));
    expansion.named.push({ path, size: entry.stats.size, content: file.toString() });
    return expandEntry(entry, path, expansion, null);
  }
  if (entry?.stats.isDirectory() === true) {
    const filter = expansion.filterTree?.(file, path) ?? null;
    expandEntry(entry, path, expansion, filter, isTemporaryDirectory(file.toString()));
    const refusal = filter?.finish() ?? null;
    if (refusal !== null) expansion.refusals.push(refusal);
    return;
  }
  const bytes = pipes.get(change) ?? (await buffer(openReadStream(file)));
  pipes.set(change, bytes);
  if (entry !== null && isPipe(entry.stats) && bytes.length === 0 && !expansion.allowEmpty)
    expansion.refusals.push(errorResult("broken_source", describeEmptyPipe(name)));
  expansion.named.push({ path, size: bytes.length, content: bytes });
  locals.set(edits.length, { kind: "piped", file, bytes });
  edits.push({ kind: "put", path, executable: false });
}

/**
 * Adds edits for a local entry, recursing into directories. Pipes, sockets and devices are skipped and reported, as in
 * an upload.
 */
function expandEntry(
  entry: LocalEntry,
  path: ByteString,
  expansion: ExpansionState,
  filter: TreeFilter | null,
  suppressPrivateWarning = false,
): void {
  const { edits, locals, skipped, closed, entries } = expansion;
  const { file, stats } = entry;
  const isReportedPrivate = !suppressPrivateWarning && isPrivateEntry(stats);
  if (isReportedPrivate) closed.push(textOfPath(byteString(file)));
  if (stats.isDirectory()) {
    const included = { ...entry, ...filter?.screen(file, entry.names) };
    entries.set(edits.length, included);
    edits.push({ kind: "make_directory", path });
    for (const name of included.names) {
      const inner = Buffer.concat([file, SLASH, name]);
      try {
        expandEntry(
          observeLocalEntry(inner, false),
          `${path}/${byteString(name)}` as ByteString,
          expansion,
          filter,
          isReportedPrivate,
        );
      } catch (error) {
        if (!isMissingEntryError(error)) throw error;
        expansion.vanished ??= inner;
      }
    }
  } else if (stats.isFile() || stats.isSymbolicLink()) {
    entries.set(edits.length, entry);
    locals.set(edits.length, { kind: stats.isFile() ? "file" : "link", file });
    edits.push({ kind: "put", path, executable: stats.isFile() && (stats.mode & 0o100) !== 0 });
  } else skipped.push(textOfPath(byteString(file)));
}

/**
 * Copies the local files into a directory, so that later changes do not affect the upload. Returns an entry
 * that has changed since it was expanded, which makes the copies unusable, or null.
 */
export async function stagePatchFiles(
  { puts }: EditResult,
  { locals, entries, vanished }: ExpandedPatch,
  directory: string,
  attempt = 1,
): Promise<Result<LocalChange | null, "source" | "local_disk">> {
  if (vanished !== null) return okResult({ file: vanished });
  const copies = new Map<number, PathLike>();
  const stagePath = createPathStager(directory);
  for (const { edit, path, executable } of puts) {
    const local = locals.get(edit);
    if (local === undefined) continue; // Every put edit has a local source.
    try {
      const target = stagePath(path);
      copies.set(edit, target);
      await copyLocal(local, target, executable);
    } catch (error) {
      if (error instanceof UnstageablePath) return errorResult("local_disk", error.message);
      if (isWriteError(error)) return errorResult("local_disk", formatTemporaryFileError(error));
      const changed = await checkEntries(entries, new Map());
      return changed.ok && changed.value !== null ? changed : copyError(local.file, error);
    }
  }
  await awaitSettling(attempt);
  return checkEntries(entries, copies);
}

async function copyLocal(local: LocalSource, target: PathLike, executable: boolean): Promise<void> {
  if (local.kind === "link") return symlinkSync(readlinkSync(local.file, { encoding: "buffer" }), target);
  if (local.kind === "piped") writeFileSync(target, local.bytes);
  else await copyContent(local.file, target);
  setExecutable(target, executable);
}

async function checkEntries(
  entries: ExpandedPatch["entries"],
  copies: ReadonlyMap<number, PathLike>,
): Promise<Result<LocalChange | null, "source">> {
  const failed = await findChangedEntry(
    [...entries].map(([edit, entry]) => ({ entry, copy: copies.get(edit) })),
  );
  return failed?.error === undefined ? okResult(failed) : copyError(failed.file, failed.error);
}

function copyError(file: Buffer, error: unknown): Result<never, "source"> {
  return errorResult(
    "source",
    `${quoted(textOfPath(byteString(file)))} cannot be copied (${errnoOf(error)}): check that it exists and is readable`,
  );
}
