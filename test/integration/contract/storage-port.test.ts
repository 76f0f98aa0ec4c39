/**
 * The contract of the storage port, for the real threads and for the simulator: who owns the bytes of requests and
 * results, and the order in which requests complete.
 */
import { createRequire } from "node:module";
import { afterEach, beforeAll, describe, expect, test } from "vitest";
import { openStorageThreadPool } from "../../../adapters/disk/storage-threads.ts";
import { sectionChecksumsOf } from "../../../kernel/core/index/format/delta.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { routineFor } from "../../../kernel/storage/request-table.ts";
import type { DiskResult } from "../../../kernel/storage/disk-results.ts";
import { createSimStorage, type RoutineFactory } from "../../../sim/world/disk/storage-threads.ts";
import { createWorld } from "../../../sim/world/hosts/world.ts";
import { build } from "../../support/ensure-built.ts";

type Port = {
  run(request: DiskRequest, done: (result: DiskResult) => void): void;
  /** Lets the submitted requests run, and rejects if a storage thread crashes. */
  settle<Value>(results: Promise<Value>): Promise<Value>;
};
type Routines = "kernel" | "careless";

const CARELESS = new URL("./careless-routines.mjs", import.meta.url);
const CONTEXT = { db: "" as RootName };
const LARGE_BYTES = 200_000;
const place = { path: "/site/a", root: "/unused" };

const cleanups: (() => Promise<void>)[] = [];
beforeAll(build);
afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) await cleanup();
});

async function openThreads(routines: Routines): Promise<Port> {
  let died: (error: Error) => void = () => {};
  const crash = new Promise<never>((_, reject) => (died = reject));
  const program = routines === "careless" ? { program: CARELESS.href } : {};
  const pool = await openStorageThreadPool({
    threads: 1,
    concurrentFlushes: 2,
    context: CONTEXT,
    died,
    ...program,
  });
  cleanups.push(() => pool.close());
  return {
    run: (request, done) => pool.run(request, done),
    settle: (results) => Promise.race([results, crash]),
  };
}

function openSimulated(routines: Routines): Promise<Port> {
  const world = createWorld({ seed: "1" });
  const { disk, station } = world.addHost({
    name: "n1",
    address: "10.0.0.2:1",
    disk: { roots: [] },
  } as never);
  const careless = createRequire(CARELESS)(CARELESS.pathname) as { programOf: RoutineFactory };
  const storage = createSimStorage({
    host: "n1",
    timeline: world.timeline,
    turns: station.turns,
    draws: world.draws,
    disk,
    programOf: routines === "careless" ? careless.programOf : (request) => routineFor(request, CONTEXT),
    performed() {},
    stallOf: () => 0,
    changed() {},
  });
  return Promise.resolve({
    run: (request, done) => storage.run(request, done),
    settle(results) {
      world.runUntil(world.timeline.now() + 60_000_000);
      return results;
    },
  });
}

/** Submits the requests in one iteration of the event loop, and returns the `bytes` of each result. */
function runTogether(port: Port, requests: readonly object[]): Promise<unknown[]> {
  const run = (request: object) =>
    new Promise((done) =>
      port.run(request as DiskRequest, (result) =>
        done(result.ok && "bytes" in result.value ? result.value.bytes : result),
      ),
    );
  return port.settle(Promise.all(requests.map(run)));
}

const filled = (length: number, byte = 7): Uint8Array => new Uint8Array(length).fill(byte);
/** Summarises a result, because a failed comparison of large arrays takes minutes to print. */
const summaryOf = (bytes: unknown): string =>
  bytes instanceof Uint8Array ? `${bytes.length} of ${[...new Set(bytes)].join()}` : JSON.stringify(bytes);

describe.each([
  ["real threads", openThreads],
  ["simulator", openSimulated],
] as const)("%s", (_, open) => {
  test("serves one index to several peers at once when a delta saves nothing", async () => {
    const indexText = (name: string): Uint8Array =>
      new TextEncoder().encode(
        Array.from({ length: 20_000 }, (_, at) => `  ${name}${at} f 1 ${"0".repeat(64)}\n`).join(""),
      );
    const [text, sums] = [indexText("new"), sectionChecksumsOf(indexText("old"))];
    const requests = Array.from({ length: 4 }, () => ({ kind: "cut_index", text, sums }));
    const results = await runTogether(await open("kernel"), requests);
    const expected = Buffer.from(indexText("new"));
    expect([text, ...results].map((each) => expected.equals(each as Uint8Array))).toEqual(
      Array(5).fill(true),
    );
  });

  test.each([100, LARGE_BYTES])("returns a shared argument of %i bytes to every request", async (length) => {
    const text = filled(length);
    const requests = [1, 2, 3].map((pieces) => ({ kind: "cut_index", text, pieces }));
    const results = await runTogether(await open("careless"), requests);
    expect([text, ...results].map(summaryOf)).toEqual(Array(4).fill(`${length} of 7`));
    expect(new Set([text, ...results].map((each) => (each as Uint8Array).buffer)).size).toBe(4);
  });

  test("hides a routine's modification of its argument from the caller", async () => {
    const text = filled(100);
    const results = await runTogether(await open("careless"), [{ kind: "sum_index", text }]);
    expect([text, ...results].map(summaryOf)).toEqual(["100 of 7", "100 of 0"]);
  });

  test.each([
    ["store_index", "text"],
    ["write_blocks", "bytes"],
  ])("takes the buffer of %s from the caller, and lets the routine return it", async (kind, field) => {
    const bytes = filled(LARGE_BYTES);
    const results = await runTogether(await open("careless"), [{ kind, place, [field]: bytes }]);
    expect(results.map(summaryOf)).toEqual([`${LARGE_BYTES} of 7`]);
    expect(bytes.buffer.byteLength).toBe(0);
  });

  test("keeps the bytes of a result when a later request reuses the port's memory", async () => {
    const port = await open("careless");
    const results: unknown[] = [];
    for (const byte of [1, 2])
      results.push(...(await runTogether(port, [{ kind: "write_block", place, bytes: filled(100, byte) }])));
    expect(results.map(summaryOf)).toEqual(["100 of 1", "100 of 2"]);
  });

  test("returns plain byte arrays, whose slice method copies", async () => {
    const [bytes] = await runTogether(await open("careless"), [{ kind: "cut_index", text: Buffer.alloc(9) }]);
    expect(Object.getPrototypeOf(bytes)).toBe(Uint8Array.prototype);
  });

  test("runs requests that need the same lock in the order of submission", async () => {
    const requests = [3, 0, 2, 0].map((pieces) => ({ kind: "delete_old", place, pieces }));
    const counts = (await runTogether(await open("careless"), requests)) as number[];
    expect(counts.map((count) => count - (counts[0] ?? 0))).toEqual([0, 1, 2, 3]);
  });
});
