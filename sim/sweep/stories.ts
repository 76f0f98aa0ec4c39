/**
 * What is cut: the requests of one upload, replace, append, removal, collection of indexes or start, and of what else makes
 * something last, on a disk where another image stands beside. A story says what it has promised by then, and what may be
 * seen.
 */
import type { ImageId, UnixMs, VPath } from "../../kernel/ids.ts";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import { hashOfBlock, pathOf, placeOfBlock } from "../../kernel/index/view.ts";
import type { RootName } from "../../kernel/storage/call.ts";
import {
  type Descent,
  type Heritage,
  NOTHING_INHERITED,
  type Present,
  type Spare,
} from "../../kernel/storage/descent.ts";
import { programOf, type StorageContext } from "../../kernel/storage/program.ts";
import type { DiskRequest, DiskResult, DiskValue, Place, Mode } from "../../kernel/storage/request.ts";
import { runProgram } from "../../kernel/storage/run.ts";
import { NO_TRANSFER } from "../../kernel/storage/transfer.ts";
import { isStored } from "../../kernel/storage/prepared.ts";
import { type ByteString, byteString, bytesOf } from "../../kernel/text.ts";
import { type Content, type ContentEntry, plantTree } from "../disk/content.ts";
import { putLitter } from "../disk/foreign.ts";
import { createCrypto } from "../digest/crypto.ts";
import { type CrashModel, createSimDisk, type SimDisk } from "../disk/disk.ts";

export const DB = "/db" as RootName;
export const IMAGES = "/images" as RootName;
const SOURCE = "/source" as RootName;
/** Where a client works. */
export const HOME = "/home" as RootName;
export const CONTEXT: StorageContext = { db: DB };
export const PATH = "/key/group/app" as VPath;
export const BESIDE = "/key/group/beside" as VPath;

export type Sealed = { readonly content: Content; readonly index: PackedIndex; readonly text: Uint8Array };

/** What there is, and what it becomes; null for nothing. */
export type Plot = {
  readonly beside: Sealed | null;
  readonly before: Sealed | null;
  readonly after: Sealed | null;
  /** Something was promised before the story begins. */
  readonly promised: boolean;
  /** What was promised until then, where the story promises something else; null for nothing. */
  readonly displaced: Sealed | null;
  /** What the clock showed when the run before ended; null where that is not known. */
  readonly ranUntil: UnixMs | null;
  /** What the records were when the run before ended in order; null when it did not. */
  readonly marked: string | null;
  /** A file of the database is damaged: the first start has told it when it ends, and no other tells it again. */
  readonly isDamaged: boolean;
  /** When it is done, the image at its path has a signature of this time. */
  readonly signed: number;
  /** What a client brings home, to `HOME`. */
  readonly copied: Sealed | null;
  /** A version that was kept: a start that finds its record finds all of it. */
  readonly kept: Sealed | null;
};

export type Story = {
  readonly name: string;
  /** More files than all subsets are tried of. */
  readonly isLarge?: boolean;
  /** A new disk, and on it what the story begins with. */
  begin(how: CrashModel): {
    readonly disk: SimDisk;
    readonly plot: Plot;
    readonly requests: () => Generator<DiskRequest, void, DiskResult>;
  };
};

const crypto = createCrypto(); // memoises digests of what is the same on thousands of disks

export function newDisk(how: CrashModel): SimDisk {
  const disk = createSimDisk(how, crypto);
  for (const root of [DB, IMAGES, SOURCE, HOME]) disk.makeRoot(root);
  return disk;
}

