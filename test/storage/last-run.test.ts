/**
 * Tests the records that a server leaves for its next start: the clean-shutdown marker and the saved wall-clock time.
 */
import { describe, expect, test } from "vitest";
import type { UnixMs } from "../../kernel/ids.ts";
import * as calls from "../../kernel/storage/calls.ts";
import {
  belowOf,
  failing,
  fileName,
  freshWorld,
  inFolder,
  isCall,
  restarted,
  run,
  simWorld,
  type World,
  worlds,
} from "./world.ts";

const TIME = 1_800_000_000_123 as UnixMs;

function start(world: World, tag = "r1") {
  const { wasClean, ranUntil, problems, complete } = restarted(world, tag);
  return { wasClean, ranUntil, problems, complete };
}

describe.each(worlds)("$world", ({ make }) => {
  const world = freshWorld(make);

  test("the clean-shutdown marker applies only to the next start", () => {
    expect(start(world)).toMatchObject({ wasClean: false, ranUntil: null });
    expect(run(world, { kind: "save_time", time: TIME, listed: [] }).ok).toBe(true);
    expect(run(world, { kind: "mark_clean" }).ok).toBe(true);
    expect(start(world)).toEqual({ wasClean: true, ranUntil: TIME, problems: [], complete: true });
    expect(start(world)).toMatchObject({ wasClean: false, ranUntil: TIME });
  });

  test("backs up and reports a corrupted saved time, and treats the time as unknown", () => {
    run(world, { kind: "save_time", time: TIME, listed: [] });
    inFolder(world, world.roots.db, "", function* (top) {
      const bytes = yield* calls.using(calls.openFile(top, fileName("time")), (file) =>
        calls.read(file, 0, 1_000),
      );
      bytes[10]! ^= 1;
      yield* calls.durableReplace(top, fileName("time"), bytes, "hand");
    });
    const { ranUntil, problems } = start(world);
    expect(ranUntil).toBe("unknown");
    expect(problems).toEqual([expect.stringMatching(/^when this server last ran is unreadable: kept as /)]);
    expect(start(world, "r2")).toMatchObject({ ranUntil: null, problems: [] });
  });

  test("does not mistake an unreadable saved time for a first start", () => {
    run(world, { kind: "save_time", time: TIME, listed: [] });
    const { ranUntil, problems } = start(failing(world, isCall("open_file", "time")));
    expect(ranUntil).toBe("unknown");
    expect(problems).toContainEqual(
      expect.stringMatching(/^database: the disk reported an I\/O error \(io: /),
    );
    expect(start(world, "r2")).toMatchObject({ ranUntil: TIME, problems: [] });
  });

  test("treats the shutdown as unclean when the marker cannot be deleted", () => {
    run(world, { kind: "mark_clean" });
    const { wasClean, problems } = start(failing(world, isCall("unlink", "clean")));
    expect(wasClean).toBe(false);
    expect(problems).toEqual([expect.stringMatching(/^database: the disk reported an I\/O error \(io: /)]);
  });
});

test.each(["weak", "ordered"] as const)(
  "the marker does not reappear after a power cut that follows a start (%s crash model)",
  (model) => {
    for (let seed = 0; seed < 40; seed++) {
      const world = simWorld(model);
      run(world, { kind: "save_time", time: TIME, listed: [] });
      run(world, { kind: "mark_clean" });
      start(world);
      world.disk.crash(belowOf(seed));
      expect(start(world)).toMatchObject({ wasClean: false, ranUntil: TIME, problems: [] });
    }
  },
);

test.each(["weak", "ordered"] as const)(
  "the clean-shutdown marker survives a power cut (%s crash model)",
  (model) => {
    for (let seed = 0; seed < 40; seed++) {
      const world = simWorld(model);
      run(world, { kind: "save_time", time: TIME, listed: [] });
      run(world, { kind: "mark_clean" });
      world.disk.crash(belowOf(seed));
      expect(start(world)).toMatchObject({ wasClean: true, ranUntil: TIME });
    }
  },
);
