/**
 * Converts a configured directory between the layouts of `io/trees.ts`, before its recovery.
 *
 *   off   exchange each link with its tree, move the hidden trees to the base directory, flush, delete the record
 *   on    write the record, and move the hidden trees to the versions directory; recovery then links the live trees
 *
 * The record, `layouts/KEY` in the database, stores the versions directory while any tree may be in it. Every step is one
 * atomic rename, so no path is ever missing, and an interrupted conversion can be repeated or reversed.
 */
import { byteStringOfText, textOfByteString } from "../../core/base/text.ts";
import { encodeCbor } from "../../core/wire/cbor/codec.ts";
import { decodeFile, struct } from "../../core/wire/cbor/schema.ts";
import { text, unsigned } from "../../core/wire/cbor/value-codecs.ts";
import type { DiskRequest, VersionsDirectory } from "../disk-requests.ts";
import { readBoundedFile, replaceFile } from "../io/atomic-file.ts";
import { usingBaseAt } from "../io/base-directory.ts";
import {
  FOREIGN_PREFIX,
  LAYOUTS,
  PIN_PREFIX,
  parseVersionName,
  SIGNATURES,
  TEMPORARY_PREFIX,
} from "../io/on-disk-names.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import {
  barrier,
  checkpoint,
  imagesRoot,
  list,
  rename,
  statName,
  sync,
  unless,
  unlink,
  usingMadePath,
  usingPath,
} from "../io/syscalls.ts";
import { type Base, detachTree, hiddenTree, linkTargetOf, liveTree, locateTree } from "../io/trees.ts";

const RECORD = struct({ root: text, link: text, levels: unsigned });
const RECORD_BYTES_MAX = 16 * 1024;
const TAG = "layout";

type Layout = VersionsDirectory & { readonly levels: number };

export function* convertLayout(db: Handle, request: DiskRequest<"adopt">): StorageRoutine<true> {
  const { root, versions, numLevels: levels } = request;
  const key = byteStringOfText(request.key) as FileName;
  const stored = yield* readLayout(db, key);
  // The links stay valid if both directories have moved together.
  const isKept = stored?.link === versions?.link && stored?.levels === levels;
  if (stored !== null && !isKept && (yield* leaveVersionsDirectory(root, stored)))
    yield* usingPath(db, [LAYOUTS], function* (dir) {
      yield* unlink(dir, key);
      yield* sync(dir);
    });
  if (versions === undefined) return true;
  const bytes = encodeCbor(RECORD.encode({ root: versions.root, link: versions.link, levels }));
  // A process that was killed may have left an equal record unflushed.
  yield* usingMadePath(db, [LAYOUTS], (dir) =>
    isKept && stored?.root === versions.root ? sync(dir) : replaceFile(dir, key, bytes, TAG),
  );
  const bases = yield* unless(
    "missing",
    usingPath(db, [SIGNATURES, key], (dir) => listBases(dir, levels - 1)),
  );
  for (const names of bases ?? []) {
    // Recovery reports a base directory that it cannot open, and continues with the others.
    const opening = usingBaseAt(request, names, "fail", ({ live }) => list(live));
    const entries = yield* unless("missing", unless("not_a_directory", unless("not_permitted", opening)));
    const hidden = (entries ?? []).filter((name) => name.startsWith(TEMPORARY_PREFIX));
    if (hidden.length > 0) yield* usingBaseAt(request, names, "fail", hideNames.bind(null, hidden));
  }
  return true;
}

function* readLayout(db: Handle, key: FileName): StorageRoutine<Layout | null> {
  const reading = usingPath(db, [LAYOUTS], (dir) => readBoundedFile(dir, key, RECORD_BYTES_MAX));
  const contents = yield* unless("missing", reading);
  return contents?.kind === "bytes" ? decodeLayout(contents.bytes) : null;
}

export function decodeLayout(bytes: Uint8Array): Layout | null {
  const record = decodeFile(RECORD, bytes);
  return record && { ...record, root: record.root as RootName };
}

/** Lists the directories that lie `depth` levels below `dir`. */
function* listBases(dir: Handle, depth: number): StorageRoutine<readonly (readonly FileName[])[]> {
  if (depth <= 0) return [[]];
  const bases: (readonly FileName[])[] = [];
  for (const name of yield* list(dir)) {
    if ((yield* statName(dir, name)).kind !== "directory") continue;
    for (const names of yield* usingPath(dir, [name], (inner) => listBases(inner, depth - 1)))
      bases.push([name, ...names]);
  }
  return bases;
}

function* hideNames(
  names: readonly FileName[],
  base: Base,
  parents: readonly Handle[],
): StorageRoutine<void> {
  yield* barrier(parents);
  yield* moveAll(names, base.live, base.hidden);
  yield* barrier([base.live, base.hidden]);
}

/** A name that is taken, is a mount point or is another user's foreign tree stays where it is. */
function* moveAll(names: readonly FileName[], from: Handle, to: Handle): StorageRoutine<void> {
  for (const name of names) {
    const moving = unless("exists", unless("busy", rename(from, name, to, name, "keep")));
    yield* name.startsWith(FOREIGN_PREFIX) ? unless("not_permitted", moving) : moving;
    yield* checkpoint();
  }
}

/** Returns false if the versions directory is missing, because its volume may return. */
function* leaveVersionsDirectory(root: RootName, layout: Layout): StorageRoutine<boolean> {
  yield* imagesRoot(root);
  const top = yield* unless("missing", imagesRoot(layout.root));
  if (top === null) return false;
  for (const names of yield* listBases(top, layout.levels - 1))
    yield* usingBaseAt({ root, versions: layout }, names, "create", emptyVersionsDirectory);
  return true;
}

function* emptyVersionsDirectory(base: Base, parents: readonly Handle[]): StorageRoutine<void> {
  yield* barrier([base.live, ...parents]);
  for (const entry of yield* list(base.live)) {
    const name = entry.startsWith(TEMPORARY_PREFIX) ? null : textOfByteString(entry);
    const found = name === null ? null : yield* locateTree(base, liveTree(name));
    if (name !== null && found?.isLinked === true) yield* detachTree(base, liveTree(name), found.entry);
    yield* checkpoint();
  }
  const names = yield* list(base.hidden);
  const hidden = names.filter((name) => name.startsWith(TEMPORARY_PREFIX));
  for (const entry of hidden) {
    const target = (yield* linkTargetOf(base.hidden, entry)) ?? "";
    const real = target.slice(target.lastIndexOf("/") + 1) as FileName;
    if (target === `${base.linkPrefix}${real}` && parseVersionName(real) !== null)
      yield* detachTree(base, hiddenTree("", entry), real);
  }
  for (const name of yield* list(base.hidden)) {
    const isOwn = name.startsWith(PIN_PREFIX) || parseVersionName(name) !== null;
    if (name.startsWith(TEMPORARY_PREFIX)) yield* moveAll([name], base.hidden, base.live);
    else if (isOwn && (yield* statName(base.hidden, name)).kind === "link") yield* unlink(base.hidden, name);
  }
  yield* barrier([base.live, base.hidden]);
}
