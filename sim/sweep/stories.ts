/**
 * The scenarios of the crash-point sweep. Each is the sequence of disk requests for one durable operation: an upload,
 * replace, append, removal, index collection, recovery and so on. Most run next to a second image, which must stay
 * intact.
 *
 * A scenario also declares its expectations: the results that were already acknowledged, and the images that may be
 * visible.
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

/**
 * A scenario's expectations: the image at the path `before` and `after` it, and the neighbouring image (`beside`). Null
 * means no image.
 */
export type Plot = {
  readonly beside: Sealed | null;
  readonly before: Sealed | null;
  readonly after: Sealed | null;
  /** True if the upload record was acknowledged before the scenario starts. */
  readonly promised: boolean;
  /** The earlier pending upload that this scenario replaces, or null if there is none. */
  readonly displaced: Sealed | null;
  /** The wall-clock time at which the previous process stopped, or null if it is unknown. */
  readonly ranUntil: UnixMs | null;
  /** The contents of the state files at the previous clean shutdown, or null if the shutdown was not clean. */
  readonly marked: string | null;
  /** True if a database file is corrupted. The first recovery that completes reports it, and later ones must not. */
  readonly isDamaged: boolean;
  /** The minimum signature timestamp that the image must have once the scenario completes. */
  readonly signed: number;
  /** The image that a client downloads into `HOME`. */
  readonly copied: Sealed | null;
  /** A retained version. If recovery finds its record, its tree must be complete. */
  readonly kept: Sealed | null;
  /**
   * A tree at the path that has no state file. It must never be lost, and is moved aside when the image is committed.
   */
  readonly foreign: Sealed | null;
};

export type Story = {
  readonly name: string;
  /** True if the scenario has too many files to try every crash state. It then runs only with `--full` or by name. */
  readonly isLarge?: boolean;
  /** Creates a new disk with the scenario's initial contents. */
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

/** Performs the given uploads, then makes the whole disk durable, as if a long time had passed. */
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
  // Upload the dropped image again. A deletion that becomes durable late must not remove the new index.
  yield* upload(NEXT);
}

/** Simulates a clean shutdown, and makes the whole disk durable. */
function stopped(disk: SimDisk): Pick<Plot, "ranUntil" | "marked"> {
  perform(disk, { kind: "save_time", time: STOPPED_AT, listed: [] });
  perform(disk, { kind: "mark_clean" });
  settle(disk);
  return { ranUntil: STOPPED_AT, marked: recordsOf(disk) };
}

/**
 * Yields the end of an upload that is large enough to use a file-system-wide sync. All blocks but the last are already
 * durable.
 */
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

/** Aborts the pending upload of a newer image. */
function* giveUp(): Requests {
  yield { kind: "abort", place: placeOf(PATH), stage: NEXT.stage };
}

/** Stores a newer signature for the committed image, which supersedes the pending upload. */
function* signAgain(): Requests {
  const signatures = [{ timestamp: SIGNED_AGAIN, bytes: new Uint8Array(64).fill(2) }];
  const state = { image: OLD.index.image, signatures };
  yield { kind: "put_state", place: placeOf(PATH), state, supersedes: NEXT.stage };
}
const SIGNED_AGAIN = 9;

/** Downloads an image into a client's directory. */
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
 * Runs the requests, and kills the process before a chosen call. Unlike a power cut, this loses no cached data, and it
 * syncs nothing.
 * @param isTime selects the call; `renames` counts the renames of the current request so far
 * @returns the kinds of the requests that were started, or null if they all finished before that call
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

/** Returns the contents of all state files, upload records and floors as one string. */
export function recordsOf(disk: SimDisk): string {
  const records = [...disk.tree(DB)].filter(([path]) => path.startsWith("signatures/"));
  return records
    .map(([path, entry]) => `${path} ${entry.kind === "file" ? byteString(entry.bytes) : ""}`)
    .join("\n");
}

const STOPPED_AT = 1_700_000_000_000 as UnixMs;

/** The default expectations: an image and its neighbour, neither of which changes. */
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

/** The requests of a scenario, and the expectations that differ from `AT_REST`. */
type Told = Partial<Plot> & { readonly requests: () => Requests };

/** @param uploads the uploads that are already durable when `tell` receives the disk */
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

/** Leaves the disk with a durable pending upload of a newer image. */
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

/** Defines a scenario that starts after image B has replaced A, whose tree is to become the spare tree. */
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
  // A disk error can leave a commit or a removal half done, after which the server may still shut down cleanly.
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
  // An application has added a file to the spare tree's unchanged directory, and the spare's copy of the changed file
  // is corrupted.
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
  // The spare tree has not been trimmed, and its record as a retained version still exists.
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
