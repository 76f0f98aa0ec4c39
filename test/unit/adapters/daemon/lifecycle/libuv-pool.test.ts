/** Tests the size of libuv's thread pool, and how many of its threads may flush. */
import { expect, test } from "vitest";
import { startLibuvPool } from "../../../../../adapters/daemon/lifecycle/libuv-pool.ts";

test.each([
  [{}, "16", 12],
  [{ UV_THREADPOOL_SIZE: "4" }, "16", 12],
  [{ UV_THREADPOOL_SIZE: "64" }, "76", 12],
  [{ UV_THREADPOOL_SIZE: "5000" }, "1024", 12],
  [{ UV_THREADPOOL_SIZE: "many" }, "16", 12],
  [{ CIRUELA_SERIAL_FLUSHES: "1" }, undefined, 0],
])(
  "with the environment %j, the pool has the size %s, %i threads may flush, and hooks see no change",
  (environment, size, flushes) => {
    const copy = { ...environment };
    const sizes = [];
    const set = (target, key, value) => sizes.push(value) > 0 && Reflect.set(target, key, value);
    expect([startLibuvPool(new Proxy(copy, { set })), sizes[0], copy]).toEqual([flushes, size, environment]);
  },
);
