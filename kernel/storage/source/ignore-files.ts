/**
 * Reads the ignore files that a source walk finds, and applies exclusions to the entries of the scan cache.
 *
 * The cache holds only what an earlier walk included, and that walk may have had other patterns. Two rules keep it
 * correct: every cached name is tested against the current patterns, and a directory with an excluded entry is marked
 * as uncacheable, so that the next walk lists it again.
 */
import type { ByteString } from "../../core/base/text.ts";
import { baseNameOf, compareName } from "../../core/index/accessors.ts";
import { refuse } from "../io/storage-error.ts";
import { type FileName, FsFailure, type Handle, type StorageRoutine } from "../io/syscall-types.ts";
import { openFile, read, stat, statName, unless, using } from "../io/syscalls.ts";
import {
  type Exclusions,
  IGNORE_FILE_BYTES_MAX,
  IGNORE_FILE_NAME,
  type NameFilter,
  parseIgnoreFile,
} from "./exclusions.ts";
import type { ComparedDirectory } from "./scan-cache.ts";

const NAME = IGNORE_FILE_NAME as string as FileName;

/**
 * Adds the directory's ignore file to `exclusions`, and returns the filter for its entries. Cached entries that are now
 * excluded are marked as changed, so that the walk examines them instead of copying them.
 *
 * @param names the directory's listing, or null if it is the cached one
 */
export function* enterDirectory(
  dir: Handle,
  prefix: ByteString,
  names: readonly FileName[] | null,
  compared: ComparedDirectory | null,
  exclusions: Exclusions | null,
): StorageRoutine<NameFilter | null> {
  if (exclusions === null) return null;
  if (names?.includes(NAME) ?? (compared !== null && hasCachedIgnoreFile(compared)))
    exclusions.addFile(prefix, yield* readIgnoreFile(dir, prefix));
  const filter = exclusions.filterIn(prefix);
  if (filter === null || compared === null) return filter;
  const { tree, entry, same } = compared;
  for (let nth = 1; nth < same.length; nth++)
    if (same[nth] === 1 && filter(baseNameOf(tree, entry + nth), false) === "excluded") same[nth] = 0;
  return filter;
}

function hasCachedIgnoreFile({ tree, entry, end }: ComparedDirectory): boolean {
  for (let at = entry + 1; at < end; at++) {
    const order = compareName(tree, at, NAME);
    if (order >= 0) return order === 0;
  }
  return false;
}

/** Fails on a file that cannot be used, because continuing without it would publish what it excludes. */
function* readIgnoreFile(dir: Handle, prefix: ByteString): StorageRoutine<readonly ByteString[]> {
  const path = prefix + NAME;
  const invalid = (problem: string): never => refuse("ignore_file", `${path} ${problem}`);
  try {
    const found = yield* unless("missing", statName(dir, NAME));
    if (found === null) return refuse("source_changed", path);
    if (found.kind === "directory") return [];
    if (found.kind === "link") return invalid("is a symbolic link: replace it with a copy of its target");
    if (found.kind !== "file") return invalid("is not a regular file: remove it");
    const lines = parseIgnoreFile(yield* using(openFile(dir, NAME), readUpToLimit));
    return typeof lines === "string" ? invalid(lines) : lines;
  } catch (failure) {
    if (!(failure instanceof FsFailure)) throw failure;
    if (failure.code === "missing") return refuse("source_changed", path);
    return invalid(`cannot be read (${failure.code}): check its permissions`);
  }
}

function* readUpToLimit(file: Handle): StorageRoutine<Uint8Array> {
  const { size } = yield* stat(file);
  return yield* read(file, 0, Math.min(size, IGNORE_FILE_BYTES_MAX + 1));
}
