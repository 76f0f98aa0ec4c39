/** Tests that scrubbing detects bit rot and outside edits, and repairs the image by downloading it from a peer. */
import { problemMessages } from "../../support/problems.ts";
import { expect, test } from "vitest";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { kernelProtocolWith } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { type RunOutcome, runScript } from "../../../sim/runner/run.ts";

const crypto = createCrypto(await createFastCrypto());
const IMAGES = "/srv/site" as RootName;
const DB = "/var/db" as RootName;
const FAST_SCRUB = kernelProtocolWith({ scrubAfterMs: 5_000, scrubEveryMs: 20_000 });
const UPLOAD = "at 500ms upload c1 /site/current #7 files=6 to n1";
/** A no-op fault that only extends the run to 40 s. */
const EXTEND_RUN = "at 40s slow n1 factor=1";

function runOf(...lines: readonly string[]): {
  readonly outcome: RunOutcome;
  readonly marks: readonly string[];
} {
  const parsed = parseScript(["seed 5", ...lines].join("\n"));
  if (!parsed.ok) throw new Error(`${lines[parsed.line - 2]}: ${parsed.what}`);
  const marks: string[] = [];
  const outcome = runScript(parsed.script, FAST_SCRUB, {
    crypto,
    counted: true,
    marked: (host, mark) => void marks.push(`${host} ${mark}`),
  });
  expect(outcome.failure).toBeNull();
  return { outcome, marks };
}

/** Serialises a host's image tree, including file contents, for comparison. */
function treeOf(outcome: RunOutcome, host: string): string {
  const tree = outcome.world.host(host)?.disk.tree(IMAGES) ?? new Map();
  return JSON.stringify(
    [...tree]
      .map(([name, each]) => [name, each.kind, each.kind === "file" ? [...each.bytes] : null])
      .map((each) => JSON.stringify(each))
      .toSorted((a, b) => (a < b ? -1 : 1)),
  );
}

/** Counts the bits that differ in one host's `current` image between two runs. Both must have the same file names. */
function countDifferingBits(a: RunOutcome, b: RunOutcome, host: string): number {
  const [one, other] = [a, b].map(
    (each) =>
      new Map(
        [...(each.world.host(host)?.disk.tree(IMAGES) ?? [])].filter(([name]) => name.startsWith("current/")),
      ),
  );
  expect(one?.size).toBeGreaterThan(6);
  expect([...(one?.keys() ?? [])]).toEqual([...(other?.keys() ?? [])]);
  let bits = 0;
  for (const [name, each] of one ?? []) {
    const same = other?.get(name);
    if (each.kind !== "file" || same?.kind !== "file") continue;
    expect(each.bytes.length).toBe(same.bytes.length);
    each.bytes.forEach((byte, at) => (bits += countSetBits(byte ^ (same.bytes[at] ?? 0))));
  }
  return bits;
}

const countSetBits = (byte: number): number => byte.toString(2).replaceAll("0", "").length;

/** Returns a server's index files, including quarantined copies. */
function indexesOf(outcome: RunOutcome, host: string): ReadonlyMap<string, Uint8Array> {
  const tree = outcome.world.host(host)?.disk.tree(DB) ?? new Map();
  return new Map(
    [...tree].flatMap(([name, each]) =>
      name.startsWith("indexes/") && each.kind === "file" ? [[name, each.bytes]] : [],
    ),
  );
}

function problemsOf(outcome: RunOutcome, host: string) {
  const state = outcome.world.host(host)?.inspect() as NodeState | undefined;
  return state == null ? [] : problemMessages(state);
}

test.each(["rot", "edit"])("scrub detects a bit flipped by the %s fault, and restores the image", (verb) => {
  const { outcome, marks } = runOf("cluster 3", UPLOAD, `at 3s ${verb} n2 images nth=1`, EXTEND_RUN);
  expect(outcome.faults[verb]).toBe(1);
  expect(marks.filter((mark) => mark === "n2 image_damaged")).toHaveLength(1);
  expect(marks.filter((mark) => mark.endsWith("image_damaged"))).toHaveLength(1);
  expect(treeOf(outcome, "n2")).toBe(treeOf(outcome, "n1"));
  expect(marks.filter((mark) => mark === "n2 download_done")).toHaveLength(2);
});

