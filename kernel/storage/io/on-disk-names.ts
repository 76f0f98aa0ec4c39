/**
 * On-disk file and directory names. Any name that 0.6.12 also uses must stay the same as in 0.6.12.
 *
 * Each name is a single path component. The database stores indexes in `indexes/<first two digits>/` and state files in
 * `signatures/<key>/<parts>/`. An image lives at the components of its virtual path below the configured directory.
 */
import { blake2b } from "@noble/hashes/blake2.js";
import { assert } from "../../core/base/assert.ts";
import { type ImageId, type VPath, keyOf, suffixOf } from "../../core/model/ids.ts";
import { type ByteString, byteStringOfText, bytesOf, toHex } from "../../core/base/text.ts";
import { FILE_NAME_BYTES_MAX, type FileName, FsFailure, parseFileName } from "./syscall-types.ts";

/** Returns the path from the database root to the directory that holds an image's state files. */
export function statePathOf(path: VPath): readonly FileName[] {
  return [...keyPathOf(path), ...basePathOf(path)];
}

/** Returns the path from the database root to the state directory of a base directory, or of one of its ancestors. */
export function stateDirectory(directory: VPath): readonly FileName[] {
  return [...keyPathOf(directory), ...directoriesBelowRoot(directory)];
}

/** Returns the path from the configured directory to the directory with this virtual path. */
export function directoriesBelowRoot(directory: VPath): readonly FileName[] {
  return suffixOf(directory).map(component);
}

export const SIGNATURES = "signatures" as FileName;

/** Returns `signatures/<key>`, the path prefix shared by the state files of all images under one key. */
export function keyPathOf(path: VPath): readonly FileName[] {
  return [SIGNATURES, keyOf(path)].map(component);
}

/** Returns the path from the configured directory to an image's base directory. */
export function basePathOf(path: VPath): readonly FileName[] {
  return suffixOf(path).slice(0, -1).map(component);
}

export function stateFile(name: string): FileName {
  return component(`${name}.state`);
}

export function uploadRecordFile(name: string): FileName {
  return component(`${name}.new.state`);
}

/** Returns the temporary name of an upload record that has been flushed while its version is being reserved. */
export function draftRecordFile(name: string): FileName {
  return temporaryName(uploadRecordFile(name), "draft");
}

/** Returns the name of the floor file, which holds a path's tombstone and high-water mark. */
export function floorFile(name: string): FileName {
  return component(`${name}.floor`);
}

/** Returns the name of the file that holds a path's hook state. */
export function hookFile(name: string): FileName {
  return component(`${name}${HOOK_SUFFIX}`);
}

export const HOOK_SUFFIX = ".hook";

/** Returns the path from the database root to the directory that holds an image's hook state file. */
export function hookPathOf(path: VPath): readonly FileName[] {
  return [component("hooks"), component(keyOf(path)), ...basePathOf(path)];
}

export const LAYOUTS = "layouts" as FileName;
export const VOTES = "votes" as FileName;

/** Returns the path from the database root to the voter state of one configured directory (`key`). */
export function votesPathOf(key: string): readonly FileName[] {
  return [VOTES, component(key)];
}

/** Returns the path from the database root to the log of one configured directory (`key`). */
export function logPathOf(key: string): readonly FileName[] {
  return ["records", key].map(component);
}

export const INDEX_SUFFIX = ".ds1";

/** The path from the database root to the directory that contains all index subdirectories. */
export const INDEXES_PATH: readonly FileName[] = [component("indexes")];

export function isIndexDirectoryName(name: string): boolean {
  return /^[0-9a-f]{2}$/.test(name);
}

export function indexPathOf(image: ImageId): readonly FileName[] {
  return indexDirectoryPath(image.slice(0, 2));
}

/**
 * Returns the path from the database root to one index subdirectory.
 * @param prefix  the first two hex digits of an image ID
 */
export function indexDirectoryPath(prefix: string): readonly FileName[] {
  return [...INDEXES_PATH, component(prefix)];
}

export function indexFile(image: ImageId): FileName {
  return component(`${image}${INDEX_SUFFIX}`);
}

/**
 * Returns the path from the database root to the directory that holds the retained-version records of all images in one
 * configured directory (`key`).
 */
export function retainedRecordsPathOf(key: string): readonly FileName[] {
  return ["history", key].map(component);
}

/**
 * Returns the file name for a retained version's record. The path is hashed, because it might not fit in a file name.
 */
export function retainedRecordFile(path: VPath, stage: string): FileName {
  const hash = toHex(blake2b(bytesOf(byteStringOfText(path)), { dkLen: HASH_BYTES }));
  return component(`${hash}.${stage}`);
}

/** Prefix of temporary names. Startup deletes leftovers with this prefix, except for foreign trees. */
export const TEMPORARY_PREFIX = ".tmp.";
export const TRASH_PREFIX = ".tmp.old.";
export const FOREIGN_PREFIX = ".tmp.foreign.";

/** Returns the name of an image's visible directory. */
export function imageName(name: string): FileName {
  return component(name);
}

