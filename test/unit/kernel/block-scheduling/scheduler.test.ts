/** Tests which blocks a download requests from which source, and when. */
import { describe, expect, test } from "vitest";
import {
  cacheWrittenBlocks,
  readCachedBlocks,
} from "../../../../kernel/block-scheduling/blocks/block-cache.ts";
import { throttleLargeDownloads } from "../../../../kernel/block-scheduling/download-priority.ts";
import { handleSourcesChanged } from "../../../../kernel/block-scheduling/download.ts";
import { probeSource } from "../../../../kernel/block-scheduling/scheduler.ts";
import {
  haveNeighboursTimedOut,
  otherSharesDelayMsOf,
  recordStepTime,
} from "../../../../kernel/block-scheduling/sources/neighbour-timeout.ts";
import {
  inFlightLimitOf,
  markCompressible,
} from "../../../../kernel/block-scheduling/sources/request-sizing.ts";
import { scheduleProbe } from "../../../../kernel/block-scheduling/sources/source-discovery.ts";
import { setCrossZoneShare } from "../../../../kernel/block-scheduling/sources/zones.ts";
import { BLOCK_BYTES } from "../../../../kernel/core/index/packed.ts";
import { MASK_INDEX, MASK_WHOLE } from "../../../../kernel/core/wire/packets/packet-codec.ts";
import { candidate, type DownloadRig, range, startFetching } from "./download-rig.ts";

const neighbour = (holder: string) => candidate(holder, { announces: true, mask: 0 });
const HALF = { part: 0, parts: 2 };
const BATCHES = ["many-blocks"];

function deliver(rig: DownloadRig, label: string): void {
  while (rig.open(label).length > 0) {
    rig.respond(label);
    rig.done("write_block");
  }
}

describe("request windows", () => {
  test.each([
    [64, 16],
    [5, 5],
    [0, 0],
  ])("with a limit of %i blocks, requests %i from the uploader", (blocksInflightMax, count) => {
    for (const others of [[], [neighbour("n1")]]) {
      const rig = startFetching({
        blocks: 24,
        limits: { blocksInflightMax },
        sources: [candidate("c1"), ...others],
      });
      expect(rig.requested("c1")).toHaveLength(count);
    }
  });

  test("divides a window of 24 blocks among the neighbours, and refills it after each response", () => {
    const names = ["n1", "n2", "n3", "n4", "n5"];
    const rig = startFetching({ blocks: 200, sources: names.map(neighbour) });
    expect(names.map((name) => rig.announce(name, range(200)).length)).toEqual([5, 5, 5, 5, 4]);
    expect(rig.respond("GetBlock n5")).toEqual(["write_block", "GetBlock n5"]);
  });

  test.each([
    [9, false, 2],
    [10, false, 8],
    [0, true, 8],
  ])(
    "adapts its requests to a slow neighbour after 10 ms or a change of sources (%i ms, %s)",
    (ms, hasChanged, size) => {
      const rig = startFetching({ blocks: 8, features: BATCHES, sources: [neighbour("n1")] });
      rig.announce("n1", []);
      rig.download.sources.get("n1")!.responseMs = 128;
      rig.wait(ms);
      if (hasChanged) handleSourcesChanged(rig.download, rig.view);
      rig.announce("n1", range(8));
      expect(rig.open("GetBlocks")).toHaveLength(8 / size);
    },
  );

  test("waits until 16 blocks of the window are free before it requests by slice again", () => {
    const rig = startFetching({
      blocks: 40,
      limits: { blocksInflightMax: 17 },
      sources: [candidate("n1"), candidate("n2")],
    });
    const counts = range(16).map(
      () =>
        [...rig.respond("GetBlock"), ...rig.done("write_block")].filter((each) => each.startsWith("GetBlock"))
          .length,
    );
    expect(counts).toEqual([...range(15).fill(0), 16]);
  });

  test("sends one request to an uploader until its response shows whether the data compresses", () => {
    const rig = startFetching({
      blocks: 40,
      features: ["compression"],
      sources: [candidate("c1"), neighbour("n1")],
    });
    expect(rig.requested("c1")).toHaveLength(1);
    rig.respond("GetBlock");
    expect(rig.requested("c1")).toHaveLength(16);
  });

  test.each([
    [16, 0, 64],
    [17, 0, 4],
    [17, 1_999, 4],
    [17, 2_000, 64],
  ])(
    "beside a download of 2 blocks, one of %i blocks has after %i ms a window of %i",
    (blocks, ms, window) => {
      const [small, large] = [startFetching({ blocks: 2 }), startFetching({ blocks })];
      throttleLargeDownloads([small.download, large.download], (small.view.now + ms) as never);
      expect(
        [small, large].map(({ download, view }) => inFlightLimitOf(download, view) / BLOCK_BYTES),
      ).toEqual([64, window]);
    },
  );
});

