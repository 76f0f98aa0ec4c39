/**
 * Tests the crash-point sweep: it must visit every crash point and every disk state that a power cut can leave, and it
 * must detect storage bugs.
 *
 * @module-tag slow
 */
import { describe, expect, test } from "vitest";
import type { FileName, Handle } from "../../../../kernel/storage/io/syscall-types.ts";
import { bytesOf, type ByteString } from "../../../../kernel/core/base/text.ts";
import { type CrashModel, type SimDisk } from "../../../../sim/world/disk/disk.ts";
import {
  enumerateCrashStates,
  hashDiskImage,
} from "../../../../sim/experiments/crash-points/crash-states.ts";
import { findSyncMutants } from "../../../../sim/experiments/crash-points/sync-mutants.ts";
import { SWEEP_SCENARIOS, type SweepScenario } from "../../../../sim/experiments/crash-points/scenarios.ts";
import { IMAGES_ROOT, createSweepDisk } from "../../../../sim/experiments/crash-points/fixtures.ts";
import { sweepKills, sweepScenario } from "../../../../sim/experiments/crash-points/sweep.ts";

const bytes = (text: string): Uint8Array => bytesOf(text as ByteString);

/** Scenarios whose images contain symlinks, empty files and directories. */
const VARIED_SCENARIOS = ["varied upload", "varied replace"];

function findScenario(name: string): SweepScenario {
  const found = SWEEP_SCENARIOS.find((story) => story.name === name);
  if (found === undefined) throw new Error(name);
  return found;
}

describe("disk states after a power cut", () => {
  const survivingStates = (disk: SimDisk, model: CrashModel): readonly string[] => {
    const seen = [...enumerateCrashStates(disk, model, "test")].map((image) => {
      const left = createSweepDisk(model);
      left.restore(image);
      return [...left.tree(IMAGES_ROOT)]
        .map(([path, each]) => (each.kind === "file" ? `${path}=${[...each.bytes].join(".")}` : path))
        .join(" ");
    });
    return [...new Set(seen)].toSorted();
  };
  const create = (disk: SimDisk, ...names: readonly string[]): readonly Handle[] => {
    const dir = disk.perform({ call: "root", root: IMAGES_ROOT, isPinned: false }) as Handle;
    return names.map((name) => disk.perform({ call: "create_file", dir, name: name as FileName }) as Handle);
  };

  test("a power cut keeps any subset of unsynced new files in the weak crash model, but only the earliest ones in the ordered model", () => {
    const weak = createSweepDisk("weak");
    create(weak, "a", "b", "c");
    expect(survivingStates(weak, "weak")).toEqual([
      "",
      "a=",
      "a= b=",
      "a= b= c=",
      "a= c=",
      "b=",
      "b= c=",
      "c=",
    ]);
    expect(weak.unsynced()).toBe(3);
    expect(survivingStates(weak, "ordered")).toEqual(["", "a=", "a= b=", "a= b= c="]);
  });

  test("an unsynced file may be empty, partly written, zeroed or complete, but a synced file is always complete", () => {
    const disk = createSweepDisk("weak");
    const [handle] = create(disk, "a");
    if (handle === undefined) throw new Error("no file");
    disk.perform({
      call: "sync",
      handle: disk.perform({ call: "root", root: IMAGES_ROOT, isPinned: false }) as Handle,
    });
    disk.perform({ call: "write", handle, offset: 0, bytes: bytes("\u0007") });
    disk.perform({ call: "write", handle, offset: 1, bytes: bytes("\u0008") });
    expect(survivingStates(disk, "weak")).toEqual(["a=", "a=0.0", "a=7", "a=7.8"]);
    disk.perform({ call: "sync", handle });
    expect(survivingStates(disk, "weak")).toEqual(["a=7.8"]);
    expect(disk.unsynced()).toBe(0);
  });

  test("enumerating crash states leaves the disk unchanged, and gives each state a distinct key", () => {
    const disk = createSweepDisk("weak");
    create(disk, "a", "b");
    const keys = new Set([...enumerateCrashStates(disk, "weak", "test")].map(hashDiskImage));
    expect(keys.size).toBe(4);
    expect([...disk.tree(IMAGES_ROOT).keys()]).toEqual(["a", "b"]);
  });
});

