/**
 * The scenarios of the crash-point sweep. Each is the sequence of disk requests for one durable operation: an upload,
 * replace, append, removal, index collection, recovery and so on. Most run next to a second image, which must stay
 * intact.
 *
 * A scenario also declares its expectations: the results that were already acknowledged, and the images that may be
 * visible.
 */
import type { UnixMs } from "../../../kernel/core/model/ids.ts";
import type {
  FileGenerations,
  RecyclingInput,
  CurrentVersionAges,
  SpareTree,
} from "../../../kernel/storage/reuse/file-generations.ts";
import type { FsCall } from "../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import { NO_TRANSFER } from "../../../kernel/storage/database/transfer-counters.ts";
import { byteString } from "../../../kernel/core/base/text.ts";
import { type ContentEntry, writeGeneratedTree } from "../../world/disk/content/generated-trees.ts";
import { createStrayFile } from "../../world/disk/content/foreign-files.ts";
import type { CrashModel, SimDisk } from "../../world/disk/disk.ts";
import {
  DB_ROOT,
  IMAGES_ROOT,
  CLIENT_ROOT,
  TARGET_PATH,
  NEIGHBOUR_PATH,
  type DiskRequestSequence,
  type FixtureImage,
  createSweepDisk,
  performDiskRequest,
  expectDiskValue,
  OLD_IMAGE,
  NEW_IMAGE,
  MANY_FILES_IMAGE,
  NEIGHBOUR_IMAGE,
  BULK_SYNC_IMAGE,
  DUPLICATE_FILES_IMAGE,
  VARIED_IMAGE,
  VARIED_NEW_IMAGE,
  IMAGE_A,
  IMAGE_B,
  IMAGE_C,
  LARGE_BLOCKS_IMAGE,
  fixtureLocationOf,
  type FixtureUpload,
  SIGNATURE_TIMESTAMPS,
  uploadRequests,
  fixtureBlockAt,
  runDiskRequests,
  recoveryRequests,
} from "./fixtures.ts";

/**
 * A scenario's expectations: the image at the path `before` and `after` it, and the neighbouring image (`beside`). Null
 * means no image.
 */
export type SweepExpectations = {
  readonly beside: FixtureImage | null;
  readonly before: FixtureImage | null;
  readonly after: FixtureImage | null;
  /** True if the upload record was acknowledged before the scenario starts. */
  readonly promised: boolean;
  /** The earlier pending upload that this scenario replaces, or null if there is none. */
  readonly displaced: FixtureImage | null;
  /** The wall-clock time at which the previous process stopped, or null if it is unknown. */
  readonly ranUntil: UnixMs | null;
  /** The contents of the state files at the previous clean shutdown, or null if the shutdown was not clean. */
  readonly marked: string | null;
  /** True if a database file is corrupted. The first recovery that completes reports it, and later ones must not. */
  readonly isDamaged: boolean;
  /** The minimum signature timestamp that the image must have once the scenario completes. */
  readonly signed: number;
  /** The image that a client downloads into `CLIENT_ROOT`. */
  readonly copied: FixtureImage | null;
  /** A retained version. If recovery finds its record, its tree must be complete. */
  readonly kept: FixtureImage | null;
  /**
   * A tree at the path that has no state file. It must never be lost, and is moved aside when the image is committed.
   */
  readonly foreign: FixtureImage | null;
};

export type SweepScenario = {
  readonly name: string;
  /** True if the scenario has too many files to try every crash state. It then runs only with `--full` or by name. */
  readonly isLarge?: boolean;
  /** Creates a new disk with the scenario's initial contents. */
  begin(crashModel: CrashModel): {
    readonly disk: SimDisk;
    readonly plot: SweepExpectations;
    readonly requests: () => DiskRequestSequence;
  };
};

const NEW_PATH = { mode: "append", sources: [] } as const;
const FIRST_UPLOAD: FixtureUpload = { ...NEW_PATH, path: TARGET_PATH, sealed: OLD_IMAGE, stage: "s1" };
const NEIGHBOUR_UPLOAD: FixtureUpload = {
  ...NEW_PATH,
  path: NEIGHBOUR_PATH,
  sealed: NEIGHBOUR_IMAGE,
  stage: "s0",
};
const NEIGHBOUR_SOURCE = { path: NEIGHBOUR_PATH, image: NEIGHBOUR_IMAGE.index.image };
const NEXT_UPLOAD: FixtureUpload = {
  path: TARGET_PATH,
  sealed: NEW_IMAGE,
  stage: "s2",
  mode: "replace",
  sources: [{ path: TARGET_PATH, image: OLD_IMAGE.index.image }, NEIGHBOUR_SOURCE],
};

