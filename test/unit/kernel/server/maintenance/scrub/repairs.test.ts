/** Tests when a damaged or missing path is repaired, in which order, and when the server stops trying. */
import { expect, test } from "vitest";
import { getEntry } from "../../../../../../kernel/reconciliation/catalog.ts";
import * as missing from "../../../../../../kernel/server/maintenance/scrub/missing-paths.ts";
import * as repairs from "../../../../../../kernel/server/maintenance/scrub/repairs.ts";
import * as scrub from "../../../../../../kernel/server/maintenance/scrub/scrub-scheduler.ts";
import { pathStateAt, treeHealthOf } from "../../../../../../kernel/server/state/path-state.ts";
import { addressOf, indexOf, pathOf, stateOf } from "../../../node-rig.ts";
import { A, B, failureOf, PATH, serverWith } from "../path-conditions.ts";

const LIVE = "has a A@0; start";
const list = (node, names: string[], image = A) =>
  missing.recordHolder(
    node,
    "/site",
    addressOf(1),
    names.map((name) => [name, stateOf(image, 1)]),
  );
const read = (wrong: string | null) => ({ ok: true, value: { kind: "scrubbed", wrong } });

test.each([
  ["idle", "a", "a", "a"],
  ["admitting", "", "a", ""],
  ["pending", "", "", ""],
  ["committing", "", "", ""],
  ["hidden", "a", "a", ""],
])(
  "repairs a path that is %s if it is damaged (%j), awaited (%j) or deleted (%j)",
  (condition, damaged, awaited, deleted) => {
    const repaired = ["damaged", "awaited", "deleted", "offered"].map((cause) => {
      const { node, enter, takePaths } = serverWith(LIVE);
      if (cause === "damaged" || cause === "awaited") enter("damaged");
      else missing.markDeleted(node, PATH, A);
      if (cause === "offered") list(node, ["a"]);
      enter(condition);
      repairs.runRepairs(node, cause === "awaited" ? [PATH] : []);
      return takePaths();
    });
    expect(repaired).toEqual([damaged, awaited, deleted, deleted]);
  },
);

test("fills five slots with first offers, repeated offers, damaged paths and unlisted paths, in that order", () => {
  const { node, takePaths } = serverWith("repeat 6: has p% A@0\nstart");
  for (const name of ["p1", "p2", "p3", "p4"]) missing.markDeleted(node, pathOf(name), A);
  missing.markMissing(node, pathOf("p5"), false);
  scrub.markDamaged(node, pathOf("p6"), { wrong: "differs" });
  list(node, ["p4", "p5"]);
  repairs.runRepairs(node);
  expect(takePaths()).toBe("p4 p5 p6 p1 p2");
  list(node, ["p3"]);
  repairs.runRepairs(node);
  expect(takePaths()).toBe("");
  repairs.runRepairs(node, [pathOf("p3")]);
  expect(takePaths()).toBe("p3");
});

test.each([
  [["a"], 4_999, ""],
  [["a"], 5_000, "a"],
  [[], 5_000, ""],
])(
  "gives the slot of a repair without progress only to a listed path (%j after %i ms)",
  (names, ms, expected) => {
    const { node, at, takePaths } = serverWith(
      "has a A@0; repeat 5: has p% B@0 promised=B@0\nstart\nrepeat 5: done load_index prepare_stage missing=all",
    );
    missing.markDeleted(node, PATH, A);
    list(node, names);
    repairs.runRepairs(at(ms));
    expect(takePaths()).toBe(expected);
  },
);

test.each([
  [A, "/site", 2, "a"],
  [A, "/other", 1, "a"],
  [A, "/site", 1, ""],
  [B, "/site", 2, ""],
])("retries a restore only while a peer lists the same image (%#)", (image, base, peer, expected) => {
  const { node, takePaths } = serverWith(LIVE);
  missing.markMissing(node, PATH, false);
  expect(list(node, ["a", "unknown"], image)).toMatchObject([{ path: PATH, version: { image: A } }]);
  missing.forgetHolder(node, base, addressOf(peer));
  repairs.runRepairs(node);
  expect(takePaths()).toBe(expected);
  list(node, ["a", "a"]);
  expect(node.presence.offered).toEqual(expected === "" ? [PATH] : []);
});

test("counts a missing path as served elsewhere for 90 seconds after a peer lists it", () => {
  const { node } = serverWith(`${LIVE}; wait 1s`);
  missing.markMissing(node, PATH, false);
  expect(missing.pathsServedElsewhere(node)).toEqual([]);
  list(node, ["a"]);
  const servedAt = (mono: number) => missing.pathsServedElsewhere({ ...node, runtime: { clock: { mono } } });
  expect([90_999, 91_000].map(servedAt)).toEqual([[PATH], []]);
});

