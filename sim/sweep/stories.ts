/**
 * What is cut: the requests of one upload, replace, append, removal, collection of indexes or start, and of what else makes
 * something last, on a disk where another image stands beside. A story says what it has promised by then, and what may be
 * seen.
 */
import type { UnixMs } from "../../kernel/ids.ts";
import type { Descent, Heritage, Present, Spare } from "../../kernel/storage/descent.ts";
import type { FsCall } from "../../kernel/storage/call.ts";
import type { DiskRequest } from "../../kernel/storage/request.ts";
import { NO_TRANSFER } from "../../kernel/storage/transfer.ts";
import { byteString } from "../../kernel/text.ts";
import { type ContentEntry, plantTree } from "../disk/content.ts";
import { putLitter } from "../disk/foreign.ts";
import type { CrashModel, SimDisk } from "../disk/disk.ts";
import {
  DB,
  IMAGES,
  HOME,
  PATH,
  BESIDE,
  type Requests,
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
  VARIED,
  VARIED_NEW,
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
  /** A tree at the path that has no state: it is never lost, and in the end it is kept beside the image. */
  readonly foreign: Sealed | null;
};

export type Story = {
  readonly name: string;
  /** More files than all subsets are tried of. */
  readonly isLarge?: boolean;
  /** A new disk, and on it what the story begins with. */
  begin(how: CrashModel): {
    readonly disk: SimDisk;
    readonly plot: Plot;
    readonly requests: () => Requests;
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

/** All of it becomes durable, as after a long while. */
function settle(disk: SimDisk, ...uploads: readonly Upload[]): void {
  for (const each of uploads) runAll(disk, upload(each));
  disk.restore(disk.snapshot());
}

function* replace(more: Partial<Upload> = {}): Requests {
  yield* upload({ ...NEXT, ...more });
  yield { kind: "delete_old", place: placeOf(PATH), stage: NEXT.stage };
}

function* removal(): Requests {
  const floor = { timestamp: TIMESTAMPS.append, image: OLD.index.image };
  yield { kind: "remove", place: placeOf(PATH), floor, stage: "r1" };
  yield { kind: "delete_old", place: placeOf(PATH), stage: "r1" };
}

function* collection(): Requests {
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
  settle(disk);
  return { ranUntil: STOPPED_AT, marked: recordsOf(disk) };
}

/** The end of an upload of so many files that they are synced at once: all but the last one is durable. */
function* endOf(disk: SimDisk, asked: Upload): Requests {
  const requests = upload(asked);
  let next = requests.next();
  for (let written = 0; next.done !== true; ) {
    if (next.value.kind === "write_block") written += 1;
    if (written === asked.sealed.index.blockCount) break;
    next = requests.next(perform(disk, next.value));
  }
  settle(disk);
  while (next.done !== true) next = requests.next(yield next.value);
}

/** Something newer was promised, and is taken back; or the image that is here is signed anew, later than that. */
function* giveUp(): Requests {
  yield { kind: "abort", place: placeOf(PATH), stage: NEXT.stage };
}

function* signAgain(): Requests {
  const signatures = [{ timestamp: SIGNED_AGAIN, bytes: new Uint8Array(64).fill(2) }];
  const state = { image: OLD.index.image, signatures };
  yield { kind: "put_state", place: placeOf(PATH), state, supersedes: NEXT.stage };
}
const SIGNED_AGAIN = 9;

/** A client brings an image home. */
function* bringHome(): Requests {
  const { index } = OLD;
  const copy = { root: HOME, name: "app", stage: "c1" };
  for (let block = 0; block < index.blockCount; block++) {
    yield { kind: "copy_block", ...copy, ...blockOf(OLD, block) };
  }
  yield { kind: "finish_copy", ...copy, index };
}

function* start(): Requests {
  yield* startOf();
}

/**
 * Kills the process before a call of a story: no page is lost, and nothing more is synced.
 * @param isTime  `renames`: those of this request so far
 * @returns the requests that were begun; null when the story ends before that call
 */
export function killed(
  disk: SimDisk,
  requests: Requests,
  isTime: (request: DiskRequest["kind"] | undefined, renames: number, call: FsCall) => boolean,
): readonly DiskRequest["kind"][] | null {
  class Killed extends Error {}
  const begun: DiskRequest["kind"][] = [];
  let renames = 0;
  const fs = {
    perform(call: FsCall) {
      if (isTime(begun.at(-1), renames, call)) throw new Killed();
      if (call.call === "rename") renames += 1;
      return disk.perform(call);
    },
  };
  try {
    runAll(fs, requests, ({ kind }) => {
      begun.push(kind);
      renames = 0;
    });
    return null;
  } catch (failure) {
    if (!(failure instanceof Killed)) throw failure;
    disk.kill();
    return begun;
  }
}

/** States, promises and floors. */
export function recordsOf(disk: SimDisk): string {
  const records = [...disk.tree(DB)].filter(([path]) => path.startsWith("signatures/"));
  return records
    .map(([path, entry]) => `${path} ${entry.kind === "file" ? byteString(entry.bytes) : ""}`)
    .join("\n");
}

const STOPPED_AT = 1_700_000_000_000 as UnixMs;

/** An image beside another one, and nothing happens to either. */
const AT_REST: Plot = {
  beside: OTHER,
  before: OLD,
  after: OLD,
  promised: false,
  displaced: null,
  ranUntil: null,
  marked: null,
  isDamaged: false,
  signed: 0,
  copied: null,
  kept: null,
  foreign: null,
};

/** The requests of a story, and where its plot is not `AT_REST`. */
type Told = Partial<Plot> & { readonly requests: () => Requests };

/** @param uploads  on the disk before `tell` gets it */
function story(
  name: string,
  tell: (disk: SimDisk) => Told,
  uploads: readonly Upload[] = [SIDE, FIRST],
): Story {
  return {
    name,
    begin(how) {
      const disk = newDisk(how);
      settle(disk, ...uploads);
      const { requests, ...plot } = tell(disk);
      return { disk, plot: { ...AT_REST, ...plot }, requests };
    },
  };
}

const large = (each: Story): Story => ({ ...each, isLarge: true });

/** A newer image is promised. */
function promiseNext(disk: SimDisk): void {
  killed(disk, upload(NEXT), (kind) => kind === "commit");
  settle(disk);
}

function halfCommitted(disk: SimDisk): Told {
  killed(disk, upload(NEXT), (kind, renames) => kind === "commit" && renames === 1);
  return { promised: true, after: NEW, requests: start };
}

function halfRemoved(disk: SimDisk): Told {
  killed(disk, removal(), (kind, renames) => kind === "remove" && renames === 2);
  return { after: null, requests: start };
}

/** A story that begins when B has replaced A, whose tree is to be the spare. */
function spareStory(name: string, tell: (disk: SimDisk, present: Present, spare: Spare) => Told): Story {
  const withSpare = (disk: SimDisk): Told => {
    const descents: Descent[] = [];
    const descended = (descent: Descent): void => void descents.push(descent);
    const presentOf = ({ index }: Sealed): Present => ({
      image: index.image,
      ages: descents.at(-1)?.ages ?? new Uint8Array(0),
    });
    settle(disk, { ...FIRST, sealed: A, descended });
    const heritage = { present: presentOf(A), spare: null };
    settle(disk, {
      ...NEXT,
      sealed: B,
      sources: [{ path: PATH, image: A.index.image }],
      heritage,
      descended,
    });
    const spare = { stage: NEXT.stage, behind: 1, stamps: descents[0]?.stamps ?? new Float64Array(0) };
    return { beside: null, before: B, ...tell(disk, presentOf(B), spare) };
  };
  return large(story(name, withSpare, []));
}

function keepA(disk: SimDisk): void {
  const signatures = [{ timestamp: TIMESTAMPS.append, bytes: new Uint8Array(64) }];
  const version = { place: placeOf(PATH), state: { image: A.index.image, signatures }, stage: NEXT.stage };
  valueOf("done", perform(disk, { kind: "keep_version", ...version, isTakenBack: false }));
  settle(disk);
}

function* trimming(present: Present, spare: Spare): Requests {
  yield { kind: "trim_spare", place: placeOf(PATH), spare, present };
}

function* ofSpare(sealed: Sealed, heritage: Heritage, more: Pick<Upload, "kept"> = {}): Requests {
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

export const STORIES: readonly Story[] = [
  story("upload", () => ({ beside: null, before: null, requests: () => upload(FIRST) }), []),
  story(
    "append",
    () => ({
      before: null,
      requests: () => upload({ ...FIRST, sources: [{ path: BESIDE, image: OTHER.index.image }] }),
    }),
    [SIDE],
  ),
  story("replace", () => ({ after: NEW, requests: replace })),
  story("equal files", () => ({ after: EQUAL, requests: () => upload({ ...NEXT, sealed: EQUAL }) })),
  story("removal", () => ({ after: null, requests: removal })),
  story("collection", (disk) => {
    perform(disk, { kind: "store_index", image: NEW.index.image, text: NEW.text });
    settle(disk);
    return { after: NEW, requests: collection };
  }),
  large(story("many files", () => ({ after: MANY, requests: () => upload({ ...NEXT, sealed: MANY }) }))),
  story("synced at once", (disk) => ({
    promised: true,
    after: CROWD,
    requests: () => endOf(disk, { ...NEXT, sealed: CROWD }),
  })),
  story("promise taken back", (disk) => {
    promiseNext(disk);
    return { requests: giveUp };
  }),
  story("another promise", (disk) => {
    killed(disk, upload({ ...NEXT, sealed: MANY, stage: "s3" }), (kind) => kind === "store_index");
    settle(disk);
    return { displaced: MANY, after: NEW, requests: () => upload(NEXT) };
  }),
  story("signed again", (disk) => {
    promiseNext(disk);
    return { signed: SIGNED_AGAIN, requests: signAgain };
  }),
  story("copy of a client", () => ({ copied: OLD, requests: bringHome })),
  story("start with a damaged file", (disk) => {
    perform(disk, { kind: "save_transfer", transfer: NO_TRANSFER });
    disk.damage(DB, 0, () => 0, "rot", "transfer");
    settle(disk);
    return { isDamaged: true, requests: start };
  }),
  story("start after a stop", (disk) => ({ ...stopped(disk), requests: start })),
  story("start in a promise", (disk) => {
    killed(disk, upload(NEXT), (kind, renames) => kind === "put_promise" && renames === 1);
    return { after: NEW, requests: start };
  }),
  story("start in a download", (disk) => {
    killed(disk, upload(NEXT), (kind) => kind === "commit");
    return { promised: true, after: NEW, requests: start };
  }),
  story("start in a commit", halfCommitted),
  story("start in a removal", halfRemoved),
  // A disk that fails leaves a commit or a removal half done, and then the server may be stopped in order.
  story("start after a stop in a commit", (disk) => ({ ...halfCommitted(disk), ...stopped(disk) })),
  story("start after a stop in a removal", (disk) => ({ ...halfRemoved(disk), ...stopped(disk) })),
  spareStory("kept version trimmed", (disk, present, spare) => {
    keepA(disk);
    return { kept: A, after: B, requests: () => trimming(present, spare) };
  }),
  spareStory("made of a spare", (disk, present, spare) => {
    const trim = { kind: "trim_spare", place: placeOf(PATH), spare, present } as const;
    const { stamps } = valueOf("trimmed", perform(disk, trim));
    settle(disk);
    return { after: C, requests: () => ofSpare(C, { present, spare: { ...spare, stamps } }) };
  }),
  // A program has added a name in the unchanged folder of the old tree, and the changed file is damaged there.
  spareStory("made of a spoilt spare", (disk, present, spare) => {
    putLitter(disk, IMAGES, DB, 1);
    disk.damage(IMAGES, 0, () => 0, "rot", `group/.tmp.app.${spare.stage}/new/file`);
    settle(disk);
    return { after: C, requests: () => ofSpare(C, { present, spare }) };
  }),
  spareStory("rollback", (disk, present) => {
    keepA(disk);
    return { kept: A, after: A, requests: () => ofSpare(A, { present, spare: null }, { kept: NEXT.stage }) };
  }),
  // The tree has not been trimmed, and its record is still there.
  spareStory("from A to B to A", (disk, present, spare) => {
    keepA(disk);
    return { kept: A, after: A, requests: () => ofSpare(A, { present, spare }) };
  }),
  ...[
    story(
      "varied upload",
      () => ({
        beside: null,
        before: null,
        after: VARIED_NEW,
        requests: () => upload({ ...FIRST, sealed: VARIED_NEW }),
      }),
      [],
    ),
    story(
      "varied replace",
      (disk) => {
        settle(disk, { ...FIRST, sealed: VARIED });
        const sources = [{ path: PATH, image: VARIED.index.image }];
        return {
          beside: null,
          before: VARIED,
          after: VARIED_NEW,
          requests: () => replace({ sealed: VARIED_NEW, sources }),
        };
      },
      [],
    ),
    story(
      "foreign tree",
      (disk) => {
        const theirs = [...VARIED.content].map(([name, entry]) => [`group/app/${name}`, entry] as const);
        const folders = ["group", "group/app"].map((name) => [name, { kind: "directory" }] as const);
        plantTree(disk, IMAGES, new Map<string, ContentEntry>([...folders, ...theirs]));
        return {
          beside: null,
          before: null,
          foreign: VARIED,
          requests: () => replace({ sealed: OLD, sources: [] }),
        };
      },
      [],
    ),
  ].map(large),
];
