/**
 * What is cut: the requests of one upload, replace, append, removal, collection of indexes or start, and of what else makes
 * something last, on a disk where another image stands beside. A story says what it has promised by then, and what may be
 * seen.
 */
import type { UnixMs } from "../../kernel/ids.ts";
import type { Descent, Heritage, Present, Spare } from "../../kernel/storage/descent.ts";
import { programOf } from "../../kernel/storage/program.ts";
import type { DiskRequest, DiskResult } from "../../kernel/storage/request.ts";
import { runProgram } from "../../kernel/storage/run.ts";
import { NO_TRANSFER } from "../../kernel/storage/transfer.ts";
import { byteString } from "../../kernel/text.ts";
import { putLitter } from "../disk/foreign.ts";
import type { CrashModel, SimDisk } from "../disk/disk.ts";
import {
  DB,
  IMAGES,
  HOME,
  CONTEXT,
  PATH,
  BESIDE,
  type Sealed,
  newDisk,
  perform,
  valueOf,
  OLD,
  NEW,
  MANY,
  OTHER,
  CROWD,
  EQUAL,
  A,
  B,
  C,
  placeOf,
  type Upload,
  TIMESTAMPS,
  upload,
  blockOf,
  runAll,
  startOf,
} from "./uploads.ts";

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