/** Returns the name of a stage directory. The unique tag guarantees that no other process has created it. */
export function stageName(name: string, tag: string): FileName {
  return taggedTemporaryName(byteStringOfText(name), tag);
}

/** Returns the name of a replaced tree while it is being deleted. */
export function trashName(name: string, tag: string): FileName {
  return affixName(TRASH_PREFIX, byteStringOfText(name), `.${tag}`);
}

/**
 * Returns the name to which a foreign tree (one that this server did not create) is moved when an upload replaces it.
 */
export function foreignName(name: string, tag: string): FileName {
  return affixName(FOREIGN_PREFIX, byteStringOfText(name), `.${tag}`);
}

/**
 * Returns the real name of a tree in a versions directory. It includes the start of the image ID, so that it never names
 * another image, and has no leading dot, because many programs ignore such directories.
 */
export function versionName(name: string, image: string, tag: string): FileName {
  const suffix = `.${image.slice(0, 12)}.${tag}`;
  return affixName(name.startsWith(".") ? "_" : "", byteStringOfText(name), suffix);
}

export function parseVersionName(entry: ByteString): Record<"name" | "image" | "tag", ByteString> | null {
  const [, name, image, tag] = /^([^./][^/]*)\.([0-9a-f]{12})\.([0-9a-z]+)$/.exec(entry) ?? [];
  return tag === undefined ? null : ({ name, image, tag } as Record<"name" | "image" | "tag", ByteString>);
}

export const PIN_PREFIX = ".after.";
/** The tree that the `after` hook has last received, and the last one for which it has succeeded. */
export const PIN_KINDS = ["received", "confirmed"] as const;

/** Returns the name of a link in a versions directory that keeps its target from being deleted. */
export function pinName(name: string, kind: (typeof PIN_KINDS)[number]): FileName {
  return affixName(PIN_PREFIX, byteStringOfText(name), `.${kind}`);
}

/** Returns the temporary name under which a file is written before it is renamed into place. */
export function temporaryName(file: FileName, tag: string): FileName {
  return taggedTemporaryName(file, tag);
}

/**
 * Builds a temporary name. A name that starts with `foreign.` gets an extra prefix, so that it is not mistaken for a
 * preserved foreign tree.
 */
function taggedTemporaryName(name: ByteString, tag: string): FileName {
  const looksForeign = `${TEMPORARY_PREFIX}${name}`.startsWith(FOREIGN_PREFIX);
  return affixName(looksForeign ? `${TEMPORARY_PREFIX}own.` : TEMPORARY_PREFIX, name, `.${tag}`);
}

/** Returns the name to which a corrupt file is moved. */
export function backupName(file: FileName, tag: string): FileName {
  return affixName(".", file, `.backup.${tag}`);
}

/**
 * Returns the name of a probe directory, used to test atomic exchange at startup (`a`, `b`) or an image's file names
 * (`names`).
 */
export function probeName(tag: string, which: "a" | "b" | "names"): FileName {
  return component(`.tmp.probe.${tag}.${which}`);
}

/**
 * Returns true for the name of a probe directory. The match must be exact, because a real directory of images may have
 * a similar name.
 */
export function isProbeName(name: FileName): boolean {
  return /^\.tmp\.probe\.[0-9a-z]{1,16}\.(a|b|names)$/.test(name);
}

export function parseTag(text: unknown): string | null {
  return typeof text === "string" && /^[0-9a-z]{1,16}$/.test(text) ? text : null;
}

/** Splits an absolute path within an image into its components. */
export function partsOfPath(path: ByteString): readonly FileName[] {
  return path
    .slice(1)
    .split("/")
    .filter((part) => part !== "")
    .map((part) => {
      const name = parseFileName(part as ByteString);
      assert(name !== null, "every component of a path in an index is a valid file name");
      return name;
    });
}

/**
 * Adds a prefix and a suffix to a name. If the result would be too long, the name is truncated at a character boundary
 * and its hash is appended to keep it unique.
 */
function affixName(before: string, name: ByteString, after: string): FileName {
  const available = FILE_NAME_BYTES_MAX - before.length - after.length;
  if (name.length <= available) return toFileName(`${before}${name}${after}`);
  const hash = toHex(blake2b(bytesOf(name), { dkLen: HASH_BYTES }));
  const beginning = name.slice(0, available - hash.length - 1).replace(/[\xc0-\xff][\x80-\xbf]*$/, "");
  return toFileName(`${before}${beginning}.${hash}${after}`);
}
const HASH_BYTES = 16;

function component(text: string): FileName {
  return toFileName(byteStringOfText(text));
}

/**
 * Converts bytes to a file name. Fails with `name_too_long`, as the disk would, because startup may find a name that is
 * too long to take our suffixes.
 */
function toFileName(bytes: string): FileName {
  if (bytes.length > FILE_NAME_BYTES_MAX)
    throw new FsFailure(
      "name_too_long",
      "stat_name",
      `cannot create a name of ${bytes.length} bytes, such as ${bytes}`,
    );
  const name = parseFileName(bytes as ByteString);
  if (name === null) throw new Error(`invariant broken: ${JSON.stringify(bytes)} is one component`);
  return name;
}
