/**
 * Tests uploads to file systems that treat different names as equal (by case or Unicode form) or that limit the length
 * of names.
 */
import { describe, expect, test } from "vitest";
import { joinVPath } from "../../../../../kernel/core/model/ids.ts";
import { routineFor } from "../../../../../kernel/storage/request-table.ts";
import { flattenRoutine, resumeRoutine } from "../../../../../kernel/storage/io/interpreter.ts";
import type { DiskResult } from "../../../../../kernel/storage/disk-results.ts";
import type { FileNameRule } from "../../../../../sim/world/disk/disk.ts";
import {
  entriesBelow,
  createSeededRandom,
  resultCodeOf,
  type TreeSpec,
  expectedEntriesOf,
  PATH,
  locationAt,
  PowerCut,
  prepareStageRequest,
  uploadTree,
  runDiskRequest,
  type SealedSource,
  sealTree,
  createSimWorld,
  type SimStorageWorld,
  runStartup,
  signedStateOf,
  type StorageWorld,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const utf8 = (text: string) => Buffer.from(text).toString("latin1");
const decoded = (name: string) => Buffer.from(name, "latin1").toString();
const E_ACUTE_COMPOSED = "\u00e9";
const E_ACUTE_DECOMPOSED = "e\u0301";

const CASE_INSENSITIVE: FileNameRule = { fold: (name) => name.toLowerCase(), bytesMax: 255 };
const NORMALISING: FileNameRule = { fold: (name) => decoded(name).normalize("NFC"), bytesMax: 255 };
const CASE_AND_FORM_INSENSITIVE: FileNameRule = {
  fold: (name) => decoded(name).normalize("NFKC").toUpperCase(),
  bytesMax: 255,
};
const SHORT_NAMES_ONLY: FileNameRule = { fold: (name) => name, bytesMax: 143 };

function createWorldWithNameRule(rule: FileNameRule, model: "weak" | "ordered" = "weak"): SimStorageWorld {
  const world = createSimWorld(model);
  world.disk.setNames(world.roots.images, rule);
  return world;
}

/** Runs an upload up to the point where it would request the first block. */
function prepareUpload(world: StorageWorld, sealed: SealedSource, stage = "s1", path = PATH): DiskResult {
  const { image } = sealed.index;
  const place = locationAt(world, path);
  const stored = [
    runDiskRequest(world, {
      kind: "put_promise",
      place,
      stage,
      mode: "replace",
      state: signedStateOf(image, 8),
    }),
    runDiskRequest(world, { kind: "store_index", image, text: sealed.text }),
  ];
  expect(stored.map(resultCodeOf)).toEqual(["fine", "fine"]);
  return runDiskRequest(world, prepareStageRequest(place, image, stage));
}

type RejectionCase = readonly [
  what: string,
  rule: FileNameRule,
  garden: TreeSpec,
  code: string,
  detail: string,
];
const REJECTION_CASES: readonly RejectionCase[] = [
  [
    "two colliding files",
    CASE_INSENSITIVE,
    { README: "a", readme: "b" },
    "index_conflict",
    "/README and /readme collide",
  ],
  [
    "a file and a directory that collide",
    CASE_INSENSITIVE,
    { "d/A/x": "1", "d/a": "2" },
    "index_conflict",
    "/d/a and /d/A collide",
  ],
  [
    "two colliding directories",
    CASE_INSENSITIVE,
    { "Ab/x": "1", "aB/y": "2" },
    "index_conflict",
    "/Ab and /aB collide",
  ],
  [
    "a link and a file that collide",
    CASE_INSENSITIVE,
    { l: { to: "L" }, L: "" },
    "index_conflict",
    "/L and /l collide",
  ],
  [
    "two forms of a letter",
    NORMALISING,
    { [utf8(`caf${E_ACUTE_COMPOSED}`)]: "1", [utf8(`caf${E_ACUTE_DECOMPOSED}`)]: "2" },
    "index_conflict",
    "/cafe\\xcc\\x81 and /caf\\xc3\\xa9 collide",
  ],
  [
    "two colliding names among three",
    NORMALISING,
    { [utf8(E_ACUTE_COMPOSED)]: "1", [utf8("\u00c9")]: "2", [utf8(E_ACUTE_DECOMPOSED)]: "3" },
    "index_conflict",
    "/e\\xcc\\x81 and /\\xc3\\xa9 collide",
  ],
  [
    "a ligature and a sharp s",
    CASE_AND_FORM_INSENSITIVE,
    { [utf8("\ufb01\u00df")]: "1", FISS: "2" },
    "index_conflict",
    "/FISS and /\\xef\\xac\\x81\\xc3\\x9f collide",
  ],
  [
    "a name of 144 bytes",
    SHORT_NAMES_ONLY,
    { [`d/${"n".repeat(144)}`]: "1", ["m".repeat(143)]: "2" },
    "index_name_too_long",
    `cannot create a name of 144 bytes, such as /d/${"n".repeat(144)}`,
  ],
];

describe.each(["weak", "ordered"] as const)("simulated disk, %s crash model", (model) => {
  test.each(REJECTION_CASES)(
    "rejects an image with %s before creating a stage, and leaves nothing behind",
    (_, rule, treeSpec, code, detail) => {
      const world = createWorldWithNameRule(rule, model);
      uploadTree(world, { old: "old" }, { stage: "s0" });
      const before = world.tree(world.roots.images);
      const result = prepareUpload(world, sealTree(world, treeSpec));
      expect(result).toEqual({ ok: false, code, detail });
      expect(world.tree(world.roots.images)).toEqual(before);
      const abort = runDiskRequest(world, { kind: "abort", place: locationAt(world), stage: "s1" });
      expect(resultCodeOf(abort)).toBe("fine");
      expect(world.tree(world.roots.images)).toEqual(before);
      expect([...world.tree(world.roots.db).keys()].filter((path) => path.includes(".new."))).toEqual([]);
      expect(world.openHandles()).toBe(0);
    },
  );
});

test("rejects an image whose own name is too long for the file system, and aborts cleanly", () => {
  const world = createWorldWithNameRule(SHORT_NAMES_ONLY);
  const sealed = sealTree(world, { plain: "1" });
  const [fits, long] = [113, 140].map(
    (length) => joinVPath("/key/group" as typeof PATH, "i".repeat(length))!,
  );
  expect(resultCodeOf(prepareUpload(world, sealed, "s1", fits))).toBe("fine");
  const before = world.tree(world.roots.images);
  expect(prepareUpload(world, sealed, "s2", long)).toMatchObject({ ok: false, code: "name_too_long" });
  expect(world.tree(world.roots.images)).toEqual(before);
  expect(
    resultCodeOf(runDiskRequest(world, { kind: "abort", place: locationAt(world, long), stage: "s2" })),
  ).toBe("fine");
  expect(
    resultCodeOf(runDiskRequest(world, { kind: "abort", place: locationAt(world, fits), stage: "s1" })),
  ).toBe("fine");
});

test.each(STORAGE_WORLDS)(
  "$world: stores all of the colliding names in one image when the file system distinguishes them",
  async ({ make }) => {
    const world = await make();
    const treeSpec: TreeSpec = Object.assign({}, ...REJECTION_CASES.map(([, , each]) => each), {
      "A/README": "",
      "A/readme": "r",
    });
    uploadTree(world, treeSpec);
    const tree = world.tree(world.roots.images);
    expect(entriesBelow(tree, "group/app")).toEqual(expectedEntriesOf(treeSpec));
    expect([...tree.keys()].filter((path) => path.includes(".tmp."))).toEqual([]);
    expect(world.openHandles()).toBe(0);
    world.end();
  },
);

test("a case-insensitive file system accepts an image without colliding names", () => {
  const world = createWorldWithNameRule(CASE_INSENSITIVE);
  uploadTree(world, { README: "1", "d/readme": "2" });
  expect(entriesBelow(world.tree(world.roots.images), "group/app")).toEqual(
    expectedEntriesOf({ README: "1", "d/readme": "2" }),
  );
});

/** Prepares a stage for the tree, and returns the kind of each file-system call made. */
function callsOf(treeSpec: TreeSpec): readonly string[] {
  const world = createSimWorld("weak");
  const sealed = sealTree(world, treeSpec);
  const calls: string[] = [];
  world.disk.setFaultHook((call) => {
    calls.push(call.call);
    return null;
  });
  expect(resultCodeOf(prepareUpload(world, sealed))).toBe("fine");
  return calls;
}

test("the check for file name collisions makes no file-system calls for ordinary names, and only a few for names that may collide", () => {
  const plain = callsOf({
    README: "1",
    "d/readme": "2",
    [utf8(`caf${E_ACUTE_COMPOSED}`)]: "3",
    ["n".repeat(143)]: "4",
  });
  const colliding = callsOf({ README: "1", readme: "2", "d/README": "3", "d/readme": "4" });
  const isChange = (call: string): boolean => ["make_directory", "create_file", "unlink"].includes(call);
  expect(plain.filter(isChange)).toEqual(callsOf({ one: "1" }).filter(isChange));
  expect(plain.length).toBe(callsOf({ one: "1" }).length);
  const countCreated = (calls: readonly string[]) => calls.filter((call) => call === "create_file").length;
  expect(countCreated(colliding) - countCreated(plain)).toBe(2); // both directories have the same pair, probed once
});

test("the check for file name collisions regularly lets other disk requests run while it tests many names", () => {
  const world = createSimWorld("weak");
  // Each name is `a` followed by nine invisible characters.
  const invisibleSuffix = (at: number) =>
    at.toString(2).padStart(9, "0").replaceAll("0", "\u200c").replaceAll("1", "\u200d");
  const names = Array.from({ length: 512 }, (_, at) => [utf8(`a${invisibleSuffix(at)}`), ""]);
  const sealed = sealTree(world, Object.fromEntries(names) as TreeSpec);
  const place = locationAt(world);
  const { image } = sealed.index;
  runDiskRequest(world, {
    kind: "put_promise",
    place,
    stage: "s1",
    mode: "append",
    state: signedStateOf(image, 8),
  });
  runDiskRequest(world, { kind: "store_index", image, text: sealed.text });
  let callsSinceYield = 0;
  let maxCallsBetweenYields = 0;
  world.disk.setFaultHook(() => {
    maxCallsBetweenYields = Math.max(maxCallsBetweenYields, ++callsSinceYield);
    return null;
  });
  const prepare = prepareStageRequest(place, image, "s1");
  const routine = flattenRoutine(routineFor(prepare, world.context));
  while (resumeRoutine(world.fs, routine).kind === "paused") callsSinceYield = 0;
  expect(maxCallsBetweenYields).toBeGreaterThan(64);
  expect(maxCallsBetweenYields).toBeLessThan(256);
});

test.each(["weak", "ordered"] as const)(
  "a power cut or I/O error during the check for file name collisions leaves no files behind after recovery (%s crash model)",
  (model) => {
    let cuts = 0;
    for (let at = 0; ; at++) {
      for (const fault of ["cut", "refuse"] as const) {
        const world = createWorldWithNameRule(CASE_INSENSITIVE, model);
        const sealed = sealTree(world, { README: "a", readme: "b" });
        const { image } = sealed.index;
        const place = locationAt(world);
        runDiskRequest(world, {
          kind: "put_promise",
          place,
          stage: "s1",
          mode: "append",
          state: signedStateOf(image, 8),
        });
        runDiskRequest(world, { kind: "store_index", image, text: sealed.text });
        let calls = 0;
        world.disk.setFaultHook(({ call }) => {
          if (calls++ !== at) return null;
          if (fault === "cut") throw new PowerCut();
          return call === "close" ? null : "io"; // a failed close is out of scope here
        });
        const prepare = prepareStageRequest(place, image, "s1");
        let result: DiskResult | null = null;
        try {
          result = runDiskRequest(world, prepare);
        } catch (failure) {
          if (!(failure instanceof PowerCut)) throw failure;
        }
        world.disk.setFaultHook(null);
        if (calls <= at) return expect(cuts).toBeGreaterThan(20);
        cuts += 1;
        if (result !== null)
          expect(["io", "index_conflict", "index_missing"]).toContain(resultCodeOf(result));
        if (fault === "refuse") expect(world.openHandles()).toBe(0);
        if (fault === "cut") world.disk.crash(createSeededRandom(at));
        else world.restart();
        runStartup(world);
        expect([...world.tree(world.roots.images).keys()].filter((path) => path !== "group")).toEqual([]);
        runDiskRequest(world, { kind: "store_index", image, text: sealed.text });
        expect(resultCodeOf(runDiskRequest(world, prepare))).toBe("index_conflict");
      }
    }
  },
);

test.each(["A", "Z"])(
  "detects a collision of %s, at either end of the alphabet, and names its first directory",
  (upper) => {
    const world = createWorldWithNameRule(CASE_INSENSITIVE);
    const lower = upper.toLowerCase();
    const tree = { [`d/${upper}`]: "", [`d/${lower}`]: "", [`e/${upper}`]: "", [`e/${lower}`]: "" };
    expect(prepareUpload(world, sealTree(world, tree))).toMatchObject({
      detail: `/d/${upper} and /d/${lower} collide`,
    });
  },
);

test("names the first of the longest names that the file system rejects", () => {
  const world = createWorldWithNameRule({ ...SHORT_NAMES_ONLY, bytesMax: 150 });
  const names = ["a".repeat(150), "b".repeat(151), "c".repeat(151), "d".repeat(144)];
  const sealed = sealTree(world, Object.fromEntries(names.map((name) => [name, null])));
  expect(prepareUpload(world, sealed)).toMatchObject({
    detail: `cannot create a name of 151 bytes, such as /${names[1]}`,
  });
});

test("accepts groups of similar names that overlap, even if it cannot delete its probe directory at first", () => {
  const world = createSimWorld("weak");
  const sealed = sealTree(world, { ab: "", AB: "", "d/ab": "", "d/Ab": "" });
  world.disk.setFaultHook(({ call }) => (call === "remove_directory" ? "io" : null));
  expect(resultCodeOf(prepareUpload(world, sealed))).toBe("fine");
  world.disk.setFaultHook(null);
  runDiskRequest(world, { kind: "abort", place: locationAt(world), stage: "s1" });
  expect(resultCodeOf(prepareUpload(world, sealed))).toBe("fine");
});
