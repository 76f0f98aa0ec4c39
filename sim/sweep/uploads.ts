/** Fixtures for the crash-point sweep: the test images, and the sequence of disk requests that uploads one of them. */
import type { UploadMode } from "../../kernel/catalog/version.ts";
import type { ImageId, UnixMs, VPath } from "../../kernel/ids.ts";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import { hashOfBlock, pathOf, placeOfBlock } from "../../kernel/index/view.ts";
import type { FileSystem, RootName } from "../../kernel/storage/call.ts";
import { type Descent, type Heritage, NOTHING_INHERITED } from "../../kernel/storage/descent.ts";
import { programOf, type StorageContext } from "../../kernel/storage/program.ts";
import type { DiskRequest, DiskResult, DiskValue, Place } from "../../kernel/storage/request.ts";
import { runProgram } from "../../kernel/storage/run.ts";
import { isStored } from "../../kernel/storage/prepared.ts";
import { type ByteString, bytesOf } from "../../kernel/text.ts";
import { type Content, type ContentEntry, plantTree } from "../disk/content.ts";
import { createCrypto } from "../digest/crypto.ts";
import { type CrashModel, createSimDisk, type SimDisk } from "../disk/disk.ts";

export const DB = "/db" as RootName;
export const IMAGES = "/images" as RootName;
const SOURCE = "/source" as RootName;
/** The directory into which a client downloads images. */
export const HOME = "/home" as RootName;
export const CONTEXT: StorageContext = { db: DB };
export const PATH = "/key/group/app" as VPath;
export const BESIDE = "/key/group/beside" as VPath;

export type Requests = Generator<DiskRequest, void, DiskResult>;
export type Sealed = { readonly content: Content; readonly index: PackedIndex; readonly text: Uint8Array };

const crypto = createCrypto(); // caches digests, since thousands of disks share the same data

export function newDisk(how: CrashModel): SimDisk {
  const disk = createSimDisk(how, crypto);
  for (const root of [DB, IMAGES, SOURCE, HOME]) disk.makeRoot(root);
  return disk;
}

export function perform(disk: FileSystem, request: DiskRequest): DiskResult {
  return runProgram(disk, programOf(request, CONTEXT));
}

export function valueOf<K extends DiskValue["kind"]>(
  kind: K,
  result: DiskResult,
): Extract<DiskValue, { kind: K }> {
  if (!result.ok) throw new Error(`${result.code}: ${result.detail}`);
  if (result.value.kind !== kind) throw new Error(`${result.value.kind} instead of ${kind}`);
  return result.value as Extract<DiskValue, { kind: K }>;
}

/**
 * Builds a tree from names and texts. `#!` starts an executable, `-> ` starts a symlink, and a name ending in `/` is an
 * empty directory.
 */
