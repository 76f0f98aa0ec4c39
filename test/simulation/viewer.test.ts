/** Tests the logic behind the simulator's run viewer and text diagrams, without a browser. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { kernelCast } from "../../sim/runner/protocols/kernel-protocol.ts";
import { createFastCrypto } from "../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../sim/world/determinism/cached-crypto.ts";
import { contentBytes, contentOf } from "../../sim/world/disk/content/generated-trees.ts";
import { traceAsJsonLines } from "../../sim/reports/trace/ndjson.ts";
import { parseScript } from "../../sim/scenarios/script/parse-script.ts";
import { generateScript } from "../../sim/scenarios/generators/generate-scenario.ts";
import { runScript } from "../../sim/runner/run.ts";
import type { Script } from "../../sim/scenarios/script/script.ts";
import { drawTextDiagram } from "../../sim/reports/trace/text-diagram.ts";
import { computeFaultLanes } from "../../sim/reports/trace/fault-lanes.ts";
import { flattenState } from "../../sim/reports/recording/flatten-state.ts";
import { sumTransfersUntil } from "../../sim/reports/trace/block-transfers.ts";
import { lanesThatFit, layOutRows, ROW_HEIGHT, TIME_WIDTH } from "../../sim/reports/trace/diagram-layout.ts";
import { diffSnapshots, snapshotAt } from "../../sim/reports/recording/snapshots.ts";
import { recordRun } from "../../sim/reports/recording/recorder.ts";
import type {
  SnapshotChange,
  RecordingEntry,
  RunRecording,
} from "../../sim/reports/recording/run-recording.ts";
import { chooseLanes, type DiagramRow, buildDiagramRows } from "../../sim/reports/trace/diagram-rows.ts";
import { buildDiskTree } from "../../sim/reports/trace/disk-tree.ts";

const crypto = createCrypto(await createFastCrypto());
const record = (script: Script): RunRecording => recordRun(script, kernelCast, { crypto, states: "all" });

function scriptOf(text: string): Script {
  const parsed = parseScript(text);
  if (!parsed.ok) throw new Error(parsed.what);
  return parsed.script;
}

const SMALL = scriptOf(`seed 3
cluster 2 levels=1 append=no disk=weak
at 500ms upload c1 /site/current #7 files=3 bytes=40000 to n1
at 900ms crash n2 disk=weak
at 1500ms start n2
`);

describe("recording a run for the viewer", () => {
  test("recording a run does not change its digest", () => {
    for (const script of [generateScript(5), SMALL]) {
      expect(record(script).digest).toBe(runScript(script, kernelCast, { crypto }).digest);
    }
  });

  test("a recording limited to selected hosts omits the state and disk snapshots of the other hosts, and nothing else", () => {
    const { states, disks, whole, ...rest } = recordRun(SMALL, kernelCast, { crypto, states: ["n2", "n9"] });
    const all = record(SMALL);
    expect(states).toEqual({ n2: all.states["n2"], n9: [] });
    expect(disks).toEqual({ n2: all.disks["n2"] });
    expect([whole, all.whole]).toEqual([false, true]);
    expect(all).toMatchObject(rest);
  });

  test("a recording contains every event and message in time order, and ends with the result", () => {
    const { entries, steps, verdict } = record(SMALL);
    expect(entries.filter(({ kind }) => kind === "message" || kind === "local").length).toBe(steps);
    expect(entries.map(({ time }) => time)).toEqual(
      entries.map(({ time }) => time).toSorted((a, b) => a - b),
    );
    expect(entries.at(-1)).toMatchObject({ kind: "end", text: verdict });
    const messages = entries.filter((entry) => entry.kind === "message");
    expect(messages.length).toBeGreaterThan(30);
    for (const { from, sent, host, word } of messages) {
      expect(word).toMatch(/^[A-Z]\w+( response)?$/);
      expect(entries[sent]?.host).toBe(from);
      expect(from).not.toBe(host);
    }
  });

  test("a recording shows each server's state and disk, and clears the state when the process crashes", () => {
    const { entries, states, disks } = record(SMALL);
    const at = (text: string): number =>
      entries.findLastIndex((entry) => entry.kind === "fault" && entry.text === text);
    const list = states["n2"] ?? [];
    expect(snapshotAt(list, at("crash n2 weak")).get("process")).toBe("running");
    expect(snapshotAt(list, at("crash n2 weak") + 1).get("process")).toBe("down");
    expect(snapshotAt(list, at("crash n2 weak") + 1).has("runtime.phase")).toBe(false);
    expect(snapshotAt(list, entries.length).get("runtime.phase")).toBe("running");
    const disk = snapshotAt(disks["n2"] ?? [], entries.length);
    expect(disk.get("/srv/site/current/number")).toMatch(/^\w+ file 1$/);
  });

  test("a recording tracks each block from sender to receiver, using the script's image names", () => {
    const { blocks, entries, hosts } = record(SMALL);
    const sums = new Map<string, number>();
    for (const { from, to, image, block, bytes } of blocks) {
      expect(hosts).toContain(from);
      expect(image).toBe("/site/current #7");
      expect(block).toMatch(/ \d+$/);
      sums.set(to, (sums.get(to) ?? 0) + bytes);
    }
    // Each server received at least the whole image. A server that crashed may have fetched some blocks twice.
    const all = contentBytes(contentOf(7, 3, 40_000));
    for (const server of ["n1", "n2"]) expect(sums.get(server)).toBeGreaterThanOrEqual(all);
    const flows = sumTransfersUntil(blocks, entries.length);
    expect(flows.reduce((sum, { bytes }) => sum + bytes, 0)).toBe(
      blocks.reduce((sum, { bytes }) => sum + bytes, 0),
    );
    expect(sumTransfersUntil(blocks, (blocks[0]?.entry ?? 0) - 1)).toEqual([]);
  });
});

test("the NDJSON trace lists the same entries as the recording, and links each network fault to its cause", () => {
  const script = scriptOf(
    "seed 3\ncluster 2 levels=1 append=no disk=weak\nlink *>* loss=1/4\nat 3s crash n1 disk=weak\n",
  );
  const lines: Record<string, unknown>[] = [];
  traceAsJsonLines(script, kernelCast, crypto, (line) =>
    lines.push(JSON.parse(line) as Record<string, unknown>),
  );
  const { entries, steps, digest } = record(script);
  const kinds = { message: "event", local: "event", fault: "fault", mishap: "mishap", end: "end" } as const;
  expect(lines.map(({ type }) => type)).toEqual(entries.map(({ kind }) => kinds[kind]));
  expect(lines.filter(({ type }) => type === "event").map(({ step }) => step)).toEqual(
    Array.from({ length: steps }, (_, at) => at + 1),
  );
  const ids = new Set(lines.map(({ id }) => id));
  const mishaps = lines.filter(({ type }) => type === "mishap");
  expect(mishaps.length).toBeGreaterThan(0);
  for (const { cause, from, bytes } of mishaps) {
    expect(ids).toContain(cause);
    expect(["n1", "n2"]).toContain(from);
    expect(bytes).toMatch(/^([0-9a-f]{2})+$/);
  }
  expect(lines.at(-1)).toEqual({ type: "end", failure: null, digest });
});

test("applying the difference between two snapshots to the first yields the second", async () => {
  const change = fc.tuple(fc.nat(20), fc.constantFrom("a", "b", "c"), fc.option(fc.constantFrom("1", "2")));
  await fc.assert(
    fc.property(fc.array(change), fc.nat(20), fc.nat(20), (all, one, other) => {
      const changes: readonly SnapshotChange[] = all.toSorted((a, b) => a[0] - b[0]);
      const [before, after] = [snapshotAt(changes, one), snapshotAt(changes, other)];
      const table = new Map(before);
      for (const { key, before: was, after: is } of diffSnapshots(before, after)) {
        expect(table.get(key) ?? null).toBe(was);
        if (is === null) table.delete(key);
        else table.set(key, is);
      }
      expect(Object.fromEntries(table)).toEqual(Object.fromEntries(after));
    }),
  );
});

test("the viewer flattens a server's state into a list of fields, showing shared objects once and omitting secrets and long lists", () => {
  const shared = { x: 1 };
  const state = {
    config: { secret: "no" },
    phase: "running",
    id: "0123456789abcdef0123456789abcdef",
    views: new Map<string, object>([["n1", { heard: 5, tags: new Set(["a", "b"]) }]]),
    shared,
    again: shared,
    many: Array.from({ length: 50 }, (_, at) => at),
    bytes: new Uint8Array(7),
    nothing: null,
  };
  expect([...flattenState(state)].map(([key, value]) => `${key} = ${value}`)).toEqual([
    "phase = running",
    "id = 01234567\u2026",
    "views.n1.heard = 5",
    "views.n1.tags = a, b",
    "shared.x = 1",
    "again = same as shared",
    "many = 50 items",
    "bytes = 7 bytes",
    "nothing = none",
  ]);
});

test("shows a disk as a tree with directories before their contents, and flags new and deleted entries", () => {
  const before = new Map([
    ["/srv/a", "durable directory"],
    ["/srv/a/x", "durable file 3"],
  ]);
  const now = new Map([
    ["/srv/a", "durable directory"],
    ["/srv/a.y", "name_volatile file 1"],
    ["/srv/a/z", "bytes_volatile file 9"],
  ]);
  const shown = buildDiskTree(before, now).map(({ depth, name, durability, change }) => [
    depth,
    name,
    durability,
    change,
  ]);
  expect(shown).toEqual([
    [0, "/srv/a", "durable", null],
    [1, "x", "durable", "gone"],
    [1, "z", "bytes_volatile", "new"],
    [0, "/srv/a.y", "name_volatile", "new"],
  ]);
});

const fault = (text: string, host: string | null = null): RecordingEntry => ({
  kind: "fault",
  time: 0,
  host,
  text,
});

test("the viewer's timeline shows each fault from its start to its end, with one row for each kind of fault", () => {
  const entries: readonly RecordingEntry[] = [
    fault("link *>* loss=1/10"),
    fault("cut n1 n2"),
    fault("cut n2>n3"),
    fault("crash n1 disk=weak"),
    fault("crash n1 weak"),
    fault("heal n2>n3"),
    fault("start n1"),
    fault("heal all"),
    fault("pause n3"),
    fault("crash n3 kept"),
    { kind: "end", time: 0, host: null, text: "" },
  ];
  const shown = computeFaultLanes(entries).map(({ name, spans }) => [
    name,
    ...spans.map(({ from, to }) => `${from}-${to}`),
  ]);
  expect(shown).toEqual([
    ["partitions", "1-7", "2-5"],
    ["down", "3-6", "9-10"],
    ["paused", "8-9"],
    ["links", "0-7"],
  ]);
});

const HOSTS = ["n1", "n2", "n3", "a-host-with-a-long-name", "c1"];
const row = fc.record({
  entry: fc.nat(),
  time: fc.nat(),
  kind: fc.constantFrom("message", "lost", "fault", "mark", "local", "end"),
  host: fc.option(fc.constantFrom(...HOSTS)),
  peer: fc.option(fc.constantFrom(...HOSTS)),
  text: fc.string({ maxLength: 90 }),
  fate: fc.constant(null),
}) as fc.Arbitrary<DiagramRow>;

describe("sequence diagram layout", () => {
  test("labels never overlap or leave the drawing, for any width and set of lanes", async () => {
    await fc.assert(
      fc.property(
        fc.array(row, { maxLength: 30 }),
        fc.subarray(HOSTS, { minLength: 1 }),
        fc.integer({ min: 280, max: 1600 }),
        (rows, lanes, width) => {
          const drawn = layOutRows(rows, lanes.slice(0, lanesThatFit(width)), width, {
            top: 0,
            height: 10_000,
          });
          expect(drawn.length).toBe(rows.length);
          for (const [at, { label, top, arrow }] of drawn.entries()) {
            expect(label.x).toBeGreaterThanOrEqual(TIME_WIDTH - 1);
            expect(label.x + label.width).toBeLessThanOrEqual(width);
            expect(label.y).toBeGreaterThanOrEqual(top);
            expect(label.y + label.height).toBeLessThanOrEqual(top + ROW_HEIGHT);
            expect(top).toBe(at * ROW_HEIGHT);
            for (const x of [arrow?.from ?? TIME_WIDTH, arrow?.to ?? TIME_WIDTH]) {
              expect(x).toBeGreaterThanOrEqual(0);
              expect(x).toBeLessThanOrEqual(width);
            }
          }
        },
      ),
    );
  });

  test("lays out only the visible rows of a very long diagram", () => {
    const rows = Array.from({ length: 200_000 }, (_, entry): DiagramRow => {
      return { entry, time: entry, kind: "mark", host: "n1", peer: null, text: "x", fate: null };
    });
    const drawn = layOutRows(rows, ["n1"], 800, { top: 150_000 * ROW_HEIGHT, height: 400 });
    expect(drawn.length).toBeLessThan(20);
    expect(drawn.map(({ row: { entry } }) => entry)).toContain(150_005);
  });
});

const FAILED: RunRecording = {
  ...record(scriptOf("seed 1\ncluster 1 levels=1 append=no disk=weak\n")),
  hosts: ["n1", "n2", "n3"],
  entries: [
    { ...fault("cut n1 n2", "n1"), time: 1_000 },
    {
      kind: "mishap",
      time: 2_000,
      host: "n1",
      to: "n2",
      what: "datagram",
      word: "BaseDirs",
      bytes: 9,
      sent: 0,
      fate: "cut",
    },
    {
      kind: "message",
      time: 3_000,
      host: "n1",
      from: "n3",
      sent: 0,
      fate: null,
      what: "frame",
      word: "GetBlock",
      bytes: 9,
      marks: ["download_done /site/current"],
      effects: [],
    },
    { kind: "local", time: 4_000, host: "n1", word: "wake", marks: [], effects: [] },
    {
      kind: "end",
      time: 5_000,
      host: "n1",
      text: "acked_lost: a confirmed version must stay right there for ever and ever",
    },
  ],
  failure: { code: "acked_lost", detail: "n1 lost it", host: "n1", step: 2, time: 5_000 },
  story: [0, 1, 2].map((entry) => ({ entry, time: entry, hit: false, text: "" })),
};

describe("plain-text sequence diagram", () => {
  test("draws a lane for each host, with faults, lost messages and the final result", () => {
    expect(drawTextDiagram(FAILED, 60)).toEqual([
      "           n1              n2              n3",
      "      1ms ! cut n1 n2",
      "      2ms │──────────────\u2717│ BaseDirs: partitioned",
      "      3ms │◀────────── GetBlock ──────────│",
      "      3ms ● download_done /site/current   │",
      "      5ms # acked_lost: a confirmed version must stay right",
      "          # there for ever and ever",
    ]);
  });

  test("fits the given width, and lists the hosts that were left out", () => {
    const hosts = Array.from({ length: 40 }, (_, at) => `n${at + 1}`);
    const lines = drawTextDiagram({ ...FAILED, hosts }, 60);
    for (const line of lines) expect(line.length).toBeLessThanOrEqual(60);
    expect(lines.at(-1)).toMatch(/^without n\d+, .* and \d+ more$/);
    for (const line of drawTextDiagram(record(SMALL), 80)) expect(line.length).toBeLessThanOrEqual(80);
  });
});

test("the sequence diagram shows the requested hosts, or by default the hosts involved in the failure", () => {
  const hosts = Array.from({ length: 120 }, (_, at) => `n${at + 1}`);
  const recording = { ...FAILED, hosts: [...hosts, "c1"] };
  const rows = buildDiagramRows(recording, "story");
  expect(chooseLanes(recording, rows, 3)).toEqual(["n1", "n2", "n3"]);
  expect(chooseLanes(recording, rows, 5, ["c*", "n99"])).toEqual(["n99", "c1"]);
  expect(buildDiagramRows(recording, "all").some(({ text }) => text === "wake")).toBe(true);
});
