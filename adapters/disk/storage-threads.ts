/**
 * Implements the storage port with a pool of worker threads. The kernel's dispatcher decides when a request may start;
 * this module only chooses the thread.
 *
 *   run -> queued in the dispatcher -> started on a thread -> completed
 *
 * Each thread is given several requests at once, so that it never idles waiting for a message, but few enough that a
 * later read is not delayed for long. Requests that may sync, scan or verify for a long time count as slow, and are
 * spread across the threads. If there are several threads, the first one takes no slow requests, and reads prefer
 * threads that have none.
 *
 * The pool starts with one thread and adds another when a request finds all threads busy. An idle server needs only
 * one, and each thread costs 12 MiB and 0.1 s of CPU time to start.
 */
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { Worker } from "node:worker_threads";
import { assert } from "../../kernel/assert.ts";
import type { OpId } from "../../kernel/ids.ts";
import { createDispatch, enqueue, finished, next } from "../../kernel/storage/dispatch.ts";
import { rowOf } from "../../kernel/storage/program.ts";
import type { DiskResult } from "../../kernel/storage/request.ts";
import { compiledUrl } from "../compiled.ts";
import { keepYoungSmall } from "../engine.ts";
import { createGarbage } from "../garbage.ts";
import { errnoOf } from "../os-error.ts";
import { bytesOf, createLentIndexes } from "./lent-indexes.ts";
import type { Storage } from "../port.ts";
import { createSharedRoom, type Slot } from "./shared-room.ts";
import { prepare } from "../start.ts";
import {
  detachRequest,
  type FromThread,
  ownOf,
  type ThreadData,
  type ThreadStart,
  type ToThread,
} from "./storage-message.ts";
import { WATCHES_BYTES } from "./watches.ts";

const QUICK_PER_THREAD_MAX = 16; // About 0.5 ms of block writes, which is enough to hide the latency of a message.
/** Twice the bytes that one image can have in flight. The pool uses no physical memory on an idle server. */
const SHARED_BYTES = 4 * 1024 * 1024;
/**
 * Size of V8's young generation. Node's default of 48 MiB keeps 25 MiB more resident per thread and is no faster,
 * because blocks are off-heap.
 */
const YOUNG_MIB = 4;
const SLOW_WEIGHT = 8; // A thread that runs a slow routine is the last choice for block writes.
const START_MS_MAX = 5_000; // Maximum time that shutdown waits for a thread that is still starting.
const START_RETRY_MS = 10_000; // Backoff after an additional thread fails to start.
const NO_BYTES = new Uint8Array();

export type StorageThreads = Storage & {
  /** Terminates the threads. Requests in progress are aborted, as in a crash. */
  close(): Promise<void>;
};

export type StorageThreadsOptions = ThreadStart & {
  /** Maximum number of threads. */
  readonly threads: number;
  /** Called when a thread crashes. Its requests will never complete, so the process must exit. */
  readonly died: (error: Error) => void;
};

type Placed = { readonly thread: Thread; readonly slow: boolean; readonly slot: Slot | null };
type Thread = { readonly worker: Worker; quick: number; slow: number; outbox: ToThread[number][] };