describe("choice of blocks", () => {
  test("requests the rarest block first", () => {
    const rig = startFetching({
      blocks: 20,
      limits: { blocksInflightMax: 1 },
      sources: [neighbour("n1"), neighbour("n2")],
    });
    rig.announce("n2", [19]);
    rig.announce(
      "n2",
      range(20).filter((block) => block !== 7),
    );
    rig.announce("n1", range(20));
    rig.refuse("GetBlock", "lost");
    expect([rig.requested("n1"), rig.requested("n2")]).toEqual([[7], []]);
  });

  test.each([
    [400, 399],
    [400, 200],
    [60_000, 5],
  ])("finds a neighbour's only block among %i", (blocks, block) => {
    const rig = startFetching({ blocks, sources: [neighbour("n1")] });
    rig.download.slots.order.sort((a, b) => a - b);
    rig.announce("n1", [block]);
    expect(rig.requested("n1")).toEqual([block]);
  });

  test("requests other shares from the uploader after a delay, one request at a time", () => {
    const rig = startFetching({ blocks: 4, sources: [candidate("c1", { part: HALF }), neighbour("n1")] });
    expect([rig.requested("c1"), rig.wait(1)]).toEqual([[0, 2], []]);
    deliver(rig, "GetBlock");
    expect([rig.wait(3), rig.wait(1), rig.wait(100)]).toEqual([[], ["GetBlock c1"], []]);
  });

  test("requests a failed block of its share again when the uploader's backoff ends", () => {
    const rig = startFetching({ blocks: 4, sources: [candidate("c1", { part: HALF }), neighbour("n1")] });
    expect([rig.refuse("GetBlock", "lost"), rig.wait(999), rig.wait(1)]).toEqual([
      ["block_retried"],
      [],
      ["GetBlock c1"],
    ]);
    expect(rig.requested("c1")).toEqual([0, 2]);
  });

  test.each([
    { part: 1, parts: 2 },
    { part: 0, parts: 1 },
  ])("requests the new share %j at once", (part) => {
    const sources = [candidate("c1", { part: HALF }), neighbour("n1")];
    const rig = startFetching({ blocks: 4, sources });
    sources[0] = candidate("c1", { part });
    handleSourcesChanged(rig.download, rig.view);
    expect(rig.requested("c1")).toEqual(range(4));
  });

  test.each([
    [[...BATCHES, "long-answers"], 12],
    [BATCHES, 2],
  ])("requests aligned pieces of compressible data with %j", (features, size) => {
    const rig = startFetching({ blocks: 192, features, sources: [neighbour("n1")] });
    markCompressible(rig.download);
    rig.announce("n1", range(24, 48));
    const requests = rig.open("GetBlocks").map(({ request }) => request.blocks);
    expect(requests.toSorted((a, b) => a[0] - b[0])).toEqual(
      range(24 / size).map((at) => range(size, 48 + at * size)),
    );
  });

  test("probes for a block despite the source's backoff, but not for an unknown block", () => {
    const rig = startFetching();
    rig.refuse("GetBlock");
    const probe = (block: number) =>
      rig.act(() => probeSource(rig.download, rig.download.sources.get("c1")!, block, rig.view));
    expect([probe(1), probe(0), rig.wait(999)]).toEqual([[], ["GetBlock c1"], []]);
  });
});

describe("other zones", () => {
  function startZoned(blocks: number, limits = {}): DownloadRig {
    const rig = startFetching({ blocks, limits, sources: [neighbour("far")] });
    setCrossZoneShare(rig.download.crossZone, HALF);
    return rig;
  }

  test.each([
    [64, 16],
    [3, 3],
  ])("with a limit of %i blocks, requests %i", (blocksInflightMax, count) => {
    expect(startZoned(50, { blocksInflightMax }).announce("far", range(50))).toHaveLength(count);
  });

  test("requests only the announced blocks of its share, and the others after a stall", () => {
    const rig = startZoned(8);
    rig.announce("far", range(7, 1));
    expect(rig.requested("far")).toEqual([2, 4, 6]);
    rig.announce("far", [0]);
    rig.announce("far", [0]);
    rig.refuse("GetBlock", "unsent");
    rig.wait(20);
    expect(rig.requested("far")).toEqual([0, 2, 4, 6]);
    deliver(rig, "GetBlock");
    expect(rig.wait(299)).toEqual([]);
    rig.wait(1);
    rig.announce("far", [0]);
    expect(rig.requested("far")).toEqual([1, 3, 5, 7]);
  });
});

