/**
 * Tests the memory budget that the indexes of running downloads share. Downloads take turns when the budget is
 * exhausted, and none fails because of it.
 *
 * @module-tag ci
 */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../kernel/boundary/config.ts";
import type { ConnId } from "../../../../kernel/core/model/ids.ts";
import { countSlots } from "../../../../kernel/block-scheduling/blocks/block-states.ts";
import { progressMask } from "../../../../kernel/block-scheduling/download-state.ts";
import {
  createRig,
  imageOf,
  indexOf,
  pathOf,
  type Rig,
  sentFrames,
  stageWithMissingBlocks,
  START_WALL_MS,
} from "../node-rig.ts";

const { abandonMs, requestMs, sourceLostMs } = DEFAULT_LIMITS;
const BLOCK_COUNT = 800;
/** Number of indexes that fit in the budget. The largest index is exempt, and half an index of budget is left over. */
const ACTIVE_MAX = 3;
const limits = { downloadIndexBytesMax: BLOCK_COUNT * 45 * (ACTIVE_MAX - 0.5) };
const largeIndex = indexOf(imageOf(0), BLOCK_COUNT);
const nothingMissing = stageWithMissingBlocks(BLOCK_COUNT, []);
const everythingMissing = {
  ...nothingMissing,
  stored: new Uint8Array(BLOCK_COUNT / 8),
} as typeof nothingMissing;

const phaseOf = (rig: Rig, nth: number) => rig.node.downloads.running.get(pathOf(`v${nth}`))?.phase.kind;
const hasDiskRequest = (rig: Rig, kind: string) => rig.pending.some(({ request }) => request.kind === kind);

/** Returns a server to which a client has uploaded `count` images without supplying any blocks. */
function startUploads(count: number, appendOnly = false): Rig {
  const rig = createRig({ peers: 0, limits, settings: { appendOnly } });
  rig.start();
  rig.open(2);
  for (let nth = 1; nth <= count; nth++) {
    if (appendOnly) append(rig, 2, nth, `v${nth}`);
    else rig.upload(2, nth, `v${nth}`, imageOf(nth));
    rig.done("put_promise");
    rig.done("load_index", { kind: "index", index: { ...largeIndex, image: imageOf(nth) } });
    if (hasDiskRequest(rig, "prepare_stage")) rig.done("prepare_stage", everythingMissing);
  }
  return rig;
}

function append(rig: Rig, conn: number, nth: number, name: string): void {
  const upload = { path: pathOf(name), image: imageOf(nth), timestamp: START_WALL_MS + nth };
  rig.request(conn, nth, { type: "AppendDir", ...upload, signatures: [new Uint8Array(64).fill(nth)] });
  rig.verify();
}

/** Advances time by `ms`, completing every index load and stage preparation, and checks that the budget holds. */
function wait(rig: Rig, ms: number, everySecond?: () => void): void {
  for (let passed = 0; passed < ms; passed += 1_000) {
    rig.wait(1_000);
    everySecond?.();
    for (const download of rig.node.downloads.running.values()) {
      if (download.phase.kind !== "loading") continue;
      const { image } = download.pending;
      rig.done("load_index", { kind: "index", index: { ...largeIndex, image } });
      if (hasDiskRequest(rig, "prepare_stage")) rig.done("prepare_stage", everythingMissing);
    }
    const loaded = [...rig.node.downloads.running.values()].filter(({ index }) => index !== null);
    expect(loaded.length).toBeLessThanOrEqual(ACTIVE_MAX);
  }
}

test("a download whose index does not fit in the memory budget for indexes waits until another download ends", () => {
  const rig = startUploads(ACTIVE_MAX + 1);
  expect(phaseOf(rig, ACTIVE_MAX + 1)).toBe("waiting");
  rig.wait(1_000);
  expect(hasDiskRequest(rig, "load_index")).toBe(false);
  rig.upload(2, 99, "v1", imageOf(99)); // This supersedes the first download.
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: indexOf(imageOf(99), 1) });
  rig.wait(1_000);
  expect(phaseOf(rig, ACTIVE_MAX + 1)).toBe("loading");
});

