/** Tests the phases of a download: its index, its stage, its commit, and the backoff after a disk error. */
import { describe, expect, test } from "vitest";
import {
  commitStatusOf,
  isDownloadIdle,
  progressMask,
} from "../../../../kernel/block-scheduling/download-state.ts";
import { handleRecordStored, retryNow } from "../../../../kernel/block-scheduling/download.ts";
import { acceptUploadedIndex, releaseIndex } from "../../../../kernel/block-scheduling/index-fetch.ts";
import { commitHeldDownload } from "../../../../kernel/block-scheduling/stage-lifecycle.ts";
import { newNeighbour } from "../../../../kernel/block-scheduling/sources/neighbours.ts";
import { startAwaitingSharedIndex } from "../../../../kernel/block-scheduling/sources/index-sharing.ts";
import { BLOCK_BYTES } from "../../../../kernel/core/index/packed.ts";
import { MASK_INDEX, MASK_WHOLE } from "../../../../kernel/core/wire/packets/packet-codec.ts";
import {
  candidate,
  createDownload,
  type DownloadRig,
  OLDER,
  type RigOptions,
  startFetching,
} from "./download-rig.ts";

const COMPLETE = { stored: Uint8Array.of(1) };
const CHECKED = { context: { waitsForCheck: () => true } };

function withCompleteStage(options: RigOptions = {}): DownloadRig {
  const rig = createDownload(options);
  rig.load();
  rig.prepare(COMPLETE);
  return rig;
}

describe("commit", () => {
  test.each([
    ["io", {}, "recover_path", true],
    ["io", { isBeforeSwitch: true }, "commit", false],
    ["stage_incomplete", {}, "load_index", false],
    ["stage_unsynced", {}, "load_index", false],
    ["index_missing", {}, "load_index", false],
    ["copy_unreserved", {}, "load_index", false],
  ])("resumes after the error %s %j with %s", (code, fields, next, mayBePublished) => {
    const rig = withCompleteStage();
    expect([commitStatusOf(rig.download), progressMask(rig.download)]).toEqual(["running", MASK_WHOLE]);
    expect(rig.fail("commit", code, fields)).toEqual(["download_resting"]);
    expect([commitStatusOf(rig.download), progressMask(rig.download)]).toEqual([
      mayBePublished ? "unknown" : null,
      0,
    ]);
    expect(rig.download.staging.mayBePublished).toBe(mayBePublished);
    expect([rig.wait(999), rig.wait(1)]).toEqual([[], [next]]);
  });

  test.each(["exchange_unsupported", "already_exists"])("aborts after the permanent error %s", (code) => {
    expect(withCompleteStage().fail("commit", code)).toEqual([`aborted ${code}`]);
  });

  test("doubles the backoff up to ten seconds, unless a retry is requested", () => {
    const rig = withCompleteStage();
    for (const ms of [1_000, 2_000, 4_000, 8_000, 10_000]) {
      rig.fail("commit", "io", { isBeforeSwitch: true });
      expect([rig.wait(ms - 1), rig.wait(1)]).toEqual([[], ["commit"]]);
    }
    rig.fail("commit", "io");
    retryNow(rig.download, rig.view.now);
    expect([rig.wait(0), rig.done("recover_path")]).toEqual([["recover_path"], ["done"]]);
  });

  describe.each([
    ["commit", {}],
    ["ready_stage", CHECKED],
  ])("%s", (request, options) => {
    function failAndPrepare(rig: DownloadRig, code: string): boolean {
      rig.fail(request, code);
      rig.wait(1_000);
      rig.load();
      const { afresh } = rig.open("prepare_stage")[0].request;
      rig.prepare(COMPLETE);
      return afresh;
    }

    test("recreates the stage once after a failed flush, and aborts when it is incomplete for the fifth time", () => {
      const rig = withCompleteStage(options);
      expect(failAndPrepare(rig, "stage_unsynced")).toBe(true);
      for (let attempt = 1; attempt < 5; attempt++)
        expect(failAndPrepare(rig, "stage_incomplete")).toBe(false);
      expect(rig.fail(request, "stage_incomplete")).toEqual(["aborted stage_incomplete"]);
    });
  });

  test.each([
    [false, true],
    [true, undefined],
  ])("commits a held tree once, and verifies it if a hook touched it (%s)", (isTouched, isReady) => {
    const rig = withCompleteStage(CHECKED);
    const release = () => rig.act(() => commitHeldDownload(rig.download, rig.view));
    expect([release(), rig.done("ready_stage", { kind: "ready" })]).toEqual([[], ["check_due"]]);
    Object.assign(rig.download.phase, { isTouched });
    expect([release(), release()]).toEqual([["commit"], []]);
    expect(rig.open("commit")[0].request.isReady).toBe(isReady);
  });

  test.each([
    [false, "commit"],
    [true, "load_index"],
  ])("after a recovery that reports isOther=%s, continues with %s", (isOther, next) => {
    const rig = withCompleteStage();
    rig.fail("commit", "io");
    rig.wait(1_000);
    rig.done("recover_path", { kind: "unswitched", isOther });
    expect(rig.wait(1)).toContain(next);
  });

  test("counts the copies that a commit makes only when it succeeds", () => {
    const rig = createDownload();
    rig.load();
    rig.prepare({ ...COMPLETE, pendingCopies: { bytes: 5, blocks: 1 } });
    expect([rig.fail("commit", "io", { isBeforeSwitch: true }), rig.wait(1_000), rig.done("commit")]).toEqual(
      [["download_resting"], ["commit"], ["moved", "done"]],
    );
  });
});