test("repairs a corrupted file that two images share, and keeps their other files hard-linked", () => {
  // The second image has the same files as the first, so the server hard-links them.
  const { outcome, marks } = runOf(
    "cluster 3",
    UPLOAD,
    "at 2s upload c2 /site/other #7 files=6 to n1",
    "at 4s rot n2 images nth=1",
    "at 70s slow n1 factor=1",
  );
  expect(marks.filter((mark) => mark === "n2 image_damaged")).toHaveLength(2);
  expect(treeOf(outcome, "n2")).toBe(treeOf(outcome, "n1"));
  const tree = outcome.world.host("n2")?.disk.tree(IMAGES) ?? new Map();
  const shared = [...tree].flatMap(([name, each]) =>
    name.startsWith("current/") && each.kind === "file" && each.bytes.length > 0
      ? [each.inode === tree.get(name.replace("current", "other")).inode]
      : [],
  );
  expect(shared.length).toBeGreaterThan(2);
  // Only the repaired file is no longer shared: each copy needs a modification time later than its path last had, and
  // those times differ.
  expect(shared.filter((isShared) => !isShared)).toHaveLength(1);
});

test("scrub detects a corrupted index, quarantines it and downloads it again", () => {
  const { outcome, marks } = runOf("cluster 3", UPLOAD, "at 3s rot n2 indexes nth=0", EXTEND_RUN);
  expect(outcome.faults["rot"]).toBe(1);
  expect(marks.filter((mark) => mark.endsWith("image_damaged"))).toEqual(["n2 image_damaged"]);
  expect(marks.filter((mark) => mark === "n2 download_done")).toHaveLength(2);
  const names = indexesOf(outcome, "n2");
  expect([...names.keys()]).toEqual(
    expect.arrayContaining([expect.stringMatching(/\/[0-9a-f]{64}\.ds1$/), expect.stringMatching(/backup/)]),
  );
  for (const [name, bytes] of indexesOf(outcome, "n1")) expect(names.get(name)).toEqual(bytes);
  expect(problemsOf(outcome, "n2")).toEqual([]);
});

test("keeps a corrupted image and reports a problem when no peer has a good copy", () => {
  const { outcome, marks } = runOf(
    "cluster 1",
    UPLOAD,
    "at 3s rot n1 images nth=1",
    "at 200s slow n1 factor=1",
  );
  const intact = runOf("cluster 1", UPLOAD, EXTEND_RUN).outcome;
  expect(marks.filter((mark) => mark === "n1 image_damaged")).toHaveLength(1);
  expect(marks).toContain("n1 download_aborted");
  expect(countDifferingBits(outcome, intact, "n1")).toBe(1);
  expect(problemsOf(outcome, "n1")).toEqual([
    [
      "damage of /site/current",
      expect.stringMatching(/has different content: the server downloads it again as soon as a peer/),
    ],
  ]);
});

test("an unrepairable image does not prevent other images from being scrubbed and repaired", () => {
  const { outcome, marks } = runOf(
    "cluster 2",
    "at 500ms upload c1 /site/a #7 files=6 to n1",
    "at 600ms upload c2 /site/b #8 files=6 to n1",
    "at 4s rot n1 images nth=1",
    "at 4s rot n2 images nth=1",
    "at 5s rot n1 images nth=9",
    "at 300s slow n1 factor=1",
  );
  expect(outcome.faults["rot"]).toBe(3);
  expect(marks.filter((mark) => mark.endsWith("image_damaged")).toSorted()).toEqual([
    "n1 image_damaged",
    "n1 image_damaged",
    "n2 image_damaged",
  ]);
  expect(problemsOf(outcome, "n1").map(([about]) => about)).toEqual(["damage of /site/a"]);
  expect(problemsOf(outcome, "n2").map(([about]) => about)).toEqual(["damage of /site/a"]);
});