test("a server that is short of index memory suspends a stalled download so that a waiting one can run, and resumes it later", () => {
  const rig = startUploads(ACTIVE_MAX);
  const last = rig.node.downloads.running.get(pathOf(`v${ACTIVE_MAX}`));
  const blockRequests = sentFrames(rig.all, 2).flatMap((each) =>
    each.kind === "request" && each.request.type === "GetBlock" ? [{ id: each.id, ...each.request }] : [],
  );
  const blockRequest = blockRequests.find(({ hint }) => hint?.path === last?.path);
  if (blockRequest === undefined || last === undefined) throw new Error("the server must request a block");
  rig.respond(2, blockRequest.id, { type: "GetBlock", data: new Uint8Array(32_768) });
  rig.done("write_block");
  rig.upload(2, 100, "new", imageOf(100));
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: { ...largeIndex, image: imageOf(100) } });
  wait(rig, requestMs);
  expect(rig.node.downloads.running.get(pathOf("new"))?.phase.kind).toBe("blocks");
  expect(last.phase.kind).toBe("waiting");
  rig.open(4);
  rig.request(4, 1, { type: "GetBlock", hash: blockRequest.hash, hint: blockRequest.hint });
  rig.done("load_index", { kind: "index", index: { ...largeIndex, image: last.pending.image } });
  expect(hasDiskRequest(rig, "read_block")).toBe(true);
  wait(rig, requestMs * 2);
  expect(last.phase.kind).toBe("blocks");
  expect(last.slots === null ? null : countSlots(last.slots, "stored")).toBe(1);
});

test("advertises the same progress for a download whether it is active or suspended", () => {
  const rig = startUploads(ACTIVE_MAX);
  const first = rig.node.downloads.running.get(pathOf("v1"));
  if (first === undefined) throw new Error("the download must be running");
  const before = progressMask(first);
  while (progressMask(first) === before)
    for (const each of sentFrames(rig.all.splice(0), 2)) {
      if (each.kind !== "request" || each.request.type !== "GetBlock") continue;
      rig.respond(2, each.id, { type: "GetBlock", data: new Uint8Array(32_768) });
      rig.done("write_block");
    }
  const mask = progressMask(first);
  rig.upload(2, 100, "new", imageOf(100));
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: { ...largeIndex, image: imageOf(100) } });
  const phases = new Set<string>();
  wait(rig, requestMs * 5, () => {
    phases.add(first.phase.kind);
    expect(progressMask(first)).toBe(mask);
  });
  expect([...phases]).toEqual(["blocks", "waiting", "loading"]);
});

test("does not suspend a download while a slow disk is still writing its blocks", () => {
  const rig = startUploads(ACTIVE_MAX);
  for (const each of sentFrames(rig.all, 2))
    if (each.kind === "request") rig.respond(2, each.id, { type: "GetBlock", data: new Uint8Array(32_768) });
  rig.upload(2, 100, "new", imageOf(100));
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: { ...largeIndex, image: imageOf(100) } });
  wait(rig, requestMs);
  expect([1, 2, 3].map((nth) => phaseOf(rig, nth))).toEqual(["blocks", "blocks", "blocks"]);
});

test("a download with a very large index starts without waiting for smaller downloads to free the whole index memory budget", () => {
  const rig = startUploads(ACTIVE_MAX - 1);
  rig.upload(2, 100, "larger", imageOf(100));
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: indexOf(imageOf(100), BLOCK_COUNT * 10) });
  expect(rig.node.downloads.running.get(pathOf("larger"))?.phase.kind).toBe("preparing");
  expect([1, 2].map((nth) => phaseOf(rig, nth))).toEqual(["blocks", "blocks"]);
});

test("a server eventually abandons a download whose blocks no source has, even if it keeps suspending and resuming it", () => {
  const rig = startUploads(ACTIVE_MAX * 2);
  wait(rig, abandonMs * 2);
  expect(rig.node.downloads.running.size).toBe(ACTIVE_MAX * 2); // Their client is still connected.
  rig.feed({ kind: "conn_closed", conn: 2 as ConnId, why: "closed" });
  wait(rig, abandonMs * 3);
  expect(rig.node.downloads.running.size).toBe(0);
});

test("lets an append supersede a suspended download whose client has disconnected", () => {
  const rig = startUploads(ACTIVE_MAX, true);
  rig.feed({ kind: "conn_closed", conn: 2 as ConnId, why: "closed" });
  rig.open(4);
  append(rig, 4, 100, "new");
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: { ...largeIndex, image: imageOf(100) } });
  wait(rig, Math.max(requestMs, sourceLostMs) + 4_000);
  const waiting = [1, 2, 3].filter((nth) => phaseOf(rig, nth) === "waiting");
  expect(waiting).toHaveLength(1);
  append(rig, 4, 101, `v${waiting[0]}`);
  rig.done("put_promise");
  expect(rig.node.downloads.running.get(pathOf(`v${waiting[0]}`))?.pending.image).toBe(imageOf(101));
});