function treeOf(entries: Readonly<Record<string, string>>): Map<string, ContentEntry> {
  const content = new Map<string, ContentEntry>();
  for (const [name, text] of Object.entries(entries)) {
    for (const { index } of name.matchAll(/\//g)) content.set(name.slice(0, index), { kind: "directory" });
    if (text.startsWith("-> ")) content.set(name, { kind: "link", target: text.slice(3) as ByteString });
    else if (!name.endsWith("/"))
      content.set(name, {
        kind: "file",
        bytes: bytesOf(text as ByteString),
        executable: text.startsWith("#!"),
      });
  }
  return content;
}

function seal(content: Content): Sealed {
  const disk = newDisk("weak");
  plantTree(disk, SOURCE, content);
  const { tree } = valueOf("tree", perform(disk, { kind: "walk", root: SOURCE }));
  const request: DiskRequest = { kind: "digest_files", root: SOURCE, tree, from: 0, to: tree.entryCount };
  tree.hashes.set(valueOf("digests", perform(disk, request)).hashes, 0);
  return { content, ...valueOf("sealed", perform(disk, { kind: "seal_index", tree })) };
}

export const OLD = seal(treeOf({ same: "same ".repeat(60), tool: "#!old ".repeat(20) }));
export const NEW = seal(treeOf({ same: "same ".repeat(60), tool: "#!new ".repeat(30) }));
export const MANY = seal(
  treeOf({
    ...Object.fromEntries(Array.from({ length: 9 }, (_, at) => [`file${at}`, `#!${at}`])),
    empty: "",
  }),
);
export const OTHER = seal(treeOf({ same: "same ".repeat(60), other: "other" }));
export const CROWD = seal(
  treeOf(Object.fromEntries(Array.from({ length: 65 }, (_, at) => [`file${at}`, `text ${at}`]))),
);
export const EQUAL = seal(treeOf({ one: "same ".repeat(60), three: "#!equal", two: "#!equal" }));
/**
 * Three successive versions for the spare-tree scenarios. One directory changes between them, and the other does not.
 */
export const [A, B, C] = ["a", "bb", "ccc"].map((text) =>
  seal(treeOf({ "moved/whole": "whole", "new/file": text, "new/same": "same" })),
) as [Sealed, Sealed, Sealed];
/** The files common to `VARIED` and `VARIED_NEW`, two versions of an image with every kind of entry. */
const SHARED = { same: "same ".repeat(250), tool: "#!tool", none: "" };
export const VARIED = seal(treeOf({ ...SHARED, changes: "before", gone: "gone", "in/link": "-> ../same" }));
export const VARIED_NEW = seal(
  treeOf({
    ...SHARED,
    changes: "after ".repeat(200),
    new: "#!new ".repeat(200),
    "in/link": "-> ../changes",
    "in/side/empty/": "",
  }).set("none", { kind: "file", bytes: new Uint8Array(0), executable: true }),
);
/** Every image that the scenarios use. */
export const SEALED: readonly Sealed[] = [OLD, NEW, MANY, CROWD, OTHER, EQUAL, A, B, C, VARIED, VARIED_NEW];

export const placeOf = (path: VPath): Place => ({ path, root: IMAGES });

export type Upload = {
  readonly path: VPath;
  readonly sealed: Sealed;
  readonly stage: string;
  readonly mode: UploadMode;
  readonly sources: readonly { readonly path: VPath; readonly image: ImageId }[];
  /** The signature timestamp. The default depends on the mode (see `TIMESTAMPS`). */
  readonly timestamp?: number;
  readonly heritage?: Heritage;
  /** The stage name of a retained version of this image, from which it is restored. */
  readonly kept?: string;
  /** Receives the file generations that the commit of a large image returns. */
  readonly descended?: (descent: Descent) => void;
};

const WALL = 1_700_000_000_000 as UnixMs;
export const TIMESTAMPS = { append: 7, replace: 8 } as const; // a replacement must be newer

export function* upload({
  path,
  sealed,
  stage,
  mode,
  sources,
  timestamp = TIMESTAMPS[mode],
  heritage,
  kept,
  descended,
}: Upload): Requests {
  const { index, text } = sealed;
  const { image } = index;
  const place = placeOf(path);
  const signature = { timestamp, bytes: new Uint8Array(64).fill(1) };
  yield { kind: "put_promise", place, stage, mode, state: { image, signatures: [signature] } };
  yield { kind: "store_index", image, text };
  const [back, comeback] = kept === undefined ? [{}, {}] : [{ kept }, { comeback: { kept, hidden: [kept] } }];
  const request = { kind: "prepare_stage", place, image, stage, sources, afresh: false, ...back } as const;
  const prepared = valueOf("stage", yield heritage === undefined ? request : { ...request, heritage });
  const { stored, rings, inherited = NOTHING_INHERITED } = prepared;
  for (let block = 0; block < index.blockCount; block++) {
    if (isStored(stored, block)) continue;
    // Find the first block with the same content. If it comes earlier, copy it instead of writing this one.
    const before = rings?.indexOf(block) ?? block;
    if (before >= 0 && before < block) yield repeatOf(sealed, before, block, { place, stage });
    else yield { kind: "write_block", place, image, stage, ...blockOf(sealed, block) };
  }
  const commit = {
    kind: "commit",
    place,
    image,
    stage,
    mode,
    again: false,
    wall: WALL,
    ...comeback,
  } as const;
  if (descended === undefined) yield commit;
  else descended(valueOf("committed", yield { ...commit, inherited }).descent);
}

function repeatOf(
  { index }: Sealed,
  from: number,
  to: number,
  where: { readonly place: Place; readonly stage: string },
): DiskRequest {
  const source = placeOfBlock(index, from);
  const target = placeOfBlock(index, to);
  return {
    kind: "repeat_blocks",
    ...where,
    files: [pathOf(index, source.entry)],
    offsets: [source.offset],
    lengths: [source.length],
    hashes: index.hashes.slice(from * 32, from * 32 + 32),
    counts: [1],
    to: { files: [pathOf(index, target.entry)], offsets: [target.offset] },
  };
}

/** Returns the file, offset, hash and contents of a block. */
export function blockOf(
  { index, content }: Sealed,
  block: number,
): Pick<Extract<DiskRequest, { kind: "write_block" }>, "file" | "offset" | "hash" | "bytes"> {
  const { entry, offset, length } = placeOfBlock(index, block);
  const file = pathOf(index, entry);
  const whole = content.get(file.slice(1)); // paths in an index start with a slash
  const bytes = whole?.kind === "file" ? whole.bytes.slice(offset, offset + length) : new Uint8Array(0);
  return { file, offset, hash: hashOfBlock(index, block), bytes };
}

/** @param begins called before each request runs */
export function runAll(disk: FileSystem, requests: Requests, begins?: (request: DiskRequest) => void): void {
  let next = requests.next();
  while (next.done !== true) {
    begins?.(next.value);
    const result = perform(disk, next.value);
    if (!result.ok) throw new Error(`${next.value.kind}: ${result.code} ${result.detail}`);
    next = requests.next(result);
  }
}

/** Returns the disk requests with which a server recovers at start-up. */
export function startOf(tag = "t1"): readonly [DiskRequest, DiskRequest] {
  return [
    { kind: "recover", keys: ["key"], tag },
    { kind: "adopt", key: "key", root: IMAGES, numLevels: 2, tag },
  ];
}