export function perform(disk: SimDisk, request: DiskRequest): DiskResult {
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

function treeOf(entries: Readonly<Record<string, string>>): Content {
  const content = new Map<string, ContentEntry>();
  for (const [name, text] of Object.entries(entries)) {
    if (name.includes("/")) content.set(name.slice(0, name.indexOf("/")), { kind: "directory" });
    const executable = text.startsWith("#!");
    content.set(name, { kind: "file", bytes: bytesOf(text as ByteString), executable });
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

const OLD = seal(treeOf({ same: "same ".repeat(60), tool: "#!old ".repeat(20) }));
const NEW = seal(treeOf({ same: "same ".repeat(60), tool: "#!new ".repeat(30) }));
const MANY = seal(
  treeOf({
    ...Object.fromEntries(Array.from({ length: 9 }, (_, at) => [`file${at}`, `#!${at}`])),
    empty: "",
  }),
);
const OTHER = seal(treeOf({ same: "same ".repeat(60), other: "other" }));
const CROWD = seal(
  treeOf(Object.fromEntries(Array.from({ length: 65 }, (_, at) => [`file${at}`, `text ${at}`]))),
);
const EQUAL = seal(treeOf({ one: "same ".repeat(60), three: "#!equal", two: "#!equal" }));
/** Three versions of an image with a spare: one folder changes, and one does not. */
const [A, B, C] = ["a", "bb", "ccc"].map((text) =>
  seal(treeOf({ "moved/whole": "whole", "new/file": text, "new/same": "same" })),
) as [Sealed, Sealed, Sealed];
/** All that the stories speak of. */
export const SEALED: readonly Sealed[] = [OLD, NEW, MANY, CROWD, OTHER, EQUAL, A, B, C];

export const placeOf = (path: VPath): Place => ({ path, root: IMAGES });

export type Upload = {
  readonly path: VPath;
  readonly sealed: Sealed;
  readonly stage: string;
  readonly mode: Mode;
  readonly sources: readonly { readonly path: VPath; readonly image: ImageId }[];
  /** Without it, the one of its mode. */
  readonly timestamp?: number;
  readonly heritage?: Heritage;
  /** The stage of a kept version that is this image. */
  readonly kept?: string;
  /** Hears what the commit of a large image answers. */
  readonly descended?: (descent: Descent) => void;
};

const WALL = 1_700_000_000_000 as UnixMs;
const TIMESTAMPS = { append: 7, replace: 8 } as const; // what replaces is newer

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
}: Upload): Generator<DiskRequest, void, DiskResult> {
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
    const before = rings?.indexOf(block) ?? block; // an equal block, or a later one or none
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

/** Where a block belongs, and what is in it. */
function blockOf(
  { index, content }: Sealed,
  block: number,
): Pick<Extract<DiskRequest, { kind: "write_block" }>, "file" | "offset" | "hash" | "bytes"> {
  const { entry, offset, length } = placeOfBlock(index, block);
  const file = pathOf(index, entry);
  const whole = content.get(file.slice(1)); // an index has each with a slash in front
  const bytes = whole?.kind === "file" ? whole.bytes.slice(offset, offset + length) : new Uint8Array(0);
  return { file, offset, hash: hashOfBlock(index, block), bytes };
}

export function runAll(disk: SimDisk, requests: Generator<DiskRequest, void, DiskResult>): void {
  let next = requests.next();
  while (next.done !== true) {
    const result = perform(disk, next.value);
    if (!result.ok) throw new Error(`${next.value.kind}: ${result.code} ${result.detail}`);
    next = requests.next(result);
  }
}

/** The requests of a start. */
export function startOf(tag = "t1"): readonly [DiskRequest, DiskRequest] {
  return [
    { kind: "recover", keys: ["key"], tag },
    { kind: "adopt", key: "key", root: IMAGES, numLevels: 2, tag },
  ];
}

const FIRST: Upload = { path: PATH, sealed: OLD, stage: "s1", mode: "append", sources: [] };
const SIDE: Upload = { path: BESIDE, sealed: OTHER, stage: "s0", mode: "append", sources: [] };
const NEXT: Upload = {
  path: PATH,
  sealed: NEW,
  stage: "s2",
  mode: "replace",
  sources: [
    { path: PATH, image: OLD.index.image },
    { path: BESIDE, image: OTHER.index.image },
  ],
};

/** All of it durable, as after a long while. */
function diskWith(how: CrashModel, ...uploads: readonly Upload[]): SimDisk {
  const disk = newDisk(how);
  for (const each of uploads) runAll(disk, upload(each));
  disk.restore(disk.snapshot());
  return disk;
}

function* replace(): Generator<DiskRequest, void, DiskResult> {
  yield* upload(NEXT);
  yield { kind: "delete_old", place: placeOf(PATH), stage: NEXT.stage };
}

function* removal(): Generator<DiskRequest, void, DiskResult> {
  const floor = { timestamp: TIMESTAMPS.append, image: OLD.index.image };
  yield { kind: "remove", place: placeOf(PATH), floor, stage: "r1" };
  yield { kind: "delete_old", place: placeOf(PATH), stage: "r1" };
}

function* collection(): Generator<DiskRequest, void, DiskResult> {
  const { image } = NEW.index;
  yield { kind: "list_index_folders" };
  yield { kind: "list_indexes", folder: image.slice(0, 2) };
  yield { kind: "drop_index", image };
  // It is needed again: a drop that comes back late must not take it.
  yield* upload(NEXT);
}

/** A server ends in order, and all of it is durable. */
function stopped(disk: SimDisk): Pick<Plot, "ranUntil" | "marked"> {
  perform(disk, { kind: "save_time", time: STOPPED_AT, listed: [] });
  perform(disk, { kind: "mark_clean" });
  disk.restore(disk.snapshot());
  return { ranUntil: STOPPED_AT, marked: recordsOf(disk) };
}

/** The end of an upload of so many files that they are synced at once: all but the last one is durable. */
function* endOf(disk: SimDisk, asked: Upload): Generator<DiskRequest, void, DiskResult> {
  const requests = upload(asked);
  let next = requests.next();
  for (let written = 0; next.done !== true; ) {
    if (next.value.kind === "write_block") written += 1;
    if (written === asked.sealed.index.blockCount) break;
    next = requests.next(perform(disk, next.value));
  }
  disk.restore(disk.snapshot());
  while (next.done !== true) next = requests.next(yield next.value);
}

/** Something newer was promised, and is taken back; or the image that is here is signed anew, later than that. */
function* giveUp(): Generator<DiskRequest, void, DiskResult> {
  yield { kind: "abort", place: placeOf(PATH), stage: NEXT.stage };
}

function* signAgain(): Generator<DiskRequest, void, DiskResult> {
  const signatures = [{ timestamp: SIGNED_AGAIN, bytes: new Uint8Array(64).fill(2) }];
  const state = { image: OLD.index.image, signatures };
  yield { kind: "put_state", place: placeOf(PATH), state, supersedes: NEXT.stage };
}
const SIGNED_AGAIN = 9;

/** A client brings an image home. */
function* bringHome(): Generator<DiskRequest, void, DiskResult> {
  const { index } = OLD;
  const copy = { root: HOME, name: "app", stage: "c1" };
  for (let block = 0; block < index.blockCount; block++) {
    yield { kind: "copy_block", ...copy, ...blockOf(OLD, block) };
  }
  yield { kind: "finish_copy", ...copy, index };
}

function* start(): Generator<DiskRequest, void, DiskResult> {
  yield* startOf();
}

/** A process that was killed in a story, in the middle of a request: no page is lost, and nothing more is synced. */
function killed(
  disk: SimDisk,
  requests: Generator<DiskRequest, void, DiskResult>,
  isTime: (request: DiskRequest["kind"], renames: number) => boolean,
): void {
  class Killed extends Error {}
  let renames = 0;
  let kind: DiskRequest["kind"] = "recover";
  const fs = {
    perform(call: Parameters<SimDisk["perform"]>[0]) {
      if (isTime(kind, renames)) throw new Killed();
      if (call.call === "rename") renames += 1;
      return disk.perform(call);
    },
  };
  try {
    let next = requests.next();
    while (next.done !== true) {
      kind = next.value.kind;
      renames = 0;
      next = requests.next(runProgram(fs, programOf(next.value, CONTEXT)));
    }
  } catch (failure) {
    if (!(failure instanceof Killed)) throw failure;
  }
  disk.kill();
}

/** States, promises and floors. */
export function recordsOf(disk: SimDisk): string {
  const records = [...disk.tree(DB)].filter(([path]) => path.startsWith("signatures/"));
  return records
    .map(([path, entry]) => `${path} ${entry.kind === "file" ? byteString(entry.bytes) : ""}`)
    .join("\n");
}

const AT_REST = {
  promised: false,
  displaced: null,
  ranUntil: null,
  marked: null,
  isDamaged: false,
  signed: 0,
  copied: null,
  kept: null,
} as const;
const STOPPED_AT = 1_700_000_000_000 as UnixMs;

/** An image, and a newer one that is promised. */
function promisedDisk(how: CrashModel): SimDisk {
  const disk = diskWith(how, SIDE, FIRST);
  killed(disk, upload(NEXT), (kind) => kind === "commit");
  disk.restore(disk.snapshot());
  return disk;
}

function halfCommitted(how: CrashModel): { readonly disk: SimDisk; readonly plot: Plot } {
  const disk = diskWith(how, SIDE, FIRST);
  killed(disk, upload(NEXT), (kind, renames) => kind === "commit" && renames === 1);
  return { disk, plot: { ...AT_REST, promised: true, beside: OTHER, before: OLD, after: NEW } };
}

function halfRemoved(how: CrashModel): { readonly disk: SimDisk; readonly plot: Plot } {
  const disk = diskWith(how, SIDE, FIRST);
  killed(disk, removal(), (kind, renames) => kind === "remove" && renames === 2);
  return { disk, plot: { ...AT_REST, beside: OTHER, before: OLD, after: null } };
}

/** B has replaced A, whose tree is to be the spare. */
function withSpare(how: CrashModel): {
  readonly disk: SimDisk;
  readonly present: Present;
  readonly spare: Spare;
} {
  const descents: Descent[] = [];
  const descended = (descent: Descent): void => void descents.push(descent);
  const presentOf = ({ index }: Sealed): Present => ({
    image: index.image,
    ages: descents.at(-1)?.ages ?? new Uint8Array(0),
  });
  const disk = diskWith(how, { ...FIRST, sealed: A, descended });
  const heritage = { present: presentOf(A), spare: null };
  runAll(
    disk,
    upload({ ...NEXT, sealed: B, sources: [{ path: PATH, image: A.index.image }], heritage, descended }),
  );
  disk.restore(disk.snapshot());
  const spare = { stage: NEXT.stage, behind: 1, stamps: descents[0]?.stamps ?? new Float64Array(0) };
  return { disk, present: presentOf(B), spare };
}

function keepA(disk: SimDisk): void {
  const state = {
    image: A.index.image,
    signatures: [{ timestamp: TIMESTAMPS.append, bytes: new Uint8Array(64) }],
  };
  valueOf(
    "done",
    perform(disk, {
      kind: "keep_version",
      place: placeOf(PATH),
      state,
      stage: NEXT.stage,
      isTakenBack: false,
    }),
  );
  disk.restore(disk.snapshot());
}

function* trimming(present: Present, spare: Spare): Generator<DiskRequest, void, DiskResult> {
  yield { kind: "trim_spare", place: placeOf(PATH), spare, present };
}

function* ofSpare(
  sealed: Sealed,
  heritage: Heritage,
  more: Pick<Upload, "kept"> = {},
): Generator<DiskRequest, void, DiskResult> {
  const sources = [{ path: PATH, image: B.index.image }];
  yield* upload({
    ...NEXT,
    sealed,
    stage: "s3",
    timestamp: 9,
    sources,
    heritage,
    descended: () => undefined,
    ...more,
  });
  yield { kind: "delete_old", place: placeOf(PATH), stage: NEXT.stage };
}

const SPARE_STORIES: readonly Story[] = [
  {
    name: "kept version trimmed",
    isLarge: true,
    begin(how) {
      const { disk, present, spare } = withSpare(how);
      keepA(disk);
      const plot = { ...AT_REST, kept: A, beside: null, before: B, after: B };
      return { disk, plot, requests: () => trimming(present, spare) };
    },
  },
  {
    name: "made of a spare",
    isLarge: true,
    begin(how) {
      const { disk, present, spare } = withSpare(how);
      const trim = { kind: "trim_spare", place: placeOf(PATH), spare, present } as const;
      const { stamps } = valueOf("trimmed", perform(disk, trim));
      disk.restore(disk.snapshot());
      const plot = { ...AT_REST, beside: null, before: B, after: C };
      return { disk, plot, requests: () => ofSpare(C, { present, spare: { ...spare, stamps } }) };
    },
  },
  {
    // A program has added a name in the unchanged folder of the old tree, and the changed file is damaged there.
    name: "made of a spoilt spare",
    isLarge: true,
    begin(how) {
      const { disk, present, spare } = withSpare(how);
      putLitter(disk, IMAGES, DB, 1);
      disk.damage(IMAGES, 0, () => 0, "rot", `group/.tmp.app.${spare.stage}/new/file`);
      disk.restore(disk.snapshot());
      const plot = { ...AT_REST, beside: null, before: B, after: C };
      return { disk, plot, requests: () => ofSpare(C, { present, spare }) };
    },
  },
  {
    name: "rollback",
    isLarge: true,
    begin(how) {
      const { disk, present } = withSpare(how);
      keepA(disk);
      const plot = { ...AT_REST, kept: A, beside: null, before: B, after: A };
      return { disk, plot, requests: () => ofSpare(A, { present, spare: null }, { kept: NEXT.stage }) };
    },
  },
  {
    // The tree has not been trimmed, and its record is still there.
    name: "from A to B to A",
    isLarge: true,
    begin(how) {
      const { disk, present, spare } = withSpare(how);
      keepA(disk);
      const plot = { ...AT_REST, kept: A, beside: null, before: B, after: A };
      return { disk, plot, requests: () => ofSpare(A, { present, spare }) };
    },
  },
];

export const STORIES: readonly Story[] = [
  {
    name: "upload",
    begin: (how) => ({
      disk: newDisk(how),
      plot: { ...AT_REST, beside: null, before: null, after: OLD },
      requests: () => upload(FIRST),
    }),
  },
  {
    name: "append",
    begin: (how) => ({
      disk: diskWith(how, SIDE),
      plot: { ...AT_REST, beside: OTHER, before: null, after: OLD },
      requests: () => upload({ ...FIRST, sources: [{ path: BESIDE, image: OTHER.index.image }] }),
    }),
  },
  {
    name: "replace",
    begin: (how) => ({
      disk: diskWith(how, SIDE, FIRST),
      plot: { ...AT_REST, beside: OTHER, before: OLD, after: NEW },
      requests: replace,
    }),
  },
  {
    name: "equal files",
    begin: (how) => ({
      disk: diskWith(how, SIDE, FIRST),
      plot: { ...AT_REST, beside: OTHER, before: OLD, after: EQUAL },
      requests: () => upload({ ...NEXT, sealed: EQUAL }),
    }),
  },
  {
    name: "removal",
    begin: (how) => ({
      disk: diskWith(how, SIDE, FIRST),
      plot: { ...AT_REST, beside: OTHER, before: OLD, after: null },
      requests: removal,
    }),
  },
  {
    name: "collection",
    begin(how) {
      const disk = diskWith(how, SIDE, FIRST);
      perform(disk, { kind: "store_index", image: NEW.index.image, text: NEW.text });
      disk.restore(disk.snapshot());
      return { disk, plot: { ...AT_REST, beside: OTHER, before: OLD, after: NEW }, requests: collection };
    },
  },
  {
    name: "many files",
    isLarge: true,
    begin(how) {
      const disk = diskWith(how, SIDE, FIRST);
      const requests = (): ReturnType<typeof upload> => upload({ ...NEXT, sealed: MANY });
      return { disk, plot: { ...AT_REST, beside: OTHER, before: OLD, after: MANY }, requests };
    },
  },
  {
    name: "synced at once",
    begin(how) {
      const disk = diskWith(how, SIDE, FIRST);
      const plot = { ...AT_REST, promised: true, beside: OTHER, before: OLD, after: CROWD };
      return { disk, plot, requests: () => endOf(disk, { ...NEXT, sealed: CROWD }) };
    },
  },
  {
    name: "promise taken back",
    begin: (how) => ({
      disk: promisedDisk(how),
      plot: { ...AT_REST, beside: OTHER, before: OLD, after: OLD },
      requests: giveUp,
    }),
  },
  {
    name: "another promise",
    begin(how) {
      const disk = diskWith(how, SIDE, FIRST);
      killed(disk, upload({ ...NEXT, sealed: MANY, stage: "s3" }), (kind) => kind === "store_index");
      disk.restore(disk.snapshot());
      const plot = { ...AT_REST, displaced: MANY, beside: OTHER, before: OLD, after: NEW };
      return { disk, plot, requests: () => upload(NEXT) };
    },
  },
  {
    name: "signed again",
    begin: (how) => ({
      disk: promisedDisk(how),
      plot: { ...AT_REST, signed: SIGNED_AGAIN, beside: OTHER, before: OLD, after: OLD },
      requests: signAgain,
    }),
  },
  {
    name: "copy of a client",
    begin(how) {
      const plot = { ...AT_REST, beside: OTHER, before: OLD, after: OLD, copied: OLD };
      return { disk: diskWith(how, SIDE, FIRST), plot, requests: bringHome };
    },
  },
  {
    name: "start with a damaged file",
    begin(how) {
      const disk = diskWith(how, SIDE, FIRST);
      perform(disk, { kind: "save_transfer", transfer: NO_TRANSFER });
      disk.damage(DB, 0, () => 0, "rot", "transfer");
      disk.restore(disk.snapshot());
      return {
        disk,
        plot: { ...AT_REST, isDamaged: true, beside: OTHER, before: OLD, after: OLD },
        requests: start,
      };
    },
  },
  {
    name: "start after a stop",
    begin(how) {
      const disk = diskWith(how, SIDE, FIRST);
      const plot = { ...AT_REST, ...stopped(disk), beside: OTHER, before: OLD, after: OLD };
      return { disk, plot, requests: start };
    },
  },
  {
    name: "start in a promise",
    begin(how) {
      const disk = diskWith(how, SIDE, FIRST);
      killed(disk, upload(NEXT), (kind, renames) => kind === "put_promise" && renames === 1);
      return { disk, plot: { ...AT_REST, beside: OTHER, before: OLD, after: NEW }, requests: start };
    },
  },
  {
    name: "start in a download",
    begin(how) {
      const disk = diskWith(how, SIDE, FIRST);
      killed(disk, upload(NEXT), (kind) => kind === "commit");
      const plot = { ...AT_REST, promised: true, beside: OTHER, before: OLD, after: NEW };
      return { disk, plot, requests: start };
    },
  },
  ...["in", "after a stop in"].flatMap((when) => {
    // A disk that fails leaves a commit or a removal half done, and then the server may be stopped in order.
    const end = when === "in" ? () => ({}) : stopped;
    return [halfCommitted, halfRemoved].map((half) => ({
      name: `start ${when} ${half === halfCommitted ? "a commit" : "a removal"}`,
      begin(how: CrashModel) {
        const { disk, plot } = half(how);
        return { disk, plot: { ...plot, ...end(disk) }, requests: start };
      },
    }));
  }),
  ...SPARE_STORIES,
];