describe("stage", () => {
  test.each([
    ["index_conflict", 1],
    ["index_name_too_long", 1],
    ["name_too_long", 1],
    ["index_not_text", 4],
  ])("aborts after %s in attempt %i", (code, attempts) => {
    const rig = createDownload();
    for (let attempt = 1; attempt <= attempts; attempt++) {
      rig.wait(10_000);
      rig.load();
      expect(rig.fail("prepare_stage", code)).toEqual([
        attempt < attempts ? "download_resting" : `aborted ${code}`,
      ]);
    }
  });

  test.each([
    [64, ["moved"]],
    [65, ["moved", "progress", "follow"]],
  ])("reports its start and follows neighbours only above 64 blocks (%i)", (blocks, outputs) => {
    const rig = createDownload({ blocks, sources: [] });
    rig.load();
    expect(rig.prepare()).toEqual(outputs);
  });

  function startEarly(options: RigOptions = {}, indexFields = {}) {
    const rig = createDownload({ isEarly: true, ...options });
    rig.fail("load_index", "index_missing");
    rig.respond("GetIndex");
    const outputs = rig.done("check_index", { kind: "index", index: { ...rig.index, ...indexFields } });
    return { ...rig, outputs, storeRecord: () => rig.act(() => handleRecordStored(rig.download, rig.view)) };
  }

  test.each([
    ["a new path", {}, {}, ["store_index", "indexed", "GetBlock c1"]],
    ["an update", { reuse: [OLDER] }, {}, ["store_index", "indexed"]],
    ["8,192 blocks", { blocks: 8_192 }, {}, ["store_index", "follow", "indexed"]],
    ["8,193 blocks", { blocks: 8_193 }, {}, ["store_index", "indexed"]],
    ["an index of 8 MiB", {}, { textBytes: 2 ** 23 }, ["store_index", "indexed", "GetBlock c1"]],
    ["a larger index", {}, { textBytes: 2 ** 23 + 1 }, ["store_index", "indexed"]],
    ["the index of another image", {}, { image: OLDER.image }, ["index_refused"]],
    ["no memory", { context: { hasIndexMemory: () => false } }, {}, ["store_index"]],
  ])(
    "fetches early only for a small, valid image that reuses nothing: %s",
    (_, options, indexFields, outputs) => {
      expect(startEarly(options, indexFields).outputs).toEqual(outputs);
    },
  );

  test.each([
    ["writes early blocks to an empty stage", {}, ["moved", "write_block"]],
    ["drops early blocks if the stage is resumed", COMPLETE, ["moved", "commit"]],
  ])("%s", (_, stage, outputs) => {
    const rig = startEarly();
    expect([rig.respond("GetBlock"), rig.storeRecord(), rig.done("store_index")]).toEqual([
      [],
      ["download_started", "progress"],
      ["prepare_stage"],
    ]);
    expect(rig.prepare(stage)).toEqual(outputs);
  });

  test("prepares no stage when the index could not be stored, and does not fetch early again", () => {
    const rig = startEarly();
    rig.storeRecord();
    expect([rig.fail("store_index", "io"), rig.wait(1_000)]).toEqual([["download_resting"], ["load_index"]]);
    rig.fail("load_index", "index_missing");
    rig.respond("GetIndex");
    expect(rig.done("check_index", { kind: "index", index: rig.index })).toEqual(["store_index", "indexed"]);
  });

  test("counts as idle without progress, but not during a write, and stays idle when it yields its memory", () => {
    const rig = startFetching({ blocks: 2 });
    const isIdle = (since = 1_000) => isDownloadIdle(rig.download, since);
    expect([isIdle(999), isIdle(), isDownloadIdle(createDownload().download, 1_000)]).toEqual([
      false,
      true,
      false,
    ]);
    rig.respond("GetBlock");
    expect(isIdle()).toBe(false);
    for (const ms of [0, 1]) {
      const other = startFetching();
      other.wait(ms);
      releaseIndex(other.download, other.view);
      expect(isDownloadIdle(other.download, 0)).toBe(ms > 0);
    }
  });

  test.each([
    [0, BLOCK_BYTES, "write_block"],
    [1, BLOCK_BYTES, "GetBlock c1"],
    [0, 5, "GetBlock c1"],
  ])("uses a pushed block %i of %i bytes only if it fits the index", (block, bytes, next) => {
    const rig = createDownload();
    acceptUploadedIndex(
      rig.download,
      "c1",
      { text: new Uint8Array(1), change: { block, data: new Uint8Array(bytes) } } as never,
      rig.view,
    );
    rig.load();
    expect(rig.prepare()).toEqual(["moved", next]);
  });
});