/** Performs the given uploads, then makes the whole disk durable, as if a long time had passed. */
function makeDurable(disk: SimDisk, ...uploads: readonly FixtureUpload[]): void {
  for (const each of uploads) runDiskRequests(disk, uploadRequests(each));
  disk.restore(disk.snapshot());
}

function* replaceRequests(overrides: Partial<FixtureUpload> = {}): DiskRequestSequence {
  yield* uploadRequests({ ...NEXT_UPLOAD, ...overrides });
  yield { kind: "delete_old", place: fixtureLocationOf(TARGET_PATH), stage: NEXT_UPLOAD.stage };
}

function* removalRequests(): DiskRequestSequence {
  const floor = { timestamp: SIGNATURE_TIMESTAMPS.append, image: OLD_IMAGE.index.image };
  yield { kind: "remove", place: fixtureLocationOf(TARGET_PATH), floor, stage: "r1" };
  yield { kind: "delete_old", place: fixtureLocationOf(TARGET_PATH), stage: "r1" };
}

function* indexCollectionRequests(): DiskRequestSequence {
  const { image } = NEW_IMAGE.index;
  yield { kind: "list_index_folders" };
  yield { kind: "list_indexes", folder: image.slice(0, 2) };
  yield { kind: "drop_index", image };
  // Upload the dropped image again. A deletion that becomes durable late must not remove the new index.
  yield* uploadRequests(NEXT_UPLOAD);
}

/** Simulates a clean shutdown, and makes the whole disk durable. */
function shutDownCleanly(disk: SimDisk): Pick<SweepExpectations, "ranUntil" | "marked"> {
  performDiskRequest(disk, { kind: "save_time", time: STOPPED_AT, listed: [] });
  performDiskRequest(disk, { kind: "mark_clean" });
  makeDurable(disk);
  return { ranUntil: STOPPED_AT, marked: dumpStateFiles(disk) };
}

/**
 * Yields the end of an upload that is large enough to use a file-system-wide sync. All blocks but the last are already
 * durable.
 */
function* finalUploadRequests(disk: SimDisk, spec: FixtureUpload): DiskRequestSequence {
  const requests = uploadRequests(spec);
  let next = requests.next();
  for (let written = 0; next.done !== true;) {
    if (next.value.kind === "write_block") written += 1;
    if (written === spec.sealed.index.blockCount) break;
    next = requests.next(performDiskRequest(disk, next.value));
  }
  makeDurable(disk);
  while (next.done !== true) next = requests.next(yield next.value);
}

/** Aborts the pending upload of a newer image. */
function* abortRequests(): DiskRequestSequence {
  yield { kind: "abort", place: fixtureLocationOf(TARGET_PATH), stage: NEXT_UPLOAD.stage };
}

/** Stores a newer signature for the committed image, which supersedes the pending upload. */
function* resignRequests(): DiskRequestSequence {
  const signatures = [{ timestamp: RESIGNED_TIMESTAMP, bytes: new Uint8Array(64).fill(2) }];
  const state = { image: OLD_IMAGE.index.image, signatures };
  yield { kind: "put_state", place: fixtureLocationOf(TARGET_PATH), state, supersedes: NEXT_UPLOAD.stage };
}
const RESIGNED_TIMESTAMP = 9;

/** Downloads an image into a client's directory. */
function* clientCopyRequests(): DiskRequestSequence {
  const { index } = OLD_IMAGE;
  const copy = { root: CLIENT_ROOT, name: "app", stage: "c1" };
  for (let block = 0; block < index.blockCount; block++) {
    yield { kind: "copy_block", ...copy, ...fixtureBlockAt(OLD_IMAGE, block) };
  }
  yield { kind: "finish_copy", ...copy, index };
}

function* startupRequests(): DiskRequestSequence {
  yield* recoveryRequests();
}

/**
 * Runs the requests, and kills the process before a chosen call. Unlike a power cut, this loses no cached data, and it
 * syncs nothing.
 * @param shouldKill selects the call; `renames` counts the renames of the current request so far
 * @returns the kinds of the requests that were started, or null if they all finished before that call
 */
