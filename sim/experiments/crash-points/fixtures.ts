/** Fixtures for the crash-point sweep: the test images, and the sequence of disk requests that uploads one of them. */
import type { UploadMode } from "../../../kernel/reconciliation/version.ts";
import type { ImageId, UnixMs, VPath } from "../../../kernel/core/model/ids.ts";
import { type PackedIndex, BLOCK_BYTES, LARGE_BLOCK_BYTES } from "../../../kernel/core/index/packed.ts";
import { hashOfBlock, pathOf, locateBlock } from "../../../kernel/core/index/accessors.ts";
import type { FileSystem, RootName } from "../../../kernel/storage/io/syscall-types.ts";
import {
  type FileGenerations,
  type RecyclingInput,
  NOTHING_INHERITED,
} from "../../../kernel/storage/reuse/file-generations.ts";
import { routineFor, type StorageContext } from "../../../kernel/storage/request-table.ts";
import { type DiskRequest, type ImageLocation, withVersions } from "../../../kernel/storage/disk-requests.ts";
import { runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import { isStored } from "../../../kernel/storage/staging/block-bitmap.ts";
import { type ByteString, bytesOf } from "../../../kernel/core/base/text.ts";
import type { DiskResult, DiskValue } from "../../../kernel/storage/disk-results.ts";
import {
  type Content,
  type ContentEntry,
  writeGeneratedTree,
} from "../../world/disk/content/generated-trees.ts";
import { createCrypto } from "../../world/determinism/cached-crypto.ts";
import { type CrashModel, createSimDisk, type SimDisk } from "../../world/disk/disk.ts";

export const DB_ROOT = "/db" as RootName;
export const IMAGES_ROOT = "/images" as RootName;
const SOURCE_ROOT = "/source" as RootName;
/** The directory into which a client downloads images. */
export const CLIENT_ROOT = "/home" as RootName;
export const STORAGE_CONTEXT: StorageContext = { db: DB_ROOT };
export const TARGET_PATH = "/key/group/app" as VPath;
export const NEIGHBOUR_PATH = "/key/group/beside" as VPath;

export type DiskRequestSequence = Generator<DiskRequest, void, DiskResult>;
export type FixtureImage = {
  readonly content: Content;
  readonly index: PackedIndex;
  readonly text: Uint8Array;
};

const crypto = createCrypto(); // caches digests, since thousands of disks share the same data

const VERSIONS = { root: `${IMAGES_ROOT}-versions` as RootName, link: `..${IMAGES_ROOT}-versions` };
let isLinked = false;

/** Runs `use` with or without a versions directory in every request, so that scenarios and checks need not know of it. */
export function usingLayout<T>(hasVersionsDirectory: boolean, use: () => T): T {
  const before = isLinked;
  isLinked = hasVersionsDirectory;
  try {
    return use();
  } finally {
    isLinked = before;
  }
}

export function createSweepDisk(crashModel: CrashModel): SimDisk {
  const disk = createSimDisk(crashModel, crypto);
  for (const root of [DB_ROOT, IMAGES_ROOT, VERSIONS.root, SOURCE_ROOT, CLIENT_ROOT]) disk.makeRoot(root);
  if (isLinked) performDiskRequest(disk, recoveryRequests()[1]); // A server records the layout before its first upload.
  return disk;
}

export function performDiskRequest(disk: FileSystem, request: DiskRequest): DiskResult {
  const located = isLinked ? withVersions(request, VERSIONS) : request;
  return runRoutine(disk, routineFor(located, STORAGE_CONTEXT));
}

export function expectDiskValue<K extends DiskValue["kind"]>(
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
function buildContent(entries: Readonly<Record<string, string>>): Map<string, ContentEntry> {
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

function buildFixtureImage(content: Content, blockBytes = BLOCK_BYTES): FixtureImage {
  const disk = createSweepDisk("weak");
  writeGeneratedTree(disk, SOURCE_ROOT, content);
  const { tree } = expectDiskValue(
    "tree",
    performDiskRequest(disk, { kind: "walk", root: SOURCE_ROOT, blockBytes }),
  );
  const request: DiskRequest = {
    kind: "digest_files",
    root: SOURCE_ROOT,
    tree,
    from: 0,
    to: tree.entryCount,
  };
  tree.hashes.set(expectDiskValue("digests", performDiskRequest(disk, request)).hashes, 0);
  return { content, ...expectDiskValue("sealed", performDiskRequest(disk, { kind: "seal_index", tree })) };
}

export const OLD_IMAGE = buildFixtureImage(
  buildContent({ same: "same ".repeat(60), tool: "#!old ".repeat(20) }),
);
export const NEW_IMAGE = buildFixtureImage(
  buildContent({ same: "same ".repeat(60), tool: "#!new ".repeat(30) }),
);
export const MANY_FILES_IMAGE = buildFixtureImage(
  buildContent({
    ...Object.fromEntries(Array.from({ length: 9 }, (_, at) => [`file${at}`, `#!${at}`])),
    empty: "",
  }),
);
export const NEIGHBOUR_IMAGE = buildFixtureImage(buildContent({ same: "same ".repeat(60), other: "other" }));
export const BULK_SYNC_IMAGE = buildFixtureImage(
  buildContent(Object.fromEntries(Array.from({ length: 65 }, (_, at) => [`file${at}`, `text ${at}`]))),
);
export const DUPLICATE_FILES_IMAGE = buildFixtureImage(
  buildContent({ one: "same ".repeat(60), three: "#!equal", two: "#!equal" }),
);
/**
 * Three successive versions for the spare-tree scenarios. One directory changes between them, and the other does not.
 */
export const [IMAGE_A, IMAGE_B, IMAGE_C] = ["a", "bb", "ccc"].map((text) =>
  buildFixtureImage(buildContent({ "moved/whole": "whole", "new/file": text, "new/same": "same" })),
) as [FixtureImage, FixtureImage, FixtureImage];
/** The files common to `VARIED_IMAGE` and `VARIED_NEW_IMAGE`, two versions of an image with every kind of entry. */
const SHARED_FILES = { same: "same ".repeat(250), tool: "#!tool", none: "" };
export const VARIED_IMAGE = buildFixtureImage(
  buildContent({ ...SHARED_FILES, changes: "before", gone: "gone", "in/link": "-> ../same" }),
);
export const VARIED_NEW_IMAGE = buildFixtureImage(
  buildContent({
    ...SHARED_FILES,
    changes: "after ".repeat(200),
    new: "#!new ".repeat(200),
    "in/link": "-> ../changes",
    "in/side/empty/": "",
  }).set("none", { kind: "file", bytes: new Uint8Array(0), executable: true }),
);
/** Replaces `OLD_IMAGE`, with the other block size. */
export const LARGE_BLOCKS_IMAGE = buildFixtureImage(
  buildContent({ same: "same ".repeat(60), tool: "#!large ".repeat(4_200) }),
  LARGE_BLOCK_BYTES,
);
/** Every image that the scenarios use. */
export const FIXTURE_IMAGES: readonly FixtureImage[] = [
  OLD_IMAGE,
  NEW_IMAGE,
  MANY_FILES_IMAGE,
  BULK_SYNC_IMAGE,
  NEIGHBOUR_IMAGE,
  DUPLICATE_FILES_IMAGE,
  IMAGE_A,
  IMAGE_B,
  IMAGE_C,
  VARIED_IMAGE,
  VARIED_NEW_IMAGE,
  LARGE_BLOCKS_IMAGE,
];

export const fixtureLocationOf = (path: VPath): ImageLocation => ({ path, root: IMAGES_ROOT });

export type FixtureUpload = {
  /** Set for a conditional change, whose upload record is drafted first. */
  readonly isDrafted?: true;
  readonly path: VPath;
  readonly sealed: FixtureImage;
  readonly stage: string;
  readonly mode: UploadMode;
  readonly sources: readonly { readonly path: VPath; readonly image: ImageId }[];
  /** The signature timestamp. The default depends on the mode (see `SIGNATURE_TIMESTAMPS`). */
  readonly timestamp?: number;
  readonly heritage?: RecyclingInput;
  /** If the image is restored from a retained version, the stage name of that version. */
  readonly kept?: string;
  /** Called with the ages of the tree's files, which the commit of a large image returns. */
  readonly descended?: (descent: FileGenerations) => void;
};

const WALL_CLOCK_MS = 1_700_000_000_000 as UnixMs;
export const SIGNATURE_TIMESTAMPS = { append: 7, replace: 8 } as const; // a replacement must be newer

export function* uploadRequests({
  path,
  sealed: fixture,
  stage,
  mode,
  sources,
  timestamp = SIGNATURE_TIMESTAMPS[mode],
  heritage,
  kept,
  descended,
  isDrafted,
}: FixtureUpload): DiskRequestSequence {
  const { index, text } = fixture;
  const { image } = index;
  const location = fixtureLocationOf(path);
  const signature = { timestamp, bytes: new Uint8Array(64).fill(1) };
  const record = { stage, mode, state: { image, signatures: [signature] } };
  if (isDrafted) yield { kind: "draft_record", place: location, record };
  yield { kind: "put_promise", place: location, ...record, ...(isDrafted && { isDrafted }) };
  yield { kind: "store_index", image, text };
  const [prepareFields, commitFields] =
    kept === undefined ? [{}, {}] : [{ kept }, { comeback: { kept, hidden: [kept] } }];
  const request = {
    kind: "prepare_stage",
    place: location,
    image,
    stage,
    sources,
    afresh: false,
    ...prepareFields,
  } as const;
  const prepared = expectDiskValue(
    "stage",
    yield heritage === undefined ? request : { ...request, heritage },
  );
  const { stored, rings, inherited = NOTHING_INHERITED } = prepared;
  for (let block = 0; block < index.blockCount; block++) {
    if (isStored(stored, block)) continue;
    // Find the first block with the same content. If it comes earlier, copy it instead of writing this one.
    const firstEqualBlock = rings?.indexOf(block) ?? block;
    if (firstEqualBlock >= 0 && firstEqualBlock < block)
      yield repeatBlockRequest(fixture, firstEqualBlock, block, { place: location, stage });
    else yield { kind: "write_block", place: location, image, stage, ...fixtureBlockAt(fixture, block) };
  }
  const commit = {
    kind: "commit",
    place: location,
    image,
    stage,
    mode,
    wall: WALL_CLOCK_MS,
    ...commitFields,
  } as const;
  if (descended === undefined) yield commit;
  else descended(expectDiskValue("committed", yield { ...commit, inherited }).descent);
}

function repeatBlockRequest(
  { index }: FixtureImage,
  from: number,
  to: number,
  where: { readonly place: ImageLocation; readonly stage: string },
): DiskRequest {
  const source = locateBlock(index, from);
  const target = locateBlock(index, to);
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
export function fixtureBlockAt(
  { index, content }: FixtureImage,
  block: number,
): Pick<Extract<DiskRequest, { kind: "write_block" }>, "file" | "offset" | "hash" | "bytes"> {
  const { entry, offset, length } = locateBlock(index, block);
  const file = pathOf(index, entry);
  const fileEntry = content.get(file.slice(1)); // paths in an index start with a slash
  const bytes =
    fileEntry?.kind === "file" ? fileEntry.bytes.slice(offset, offset + length) : new Uint8Array(0);
  return { file, offset, hash: hashOfBlock(index, block), bytes };
}

/** Runs a sequence of disk requests on `disk`, calling `onRequest` before each one. */
export function runDiskRequests(
  disk: FileSystem,
  requests: DiskRequestSequence,
  onRequest?: (request: DiskRequest) => void,
): void {
  let next = requests.next();
  while (next.done !== true) {
    onRequest?.(next.value);
    const result = performDiskRequest(disk, next.value);
    if (!result.ok) throw new Error(`${next.value.kind}: ${result.code} ${result.detail}`);
    next = requests.next(result);
  }
}

/** Returns the disk requests with which a server recovers at start-up. */
export function recoveryRequests(tag = "t1"): readonly [DiskRequest, DiskRequest] {
  return [
    { kind: "recover", keys: ["key"], tag },
    { kind: "adopt", key: "key", root: IMAGES_ROOT, numLevels: 2, tag },
  ];
}