describe.each(["weak", "ordered"] as const)("crash-point sweep with %s directory semantics", (model) => {
  test.each(["upload", "removal"])(
    "the %s scenario recovers from a power cut at every point, and from a second power cut during recovery",
    (name) => {
      const { points, covered, subsets, states, again, unanswered, wrong } = sweepScenario(
        findScenario(name),
        model,
      );
      expect(wrong).toEqual([]);
      expect(covered).toBe(points);
      expect(points).toBeGreaterThan(30);
      expect(subsets).toBeGreaterThan(states);
      expect(again.points).toBeGreaterThan(100);
      expect(unanswered).toBeGreaterThan(3);
    },
  );

  test.each(["append", "replace", "conditional change", ...VARIED_SCENARIOS, "foreign tree"])(
    "the %s scenario recovers from a random sample of power cuts, including cuts during recovery",
    (name) => {
      const { points, covered, again, unanswered, wrong } = sweepScenario(findScenario(name), model, {
        draws: 2,
      });
      expect(wrong).toEqual([]);
      expect(covered).toBe(points);
      expect(again.states).toBeGreaterThan(0);
      expect(unanswered).toBeGreaterThan(3);
    },
  );
});

describe.each(["linked", "linking", "unlinking"] as const)(
  "crash-point sweep with the layout %s",
  (layout) => {
    test.each(["upload", "replace", "removal", "foreign tree", "start in a commit"])(
      "the %s scenario recovers from a power cut at every point",
      (name) => {
        const { points, covered, wrong } = sweepScenario(findScenario(name), "weak", { draws: 1, layout });
        expect(wrong).toEqual([]);
        expect(covered).toBe(points);
      },
    );
  },
);

test("a start that sets a damaged file aside survives every power cut", () => {
  expect(sweepScenario(findScenario("start with a damaged file"), "ordered").wrong).toEqual([]);
});

test.each(VARIED_SCENARIOS)(
  "%s survives a process kill before each disk change, followed by a restart and a power cut",
  (name) => {
    const { points, wrong } = sweepKills(findScenario(name), "weak");
    expect(wrong).toEqual([]);
    expect(points).toBeGreaterThan(40);
  },
);

// Passing any `fault`, even a no-op, turns off the second power cut during recovery.
test("an update that reuses a spare tree survives a power cut at every point", () => {
  const { points, covered, wrong } = sweepScenario(findScenario("made of a spare"), "ordered", {
    fault: (disk) => disk,
  });
  expect(wrong).toEqual([]);
  expect(covered).toBe(points);
});

test("the crash-point sweep detects every injected storage bug that omits a sync or reorders two steps", () => {
  const scenarios = SWEEP_SCENARIOS.filter(
    ({ name, isLarge }) => isLarge !== true || VARIED_SCENARIOS.includes(name),
  );
  const found = findSyncMutants(scenarios, undefined, { draws: 10 });
  const missed = [...found].filter(([, by]) => by === null).map(([bug]) => bug);
  expect(missed).toEqual([
    // These flushes of parents matter only if a killed process created the directory, which no scenario here does.
    // `durability-order.test.ts` and the contract test of `usingMadePath` check them.
    "rename .tmp.app to app before sync of /images",
    "without sync of /db",
    "without sync of /db/signatures",
    "without sync of /db/signatures/key",
    "rename .tmp.app.new.state to app.new.state before sync of /db/signatures",
    // An empty directory has no entries to lose, so this sync has no observable effect.
    "without sync of /images/group/.tmp.app/in/side/empty",
  ]);
  expect(found.size).toBeGreaterThan(70);
});
