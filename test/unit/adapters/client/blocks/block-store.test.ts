/** Tests how block reads of a mount fail and recover when servers deny access or are unreachable. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { createBlockStore } from "../../../../../adapters/client/blocks/block-store.ts";
import { okResult, errorResult } from "../../../../../kernel/core/base/result.ts";
import { createInMemoryVersion } from "./in-memory-version.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test("a mount fails a read with EACCES quickly if all servers deny access, but waits for the deadline if only some do", async () => {
  const { index } = createInMemoryVersion({ a: { bytes: "a" }, b: { bytes: "b" } }, 0);
  let refusing: "some" | "all" = "some";
  const store = createBlockStore(
    index,
    null,
    () => {},
    () => refusing,
  );
  const errors: unknown[] = [];
  for (const block of [0, 1])
    Promise.resolve(store.read(block, 1, block + 1)).catch((error: unknown) => errors.push(error));
  await vi.advanceTimersByTimeAsync(10_000);
  expect(errors).toEqual([]);
  store.deliver(0, errorResult("deadline"));
  refusing = "all";
  await vi.advanceTimersByTimeAsync(2_000);
  expect(errors).toMatchObject([{ errno: "EACCES" }, { errno: "EACCES" }]);
});

test("after one read times out, a mount fails further reads quickly until a server returns a block again", async () => {
  const { index } = createInMemoryVersion({ a: { bytes: "a" }, b: { bytes: "b" }, c: { bytes: "c" } }, 0);
  const requested: number[] = [];
  const store = createBlockStore(index, null, (first) => void requested.push(first));
  const readOutcome = async (block: number): Promise<unknown> =>
    Promise.resolve(store.read(block, 1, block + 1)).then(
      () => "read",
      (error: unknown) => error,
    );
  const first = readOutcome(0);
  store.deliver(0, errorResult("deadline"));
  expect(await first).toMatchObject({ errno: "ETIMEDOUT" });
  const second = readOutcome(1);
  await vi.advanceTimersByTimeAsync(2_000);
  expect(await second).toMatchObject({ errno: "ETIMEDOUT" });
  expect(requested).toEqual([0, 1]); // the block is still requested, in case a server is back

  store.deliver(1, okResult(Uint8Array.of(1)));
  const third = readOutcome(2);
  await vi.advanceTimersByTimeAsync(20_000);
  store.deliver(2, okResult(Uint8Array.of(2)));
  expect(await third).toBe("read");
});