describe("index", () => {
  test.each([
    [4_096, [OLDER], "store_index"],
    [4_097, [OLDER], "load_index"],
    [1, [], "load_index"],
  ])("stores a pushed index of %i bytes at once only if it is a tiny update", (bytes, reuse, request) => {
    expect(createDownload({ reuse, uploaded: new Uint8Array(bytes) }).open(request)).toHaveLength(1);
  });

  test("alternates between silent sources, and doubles the timeout up to 90 seconds", () => {
    const rig = createDownload({
      sources: [
        candidate("n1", { connected: false }),
        candidate("n2", { mask: MASK_INDEX }),
        candidate("n3", { mask: 0 }),
      ],
    });
    expect(rig.fail("load_index", "index_missing")).toEqual(["GetIndex n2"]);
    for (const [at, seconds] of [10, 20, 40, 80, 90].entries())
      expect([rig.wait(seconds * 1_000 - 1), rig.wait(1)]).toEqual([[], [`GetIndex n${1 + (at % 2)}`]]);
    expect([rig.refuse("GetIndex n2"), rig.respond("GetIndex"), rig.respond("GetIndex")]).toEqual([
      [],
      ["store_index"],
      [],
    ]);
  });

  test("aborts without a source 90 seconds after the local search has ended", () => {
    const rig = createDownload({ sources: [] });
    rig.wait(5_000);
    rig.fail("load_index", "index_missing");
    expect([rig.wait(89_999), rig.wait(1)]).toEqual([[], ["aborted cant_fetch_index"]]);
  });

  test("probes for the index 200 ms after an early start, and then every 200 ms", () => {
    const rig = createDownload({ isEarly: true, sources: [candidate("n1", { mask: null })] });
    expect([rig.fail("load_index", "index_missing"), rig.wait(199), rig.wait(1)]).toEqual([
      [],
      [],
      ["GetIndex n1"],
    ]);
    expect([rig.refuse("GetIndex", "unsent"), rig.wait(199), rig.wait(1)]).toEqual([[], [], ["GetIndex n1"]]);
  });

  function requestDelta(holder: string, part: number, features = ["block-deltas"]): DownloadRig {
    const rig = createDownload({
      reuse: [OLDER],
      features,
      sources: [candidate(holder, { part: { part, parts: 2 } })],
    });
    rig.done("load_index", { kind: "sums", sums: new Uint8Array(8) });
    return rig;
  }

  test("limits the size of an index delta only for a later share of an uploader with block deltas", () => {
    const rigs = [
      requestDelta("c1", 1),
      requestDelta("c1", 0),
      requestDelta("n1", 1),
      requestDelta("c1", 1, []),
    ];
    expect(rigs.map((rig) => rig.open("GetIndex")[0].request.limit)).toEqual([
      32_768,
      undefined,
      undefined,
      undefined,
    ]);
  });

  test.each([
    [1, true, 2],
    [0, true, 0],
    [1, false, 0],
  ])(
    "awaits a declined index for ten seconds only with a later share (%i) and a neighbour (%s)",
    (part, hasNeighbour, step) => {
      const rig = requestDelta("c1", part);
      expect(rig.complete("GetIndex", () => startAwaitingSharedIndex(rig.download, rig.view))).toEqual([
        "follow",
      ]);
      if (hasNeighbour) rig.download.neighbours.all.set("n1", newNeighbour());
      expect([0, 9_999, 1].findIndex((ms) => rig.wait(ms).includes("GetIndex c1"))).toBe(step);
      expect(rig.open("GetIndex")[0].request.limit).toBeUndefined();
    },
  );
});