export function runUntilKilled(
  disk: SimDisk,
  requests: DiskRequestSequence,
  shouldKill: (request: DiskRequest["kind"] | undefined, renames: number, call: FsCall) => boolean,
): readonly DiskRequest["kind"][] | null {
  class Killed extends Error {}
  const startedKinds: DiskRequest["kind"][] = [];
  let renames = 0;
  const fs = {
    perform(call: FsCall) {
      if (shouldKill(startedKinds.at(-1), renames, call)) throw new Killed();
      if (call.call === "rename") renames += 1;
      return disk.perform(call);
    },
  };
  try {
    runDiskRequests(fs, requests, ({ kind }) => {
      startedKinds.push(kind);
      renames = 0;
    });
    return null;
  } catch (failure) {
    if (!(failure instanceof Killed)) throw failure;
    disk.kill();
    return startedKinds;
  }
}

/** Returns the contents of all state files, upload records and floors as one string. */
export function dumpStateFiles(disk: SimDisk): string {
  const records = [...disk.tree(DB_ROOT)].filter(([path]) => path.startsWith("signatures/"));
  return records
    .map(([path, entry]) => `${path} ${entry.kind === "file" ? byteString(entry.bytes) : ""}`)
    .join("\n");
}

const STOPPED_AT = 1_700_000_000_000 as UnixMs;