/** Starts the pool. Resolves when the first thread is ready, and rejects if that thread cannot start. */
export async function openStorageThreads(options: StorageThreadsOptions): Promise<StorageThreads> {
  assert(options.threads >= 1, "the storage pool has at least one thread");
  const { died, program, context } = options;
  const script = compiledUrl("./storage-thread.ts", import.meta.url);
  prepare(fileURLToPath(compiledUrl("../../code/storage-thread.ts", import.meta.url)));
  const dispatch = createDispatch();
  const waiting = new Map<OpId, (result: DiskResult) => void>();
  const moving = new Map<OpId, () => void>();
  const placed = new Map<OpId, Placed>();
  const slots = new SharedArrayBuffer(SHARED_BYTES);
  const room = createSharedRoom(slots);
  const indexes = createLentIndexes();
  const garbage = createGarbage();
  const watched = new SharedArrayBuffer(WATCHES_BYTES);
  let startAllowedAt = 0;
  let closing = false;
  let ticking = false;
  let count = 0;

  const workers: Worker[] = [];
  const threads: Thread[] = [await startThread()];
  let starting: Promise<unknown> = Promise.resolve();

  async function startThread(): Promise<Thread> {
    const at = workers.length;
    const worker = new Worker(script, {
      name: `storage-${at}`,
      workerData: {
        ...(program === undefined ? {} : { program }),
        context,
        slots,
        watched,
      } satisfies ThreadData,
      resourceLimits: { maxYoungGenerationSizeMb: YOUNG_MIB },
      trackUnmanagedFds: false, // Descriptors come from our own `openat`, which Node cannot track.
    });
    workers.push(worker);
    const thread: Thread = { worker, quick: 0, slow: 0, outbox: [] };
    return new Promise((resolve, reject) => {
      let isReady = false;
      let failed = false;
      const fail = (error: Error) => {
        // Report only the first event, because the exit that follows an error carries no cause.
        if (closing || failed) return;
        failed = true;
        if (isReady) return died(error);
        workers.splice(workers.indexOf(worker), 1);
        reject(error);
      };
      worker.once("message", keepYoungSmall);
      worker.on("message", (results: FromThread) => {
        isReady = true;
        resolve(thread);
        for (const { op, result, parsed } of results) {
          if (result === null) {
            moving.get(op)?.();
            continue;
          }
          for (const each of parsed) {
            indexes.add(each);
            // Count the index towards the next garbage collection: its text was as large, and an older index may now be
            // unreachable.
            garbage.trackShared(each.index.image, bytesOf(each.index));
          }
          answer(op, result);
        }
      });
      worker.on("messageerror", fail);
      worker.on("error", fail);
      worker.on("exit", (code) => fail(new Error(`storage thread ${at} exited with status ${code}`)));
    });
  }

  function answer(op: OpId, result: DiskResult): void {
    const place = placed.get(op);
    const done = waiting.get(op);
    assert(
      place !== undefined && done !== undefined,
      "a thread only returns results for requests assigned to it",
    );
    if (place.slow) place.thread.slow -= 1;
    else place.thread.quick -= 1;
    if (place.slot !== null) room.free(place.slot);
    placed.delete(op);
    waiting.delete(op);
    moving.delete(op);
    finished(dispatch, op);
    tickSoon();
    done(result);
  }

  /** Dispatches once per event-loop iteration, so that each thread gets all its new requests in one message. */
  function tickSoon(): void {
    if (ticking) return;
    ticking = true;
    setImmediate(() => {
      ticking = false;
      startWhatMay();
      for (const thread of threads) flush(thread);
      if (placed.size === 0) garbage.onIdle();
      else garbage.onYield();
    });
  }

  function startWhatMay(): void {
    for (;;) {
      if (closing || threads.every((thread) => thread.quick >= QUICK_PER_THREAD_MAX)) return;
      const started = next(dispatch);
      if (started === null) return;
      const { op, request: whole } = started;
      const { isQuick, isUrgent } = rowOf(whole).work;
      const slow = !isQuick;
      const thread = choose(slow, isUrgent);
      if (thread.slow + thread.quick > 0) startOneMore();
      if (slow) thread.slow += 1;
      else thread.quick += 1;
      // Blocks that share a buffer with other frames are copied into the shared pool. Other buffers are transferred.
      const slot = isQuick && "bytes" in whole && ownOf(whole) === null ? room.put(whole.bytes) : null;
      placed.set(op, { thread, slow, slot });
      const request = slot === null ? whole : { ...whole, bytes: NO_BYTES };
      const lent = indexes.forRequest(request);
      thread.outbox.push({ op, request, slot, lent });
    }
  }

  function startOneMore(): void {
    // A thread is already starting, or the pool is at its limit.
    if (workers.length > threads.length || workers.length === options.threads) return;
    if (performance.now() < startAllowedAt) return;
    starting = startThread().then(
      (thread) => threads.push(thread),
      // The first thread loaded the same code, so the cause is a resource shortage or a disk error. Carry on with the
      // existing threads.
      () => (startAllowedAt = performance.now() + START_RETRY_MS),
    );
  }

  function choose(slow: boolean, read: boolean): Thread {
    const places = slow && threads.length > 1 ? threads.slice(1) : threads;
    const slowWeight = slow || read ? QUICK_PER_THREAD_MAX * SLOW_WEIGHT : SLOW_WEIGHT;
    let best: Thread | null = null;
    let bestLoad = Number.POSITIVE_INFINITY;
    for (const thread of places) {
      const load = thread.slow * slowWeight + thread.quick;
      if (load >= bestLoad) continue;
      best = thread;
      bestLoad = load;
    }
    assert(best !== null, "every request can be assigned to a thread");
    return best;
  }

  return {
    run(request, done, moves) {
      if (closing) return; // The caller is shutting down too.
      count += 1;
      const op = count as OpId; // This ID is only for the dispatcher. The `done` callback carries the node's own ID.
      if (!enqueue(dispatch, op, request)) {
        return done({ ok: false, code: "queue_full", detail: "too many storage requests" });
      }
      waiting.set(op, done);
      if (moves !== undefined && !rowOf(request).work.isQuick) moving.set(op, moves);
      tickSoon();
    },
    async close() {
      closing = true;
      // Terminating a thread while it loads its native module would abort the whole process.
      await Promise.race([starting, setTimeout(START_MS_MAX, null, { ref: false })]);
      await Promise.all(workers.map((worker) => worker.terminate()));
    },
  };
}

/**
 * Returns true if a worker failed to start because the operating system refused to create the thread or its
 * descriptors.
 */
export function isThreadRefused(error: unknown): boolean {
  return errnoOf(error) === "ERR_WORKER_INIT_FAILED";
}

function flush(thread: Thread): void {
  if (thread.outbox.length === 0) return;
  const moved: ArrayBuffer[] = [];
  const message: ToThread = thread.outbox.map((each) => ({
    ...each,
    request: each.slot === null ? detachRequest(each.request, moved) : each.request,
  }));
  thread.outbox = [];
  thread.worker.postMessage(message, moved);
}
