/**
 * Names on disk, the same as 0.6.12's where it can see them. Each is one component; the folders are
 * `indexes/<first two digits>/` and `signatures/<key>/<parts>/` in the database, and the parts of the virtual path
 * below the configured directory.
 */
import { blake2b } from "@noble/hashes/blake2.js";
import { assert } from "../assert.ts";
import { type ImageId, type VPath, keyOf, suffixOf } from "../ids.ts";
import { type ByteString, byteStringOfText, bytesOf, toHex } from "../text.ts";
import { FILE_NAME_BYTES_MAX, type FileName, FsFailure, parseFileName } from "./call.ts";

/** Folders from the root of the database to the states of an image's base directory. */
export function stateFolders(path: VPath): readonly FileName[] {
  return [...keyFolders(path), ...imageFolders(path)];
}

/** Directories from the root of the database to the states in a base directory, or in a directory above base directories. */
export function stateDirectory(directory: VPath): readonly FileName[] {
  return [...keyFolders(directory), ...directoriesBelowRoot(directory)];
}

/** Directories from the configured directory to the one at this path. */
export function directoriesBelowRoot(directory: VPath): readonly FileName[] {
  return suffixOf(directory).map(component);
}

export const SIGNATURES = "signatures" as FileName;

/** The first of them, which all images of a key have. */
export function keyFolders(path: VPath): readonly FileName[] {
  return [SIGNATURES, keyOf(path)].map(component);
}

/** Folders from the configured directory to the base directory of an image. */
export function imageFolders(path: VPath): readonly FileName[] {
  return suffixOf(path).slice(0, -1).map(component);
}

export function stateFile(name: string): FileName {
  return component(`${name}.state`);
}

export function promiseFile(name: string): FileName {
  return component(`${name}.new.state`);
}

/** What was removed at a name. */
export function floorFile(name: string): FileName {
  return component(`${name}.floor`);
}

/** Of hooks that are owed at a name. */
export function hookFile(name: string): FileName {
  return component(`${name}${HOOK_SUFFIX}`);
}

export const HOOK_SUFFIX = ".hook";

/** Folders from the root of the database to the files of hooks of an image's base directory. */
export function hookFolders(path: VPath): readonly FileName[] {
  return [component("hooks"), component(keyOf(path)), ...imageFolders(path)];
}

export const INDEX_SUFFIX = ".ds1";

/** Of the folders of indexes. */
export const INDEX_FOLDERS: readonly FileName[] = [component("indexes")];

export function isIndexFolder(name: string): boolean {
  return /^[0-9a-f]{2}$/.test(name);
}

export function indexFolders(image: ImageId): readonly FileName[] {
  return indexFolder(image.slice(0, 2));
}

/** @param folder  the first two digits of an image */
export function indexFolder(folder: string): readonly FileName[] {
  return [...INDEX_FOLDERS, component(folder)];
}

export function indexFile(image: ImageId): FileName {
  return component(`${image}${INDEX_SUFFIX}`);
}

/** Of the records of kept versions: one folder for all paths of a key. */
export function recordFolders(key: string): readonly FileName[] {
  return ["history", key].map(component);
}

/** The record of a kept version. A hash has room where the name of an image has none. */
export function recordFile(path: VPath, stage: string): FileName {
  const hash = toHex(blake2b(bytesOf(byteStringOfText(path)), { dkLen: HASH_BYTES }));
  return component(`${hash}.${stage}`);
}

/** What begins so is gone after a start, unless it is kept for its owner. */
export const TEMPORARY = ".tmp.";
export const TRASH = ".tmp.old.";
export const FOREIGN = ".tmp.foreign.";

/** The image directory under its own name. */
export function imageName(name: string): FileName {
  return component(name);
}

/** An image being written. The tag makes it ours: no other program can have put it there before. */
export function stageName(name: string, tag: string): FileName {
  return ours(byteStringOfText(name), tag);
}

/** A displaced image being deleted. */
export function trashName(name: string, tag: string): FileName {
  return around(TRASH, byteStringOfText(name), `.${tag}`);
}

/** A tree that is not ours and stood where a replace went; kept for its owner. */
export function foreignName(name: string, tag: string): FileName {
  return around(FOREIGN, byteStringOfText(name), `.${tag}`);
}

/** Where the bytes of a file are written before they get its name. */
export function temporaryName(file: FileName, tag: string): FileName {
  return ours(file, tag);
}

/** Of a name that begins with `foreign.` it is not called like a tree that is kept. */
function ours(name: ByteString, tag: string): FileName {
  const isAlike = `${TEMPORARY}${name}`.startsWith(FOREIGN);
  return around(isAlike ? `${TEMPORARY}own.` : TEMPORARY, name, `.${tag}`);
}

/** Where a file goes that cannot be read as what its name says. */
export function backupName(file: FileName, tag: string): FileName {
  return around(".", file, `.backup.${tag}`);
}

/** Directories that the exchange of names is tried with at start, and in which names of an image are tried. */
export function probeName(tag: string, which: "a" | "b" | "names"): FileName {
  return component(`.tmp.probe.${tag}.${which}`);
}

/** Exactly: a folder of images may have been called almost like it. */
export function isProbeName(name: FileName): boolean {
  return /^\.tmp\.probe\.[0-9a-z]{1,16}\.(a|b|names)$/.test(name);
}

export function parseTag(text: unknown): string | null {
  return typeof text === "string" && /^[0-9a-z]{1,16}$/.test(text) ? text : null;
}

/** The parts of an absolute path in an image: names of its directories, and its own. */
export function partsOfPath(path: ByteString): readonly FileName[] {
  return path
    .slice(1)
    .split("/")
    .filter((part) => part !== "")
    .map((part) => {
      const name = parseFileName(part as ByteString);
      assert(name !== null, "paths of an index are made of names");
      return name;
    });
}

/**
 * A name that is made of another one. Where that is too long for what goes around it, whole letters of its beginning stay,
 * and its hash tells it from others that begin alike.
 */
function around(before: string, name: ByteString, after: string): FileName {
  const room = FILE_NAME_BYTES_MAX - before.length - after.length;
  if (name.length <= room) return ofBytes(`${before}${name}${after}`);
  const hash = toHex(blake2b(bytesOf(name), { dkLen: HASH_BYTES }));
  const beginning = name.slice(0, room - hash.length - 1).replace(/[\xc0-\xff][\x80-\xbf]*$/, "");
  return ofBytes(`${before}${beginning}.${hash}${after}`);
}
const HASH_BYTES = 16;

function component(text: string): FileName {
  return ofBytes(byteStringOfText(text));
}

/** Fails with `name_too_long`, as the disk would: what a start finds may have a name without room for the others. */
function ofBytes(bytes: string): FileName {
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