/** The default expectations: an image and its neighbour, neither of which changes. */
const DEFAULT_EXPECTATIONS: SweepExpectations = {
  beside: NEIGHBOUR_IMAGE,
  before: OLD_IMAGE,
  after: OLD_IMAGE,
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

/** The requests of a scenario, and the expectations that differ from `DEFAULT_EXPECTATIONS`. */
type ScenarioSetup = Partial<SweepExpectations> & { readonly requests: () => DiskRequestSequence };

/** Defines a crash scenario. `uploads` are already durable on the disk when `setUp` receives it. */
function defineScenario(
  name: string,
  setUp: (disk: SimDisk) => ScenarioSetup,
  uploads: readonly FixtureUpload[] = [NEIGHBOUR_UPLOAD, FIRST_UPLOAD],
): SweepScenario {
  return {
    name,
    begin(crashModel) {
      const disk = createSweepDisk(crashModel);
      makeDurable(disk, ...uploads);
      const { requests, ...expectations } = setUp(disk);
      return { disk, plot: { ...DEFAULT_EXPECTATIONS, ...expectations }, requests };
    },
  };
}

const asLarge = (each: SweepScenario): SweepScenario => ({ ...each, isLarge: true });

/** Leaves the disk with a durable pending upload of a newer image. */
function leavePendingUpload(disk: SimDisk): void {
  runUntilKilled(disk, uploadRequests(NEXT_UPLOAD), (kind) => kind === "commit");
  makeDurable(disk);
}

function replacedBy(sealed: FixtureImage): ScenarioSetup {
  return { after: sealed, requests: () => uploadRequests({ ...NEXT_UPLOAD, sealed }) };
}

function halfCommitted(disk: SimDisk): ScenarioSetup {
  runUntilKilled(disk, uploadRequests(NEXT_UPLOAD), (kind, renames) => kind === "commit" && renames === 1);
  return { promised: true, after: NEW_IMAGE, requests: startupRequests };
}

function halfRemoved(disk: SimDisk): ScenarioSetup {
  runUntilKilled(disk, removalRequests(), (kind, renames) => kind === "remove" && renames === 2);
  return { after: null, requests: startupRequests };
}

/**
 * Defines a crash scenario that starts after image B has replaced image A, so that A's tree can be recycled as the
 * spare tree.
 */
function defineSpareScenario(
  name: string,
  setUp: (disk: SimDisk, present: CurrentVersionAges, spare: SpareTree) => ScenarioSetup,
): SweepScenario {
  const withSpare = (disk: SimDisk): ScenarioSetup => {
    const generations: FileGenerations[] = [];
    const onGenerations = (generation: FileGenerations): void => void generations.push(generation);
    const presentOf = ({ index }: FixtureImage): CurrentVersionAges => ({
      image: index.image,
      ages: generations.at(-1)?.ages ?? new Uint8Array(0),
    });
    makeDurable(disk, { ...FIRST_UPLOAD, sealed: IMAGE_A, descended: onGenerations });
    const heritage = { present: presentOf(IMAGE_A), spare: null };
    makeDurable(disk, {
      ...NEXT_UPLOAD,
      sealed: IMAGE_B,
      sources: [{ path: TARGET_PATH, image: IMAGE_A.index.image }],
      heritage,
      descended: onGenerations,
    });
    const spare = {
      stage: NEXT_UPLOAD.stage,
      behind: 1,
      stamps: generations[0]?.stamps ?? new Float64Array(0),
    };
    return { beside: null, before: IMAGE_B, ...setUp(disk, presentOf(IMAGE_B), spare) };
  };
  return asLarge(defineScenario(name, withSpare, []));
}

function retainVersionA(disk: SimDisk): void {
  const signatures = [{ timestamp: SIGNATURE_TIMESTAMPS.append, bytes: new Uint8Array(64) }];
  const version = {
    place: fixtureLocationOf(TARGET_PATH),
    state: { image: IMAGE_A.index.image, signatures },
    stage: NEXT_UPLOAD.stage,
  };
  expectDiskValue("done", performDiskRequest(disk, { kind: "keep_version", ...version, isTakenBack: false }));
  makeDurable(disk);
}

function* trimRequests(present: CurrentVersionAges, spare: SpareTree): DiskRequestSequence {
  yield { kind: "trim_spare", place: fixtureLocationOf(TARGET_PATH), spare, present };
}

function* uploadFromSpareRequests(
  fixture: FixtureImage,
  heritage: RecyclingInput,
  overrides: Pick<FixtureUpload, "kept"> = {},
): DiskRequestSequence {
  const sources = [{ path: TARGET_PATH, image: IMAGE_B.index.image }];
  yield* uploadRequests({
    ...NEXT_UPLOAD,
    sealed: fixture,
    stage: "s3",
    timestamp: 9,
    sources,
    heritage,
    descended: () => undefined,
    ...overrides,
  });
  yield { kind: "delete_old", place: fixtureLocationOf(TARGET_PATH), stage: NEXT_UPLOAD.stage };
}

export const SWEEP_SCENARIOS: readonly SweepScenario[] = [
  defineScenario(
    "upload",
    () => ({ beside: null, before: null, requests: () => uploadRequests(FIRST_UPLOAD) }),
    [],
  ),
  defineScenario(
    "append",
    () => ({
      before: null,
      requests: () => uploadRequests({ ...FIRST_UPLOAD, sources: [NEIGHBOUR_SOURCE] }),
    }),
    [NEIGHBOUR_UPLOAD],
  ),
  defineScenario("replace", () => ({ after: NEW_IMAGE, requests: replaceRequests })),
  defineScenario("conditional change", () => ({
    after: NEW_IMAGE,
    requests: () => replaceRequests({ isDrafted: true }),
  })),
  defineScenario("equal files", () => replacedBy(DUPLICATE_FILES_IMAGE)),
  defineScenario("large blocks", () => replacedBy(LARGE_BLOCKS_IMAGE)),
  defineScenario("removal", () => ({ after: null, requests: removalRequests })),
  defineScenario("collection", (disk) => {
    performDiskRequest(disk, { kind: "store_index", image: NEW_IMAGE.index.image, text: NEW_IMAGE.text });
    makeDurable(disk);
    return { after: NEW_IMAGE, requests: indexCollectionRequests };
  }),
  asLarge(defineScenario("many files", () => replacedBy(MANY_FILES_IMAGE))),
  defineScenario("synced at once", (disk) => ({
    promised: true,
    after: BULK_SYNC_IMAGE,
    requests: () => finalUploadRequests(disk, { ...NEXT_UPLOAD, sealed: BULK_SYNC_IMAGE }),
  })),
  defineScenario("promise taken back", (disk) => {
    leavePendingUpload(disk);
    return { requests: abortRequests };
  }),
  defineScenario("another promise", (disk) => {
    runUntilKilled(
      disk,
      uploadRequests({ ...NEXT_UPLOAD, sealed: MANY_FILES_IMAGE, stage: "s3" }),
      (kind) => kind === "store_index",
    );
    makeDurable(disk);
    return { displaced: MANY_FILES_IMAGE, ...replacedBy(NEW_IMAGE) };
  }),
  defineScenario("signed again", (disk) => {
    leavePendingUpload(disk);
    return { signed: RESIGNED_TIMESTAMP, requests: resignRequests };
  }),
  defineScenario("copy of a client", () => ({ copied: OLD_IMAGE, requests: clientCopyRequests })),
  defineScenario("start with a damaged file", (disk) => {
    performDiskRequest(disk, { kind: "save_transfer", transfer: NO_TRANSFER });
    disk.damage(DB_ROOT, 0, () => 0, "rot", "transfer");
    makeDurable(disk);
    return { isDamaged: true, requests: startupRequests };
  }),
  defineScenario("start after a stop", (disk) => ({ ...shutDownCleanly(disk), requests: startupRequests })),
  defineScenario("start in a promise", (disk) => {
    runUntilKilled(
      disk,
      uploadRequests(NEXT_UPLOAD),
      (kind, renames) => kind === "put_promise" && renames === 1,
    );
    return { after: NEW_IMAGE, requests: startupRequests };
  }),
  defineScenario("start in a download", (disk) => {
    runUntilKilled(disk, uploadRequests(NEXT_UPLOAD), (kind) => kind === "commit");
    return { promised: true, after: NEW_IMAGE, requests: startupRequests };
  }),
  defineScenario("start in a commit", halfCommitted),
  defineScenario("start in a removal", halfRemoved),
  // A disk error can leave a commit or a removal half done, after which the server may still shut down cleanly.
  defineScenario("start after a stop in a commit", (disk) => ({
    ...halfCommitted(disk),
    ...shutDownCleanly(disk),
  })),
  defineScenario("start after a stop in a removal", (disk) => ({
    ...halfRemoved(disk),
    ...shutDownCleanly(disk),
  })),
  defineSpareScenario("kept version trimmed", (disk, present, spare) => {
    retainVersionA(disk);
    return { kept: IMAGE_A, after: IMAGE_B, requests: () => trimRequests(present, spare) };
  }),
  defineSpareScenario("made of a spare", (disk, present, spare) => {
    const trim = { kind: "trim_spare", place: fixtureLocationOf(TARGET_PATH), spare, present } as const;
    const { stamps } = expectDiskValue("trimmed", performDiskRequest(disk, trim));
    makeDurable(disk);
    return {
      after: IMAGE_C,
      requests: () => uploadFromSpareRequests(IMAGE_C, { present, spare: { ...spare, stamps } }),
    };
  }),
  // In this scenario the spare tree is damaged in two ways: an application has added a file to a directory that the new
  // image leaves unchanged, and the file that the new image changes is corrupted.
  defineSpareScenario("made of a spoilt spare", (disk, present, spare) => {
    createStrayFile(disk, IMAGES_ROOT, DB_ROOT, 1);
    disk.damage(IMAGES_ROOT, 0, () => 0, "rot", `group/.tmp.app.${spare.stage}/new/file`);
    makeDurable(disk);
    return { after: IMAGE_C, requests: () => uploadFromSpareRequests(IMAGE_C, { present, spare }) };
  }),
  defineSpareScenario("rollback", (disk, present) => {
    retainVersionA(disk);
    return {
      kept: IMAGE_A,
      after: IMAGE_A,
      requests: () => uploadFromSpareRequests(IMAGE_A, { present, spare: null }, { kept: NEXT_UPLOAD.stage }),
    };
  }),
  // In this scenario the spare tree still has all its files, and is still recorded as a retained version.
  defineSpareScenario("from A to B to A", (disk, present, spare) => {
    retainVersionA(disk);
    return {
      kept: IMAGE_A,
      after: IMAGE_A,
      requests: () => uploadFromSpareRequests(IMAGE_A, { present, spare }),
    };
  }),
  ...[
    defineScenario(
      "varied upload",
      () => ({
        beside: null,
        before: null,
        after: VARIED_NEW_IMAGE,
        requests: () => uploadRequests({ ...FIRST_UPLOAD, sealed: VARIED_NEW_IMAGE }),
      }),
      [],
    ),
    defineScenario(
      "varied replace",
      (disk) => {
        makeDurable(disk, { ...FIRST_UPLOAD, sealed: VARIED_IMAGE });
        const sources = [{ path: TARGET_PATH, image: VARIED_IMAGE.index.image }];
        return {
          beside: null,
          before: VARIED_IMAGE,
          after: VARIED_NEW_IMAGE,
          requests: () => replaceRequests({ sealed: VARIED_NEW_IMAGE, sources }),
        };
      },
      [],
    ),
    defineScenario(
      "foreign tree",
      (disk) => {
        const foreignEntries = [...VARIED_IMAGE.content].map(
          ([name, entry]) => [`group/app/${name}`, entry] as const,
        );
        const directories = ["group", "group/app"].map((name) => [name, { kind: "directory" }] as const);
        writeGeneratedTree(
          disk,
          IMAGES_ROOT,
          new Map<string, ContentEntry>([...directories, ...foreignEntries]),
        );
        return {
          beside: null,
          before: null,
          foreign: VARIED_IMAGE,
          requests: () => replaceRequests({ sealed: OLD_IMAGE, sources: [] }),
        };
      },
      [],
    ),
  ].map(asLarge),
];