describe("timeouts", () => {
  test.each([
    [10, {}, 300, 40],
    [100, {}, 400, 40],
    [20_000, {}, 60_000, 40],
    [100, { isCompressible: true }, 900, 900],
    [100, { deltas: { kind: "active", hasOneSearcher: false } }, 900, 900],
    [100, { deltas: { kind: "active", hasOneSearcher: true } }, 1_300, 1_300],
  ])(
    "after a step of %i ms with %j, waits %i ms for neighbours and %i ms for other shares",
    (stepMs, fields, timeoutMs, delayMs) => {
      const { download, view } = startFetching({ sources: [] });
      Object.assign(download, fields);
      for (const ms of [stepMs, 1]) recordStepTime(download, ms);
      download.progress.idleMs = 50;
      expect(
        [51, 50].map((ms) => haveNeighboursTimedOut(download, (view.now + timeoutMs - ms) as never)),
      ).toEqual([false, true]);
      expect(otherSharesDelayMsOf(download, 10)).toBe(delayMs);
    },
  );

  test.each([
    [0, true, 200],
    [4_000, true, 1_000],
    [89_999, true, 3_000],
    [90_000, true, 200],
    [4_000, false, 200],
  ])("after %i ms without a block (neighbours: %s), probes again in %i ms", (idleMs, announces, delayMs) => {
    const { download, view } = startFetching({ sources: [candidate("n1", { announces })] });
    scheduleProbe(download, Object.assign(view, { now: view.now + idleMs }));
    expect(download.scheduler.probeAt - view.now).toBe(delayMs);
  });

  test("aborts after two idle minutes without a source, but not while a request or a write is open", () => {
    const alone = startFetching({ sources: [] });
    alone.download.progress.idleMs = 20_000;
    expect([alone.wait(99_999), alone.wait(1)]).toEqual([[], ["aborted cluster_abort_no_file_source"]]);
    const rig = startFetching({ sources: [candidate("n1", { mask: null })] });
    expect([rig.wait(120_000), rig.respond("GetBlock")]).toEqual([[], ["write_block"]]);
  });

  test("sends no further probe after four idle minutes, so that overlapping probes cannot prevent the abort", () => {
    const sources = ["n1", "n2", "n3", "n4"].map((name) => candidate(name, { mask: null }));
    const probesAfter = (idleMs: number): number => {
      const rig = startFetching({ blocks: 4, sources });
      const before = rig.open("GetBlock").length;
      rig.wait(idleMs);
      return rig.open("GetBlock").length - before;
    };
    expect([probesAfter(239_999), probesAfter(240_000)]).toEqual([1, 0]);
  });
});

describe("responses", () => {
  test.each([
    ["an incomplete 0.6.12 peer", candidate("n1", { mask: MASK_INDEX }), [], []],
    ["a complete 0.6.12 peer", candidate("n1", { mask: MASK_WHOLE }), [], ["block_refused"]],
    ["a peer with batches", candidate("n1", { mask: MASK_INDEX }), BATCHES, ["block_refused"]],
    ["a neighbour", neighbour("n1"), [], ["block_refused"]],
    ["a client", candidate("c1", { mask: null }), [], ["block_refused"]],
  ])(
    "backs off after a wrong block from %s, and logs it unless it may be a hole",
    (_, source, features, outputs) => {
      const rig = startFetching({ sources: [source], features });
      rig.announce("n1", [0]);
      rig.respond("GetBlock");
      expect(rig.fail("write_block", "block_hash_mismatch")).toEqual(outputs);
    },
  );

  test.each([
    ["refused", []],
    ["omitted", []],
    ["lost", [0]],
  ] as const)("retracts an announcement unless the request was merely lost: %s", (cause, again) => {
    const rig = startFetching({ blocks: 2, sources: [neighbour("n1"), neighbour("n2")] });
    rig.announce("n1", [0]);
    rig.announce("n2", [1]);
    if (cause === "omitted") rig.respond("GetBlock n1", new Uint8Array(0), Uint8Array.of(0));
    else rig.refuse("GetBlock n1", cause);
    rig.wait(1_000);
    expect(rig.requested("n1")).toEqual(again);
  });

  test.each([
    [256, true, BATCHES, true],
    [256, true, [], true],
    [257, true, BATCHES, false],
    [4, false, BATCHES, false],
  ])(
    "caches only the last 256 blocks, for neighbours (%i missing, neighbours: %s, %j)",
    (blocks, announces, features, isCached) => {
      const rig = startFetching({ blocks, features, sources: [candidate("n1", { announces })] });
      rig.announce("n1", [0, 1]);
      const { purpose } = rig.open("GetBlock")[0];
      rig.respond("GetBlock", new Uint8Array(purpose.bytes).fill(1, -1));
      const cache = new Map();
      cacheWrittenBlocks(cache, rig.download, rig.open("write_block")[0].request);
      expect(readCachedBlocks(cache, rig.index, purpose.blocks)?.indexOf(1)).toBe(
        isCached ? purpose.bytes - 1 : undefined,
      );
      expect(readCachedBlocks(cache, rig.index, [0, 1, 2])).toBeNull();
    },
  );
});
