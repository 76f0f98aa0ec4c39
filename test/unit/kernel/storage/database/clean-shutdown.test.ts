/**
 * Tests the records that a server leaves for its next start: the clean-shutdown marker and the saved wall-clock time.
 */
import { describe, expect, test } from "vitest";
import type { UnixMs } from "../../../../../kernel/core/model/ids.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import {
  createSeededRandom,
  withFailingCalls,
  fileName,
  useFreshWorld,
  inDirectory,
  isCall,
  restartAndRecover,
  runDiskRequest,
  createSimWorld,
  type StorageWorld,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const TIME = 1_800_000_000_123 as UnixMs;

function restart(world: StorageWorld, tag = "r1") {
  const { wasClean, ranUntil, problems, complete } = restartAndRecover(world, tag);
  return { wasClean, ranUntil, problems, complete };
}

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);

  test("the clean-shutdown marker applies only to the next start", () => {
    expect(restart(world)).toMatchObject({ wasClean: false, ranUntil: null });
    expect(runDiskRequest(world, { kind: "save_time", time: TIME, listed: [] }).ok).toBe(true);
    expect(runDiskRequest(world, { kind: "mark_clean" }).ok).toBe(true);
    expect(restart(world)).toEqual({ wasClean: true, ranUntil: TIME, problems: [], complete: true });
    expect(restart(world)).toMatchObject({ wasClean: false, ranUntil: TIME });
  });

  test("startup backs up and reports a corrupted `time` file, and treats the time at which the server last ran as unknown", () => {
    runDiskRequest(world, { kind: "save_time", time: TIME, listed: [] });
    inDirectory(world, world.roots.db, "", function* (top) {
      const bytes = yield* calls.using(calls.openFile(top, fileName("time")), (file) =>
        calls.read(file, 0, 1_000),
      );
      bytes[10]! ^= 1;
      yield* calls.durableReplace(top, fileName("time"), bytes, "hand");
    });
    const { ranUntil, problems } = restart(world);
    expect(ranUntil).toBe("unknown");
    expect(problems).toEqual([expect.stringMatching(/^when this server last ran is unreadable: kept as /)]);
    expect(restart(world, "r2")).toMatchObject({ ranUntil: null, problems: [] });
  });

  test("startup does not mistake an unreadable `time` file for the server's first start", () => {
    runDiskRequest(world, { kind: "save_time", time: TIME, listed: [] });
    const { ranUntil, problems } = restart(withFailingCalls(world, isCall("open_file", "time")));
    expect(ranUntil).toBe("unknown");
    expect(problems).toContainEqual(
      expect.stringMatching(/^database: the disk reported an I\/O error \(io: /),
    );
    expect(restart(world, "r2")).toMatchObject({ ranUntil: TIME, problems: [] });
  });

  test("startup treats the previous shutdown as unclean when it cannot delete the clean-shutdown marker", () => {
    runDiskRequest(world, { kind: "mark_clean" });
    const { wasClean, problems } = restart(withFailingCalls(world, isCall("unlink", "clean")));
    expect(wasClean).toBe(false);
    expect(problems).toEqual([expect.stringMatching(/^database: the disk reported an I\/O error \(io: /)]);
  });
});

test.each(["weak", "ordered"] as const)(
  "the clean-shutdown marker that startup deleted does not reappear after a power cut (%s crash model)",
  (model) => {
    for (let seed = 0; seed < 40; seed++) {
      const world = createSimWorld(model);
      runDiskRequest(world, { kind: "save_time", time: TIME, listed: [] });
      runDiskRequest(world, { kind: "mark_clean" });
      restart(world);
      world.disk.crash(createSeededRandom(seed));
      expect(restart(world)).toMatchObject({ wasClean: false, ranUntil: TIME, problems: [] });
    }
  },
);

test.each(["weak", "ordered"] as const)(
  "the clean-shutdown marker survives a power cut (%s crash model)",
  (model) => {
    for (let seed = 0; seed < 40; seed++) {
      const world = createSimWorld(model);
      runDiskRequest(world, { kind: "save_time", time: TIME, listed: [] });
      runDiskRequest(world, { kind: "mark_clean" });
      world.disk.crash(createSeededRandom(seed));
      expect(restart(world)).toMatchObject({ wasClean: true, ranUntil: TIME });
    }
  },
);