test.each([
  ["damaged", true, B, true],
  ["idle", false, B, false],
  ["idle", true, A, false],
  ["pending", true, B, false],
  ["committing", true, B, false],
])(
  "forgets only an idle version that was lost before start-up, for another image (%#)",
  (condition, isFromStartup, image, isForgotten) => {
    const { node, problem } = serverWith(LIVE, condition);
    missing.markMissing(node, PATH, isFromStartup);
    missing.reportIfMissing(node, PATH);
    list(node, ["a"], image);
    expect(getEntry(node.catalog, PATH).committed === null).toBe(isForgotten);
    expect(problem(`damage of ${PATH}`) === undefined).toBe(isForgotten);
  },
);

test.each([
  ["idle", "image_damaged", "damaged", "scrub_shape"],
  ["damaged", "", "damaged", "scrub_shape"],
  ["pending", "image_damaged", "missing", ""],
])(
  "logs a deleted tree once, and scrubs it when it returns to a path that is %s",
  (condition, log, health, requests) => {
    const { node, takeNames } = serverWith(LIVE, condition);
    missing.markDeleted(node, PATH, A);
    expect(takeNames()).toBe(log);
    missing.markReturned(node, PATH);
    repairs.runRepairs(node);
    repairs.runScrub(node);
    expect([treeHealthOf(pathStateAt(node, PATH)) ?? "missing", takeNames()]).toEqual([health, requests]);
  },
);

test.each([
  [A, 119_999, ""],
  [A, 120_000, "a"],
  [B, 0, "a"],
])(
  "suspends a repair after its own failure until a peer returns from two minutes of silence (%#)",
  (image, silentMs, expected) => {
    const { node, at, takePaths } = serverWith(LIVE, "damaged");
    repairs.noteFailedDownload(node, PATH, image, true);
    repairs.retryRepairsAfterSilence(at(500 + silentMs), 500);
    repairs.runRepairs(node);
    expect(takePaths()).toBe(expected);
  },
);

test.each([
  [false, 60_000],
  [true, 3_600_000],
])("scrubs again after a failed repair that has started (%s) in %i ms", (hasStarted, ms) => {
  const { node, at } = serverWith(LIVE, "damaged");
  repairs.noteFailedDownload(node, PATH, A, hasStarted);
  expect([ms - 1, ms].map((now) => scrub.nextScrubTask(at(now))?.path)).toEqual([undefined, PATH]);
});

test.each(["idle", "replaced", "pending", "damaged", "unmounted"])(
  "acts on a corrupt block only if the path is idle: %s",
  (condition) => {
    const { node, takeNames } = serverWith(LIVE, condition);
    repairs.handleReportedBlock(node, PATH, A, read("differs"));
    expect(takeNames()).toBe(condition === "idle" ? "image_damaged put_promise" : "");
  },
);

test.each([
  ["io", "disk_failed", /^cannot read the stored version: the disk reported/],
  ["other_device", "disk_failed", /^$/],
  ["index_missing", "image_damaged put_promise", /its index is missing/],
])("a scrub that fails with %s leads to `%s`", (code, effects, text) => {
  const { node, problem, takeNames } = serverWith(`${LIVE} wasClean=false; wait 1s`);
  repairs.handleScrubResult(node, PATH, failureOf(code));
  expect([takeNames(), problem(`damage of ${PATH}`) ?? ""]).toEqual([effects, expect.stringMatching(text)]);
});

test.each([
  ["idle", 256, null, "confirmed"],
  ["idle", 257, null, "scrub_blocks"],
  ["idle", 257, "differs", "image_damaged put_promise"],
  ["admitting", 257, "differs", "image_damaged"],
  ["replaced", 257, null, ""],
])(
  "confirms a repeated upload only after its last intact block (%s, %i blocks, %s)",
  (condition, blocks, wrong, expected) => {
    const { node, takeNames } = serverWith(`${LIVE}; upload a A@0; done put_state`, condition);
    const waiting = { recheck: node.scrub.rechecks[0], reading: { index: indexOf(A, blocks), from: 0 } };
    repairs.handleRecheckResult(node, waiting, read(wrong), () => node.effects.push({ mark: "confirmed" }));
    expect(takeNames()).toBe(expected);
  },
);

test("scrubs an image after a failed read at most once an hour, and ignores other images", () => {
  const { node, at } = serverWith(`${LIVE} wasClean=false; wait 1s; done scrub_shape blocks=0`);
  const scrubbed = [
    [B, 1_000],
    [A, 1_000],
    [A, 3_600_999],
    [A, 3_601_000],
  ].map(([image, ms]) => {
    scrub.noteFailedRead(at(ms), PATH, image);
    const task = scrub.nextScrubTask(node);
    scrub.applyScrubResult(node, { kind: "shape", wrong: null, index: indexOf(A, 0) });
    return task !== null;
  });
  expect(scrubbed).toEqual([false, true, false, true]);
});

test.each([
  [999, "suspect"],
  [1_000, "intact"],
])("with %i suspects or cooldowns, a failed read leaves a copy %s", (count, health) => {
  for (const table of ["damaged", "priorityCooldowns"]) {
    const { node } = serverWith(LIVE);
    for (let nth = 0; nth < count; nth++) node.scrub[table].set(pathOf(`p${nth}`), 1);
    scrub.noteFailedRead(node, PATH, A);
    expect(treeHealthOf(pathStateAt(node, PATH))).toBe(health);
  }
});
