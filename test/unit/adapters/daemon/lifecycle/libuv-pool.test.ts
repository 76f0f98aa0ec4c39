/** Tests how many of libuv's threads may flush. */
import { expect, test } from "vitest";
import { startLibuvPool } from "../../../../../adapters/daemon/lifecycle/libuv-pool.ts";

test.each([
  [{}, 12],
  [{ UV_THREADPOOL_SIZE: "64" }, 60],
  [{ UV_THREADPOOL_SIZE: "2" }, 0],
  [{ UV_THREADPOOL_SIZE: "many" }, 0],
])("with the environment %j, %i threads may flush, and hooks see no change", (environment, flushes) => {
  const copy = { ...environment };
  expect([startLibuvPool(copy), copy]).toEqual([flushes, environment]);
});
