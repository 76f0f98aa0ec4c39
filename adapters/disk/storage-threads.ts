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
import { assert } from "../../kernel/core/base/assert.ts";
import type { OpId } from "../../kernel/core/model/ids.ts";
import {
  createDispatch,
  enqueueRequest,
  finishRequest,
  startNextRequest,
} from "../../kernel/storage/lock-scheduler.ts";
import { adoptResult } from "../../kernel/storage/buffer-ownership.ts";
import type { DiskRequestKind } from "../../kernel/storage/disk-requests.ts";
import { requestSpecOf } from "../../kernel/storage/request-table.ts";
import { VERIFIED_TABLE_BYTES } from "../../kernel/storage/io/verified-file-table.ts";
import type { DiskResult } from "../../kernel/storage/disk-results.ts";
import { launcherSource } from "../process/executable/runtime.ts";
import { compiledUrl } from "../process/worker-url.ts";
import { limitYoungGeneration } from "../process/v8-flags.ts";
import { createBufferReleaser } from "../process/buffer-release.ts";
import { errnoOf } from "../process/io/os-error.ts";
import { indexSizeBytes, resultIndexBytes, createSharedIndexCache } from "./shared-index-cache.ts";
import type { Storage } from "../runtime/ports.ts";
import { createSharedBufferPool, type PoolAllocation } from "./buffer-pool.ts";
import { prepare } from "../process/start.ts";
import {
  detachRequest,
  type StorageResultBatch,
  transferableBufferOf,
  type StorageThreadData,
  type StorageThreadOptions,
  type StorageRequestBatch,
} from "./storage-message.ts";
import { SYNC_WATCH_TABLE_BYTES } from "./port/sync-watch-table.ts";

const QUICK_PER_THREAD_MAX = 16; // About 0.5 ms of block writes, which is enough to hide the latency of a message.
/**
 * Size of the shared buffer pool: twice the bytes that one download can have in flight. The pool uses no physical
 * memory on an idle server.
 */
const BUFFER_POOL_BYTES = 4 * 1024 * 1024;
/**
 * Size of V8's young generation. Node's default of 48 MiB keeps 25 MiB more resident per thread and is no faster,
 * because blocks are off-heap.
 */
const YOUNG_GENERATION_MIB = 4;
const SLOW_WEIGHT = 8; // A thread that runs a slow routine is the last choice for block writes.
const START_MS_MAX = 5_000; // Maximum time that shutdown waits for a thread that is still starting.
const START_RETRY_MS = 10_000; // Backoff after an additional thread fails to start.
const NO_BYTES = new Uint8Array();

export type StorageThreadPool = Storage & {
  /** Terminates the threads. Requests in progress are aborted, as in a crash. */
  close(): Promise<void>;
};

export type StorageThreadPoolOptions = StorageThreadOptions & {
  /** Maximum number of threads. */
  readonly threads: number;
  /** Maximum number of flushes on libuv's thread pool. By default, the storage threads flush by themselves. */
  readonly concurrentFlushes?: number;
  /** Called when a thread crashes. Its requests will never complete, so the process must exit. */
  readonly died: (error: Error) => void;
};

type Callbacks = {
  readonly done: (result: DiskResult) => void;
  readonly onProgress: (() => void) | undefined;
};

type Assignment = {
  readonly kind: DiskRequestKind;
  readonly thread: PoolThread;
  readonly slow: boolean;
  readonly slot: PoolAllocation | null;
};
type PoolThread = {
  readonly worker: Worker;
  quick: number;
  slow: number;
  outbox: StorageRequestBatch[number][];
};

/** Starts the pool. Resolves when the first thread is ready, and rejects if that thread cannot start. */
export async function openStorageThreadPool(options: StorageThreadPoolOptions): Promise<StorageThreadPool> {
  assert(options.threads >= 1, "the storage pool has at least one thread");
  const { died, program, context } = options;
  const launcher = launcherSource();
  const script = launcher ?? compiledUrl("./storage-thread.ts", import.meta.url);
  if (launcher === null) prepare(fileURLToPath(compiledUrl("../../code/storage-thread.ts", import.meta.url)));
  const dispatch = createDispatch();
  const callbacks = new Map<OpId, Callbacks>();
  const assignments = new Map<OpId, Assignment>();
  const slots = new SharedArrayBuffer(BUFFER_POOL_BYTES);
  const bufferPool = createSharedBufferPool(slots);
  const indexes = createSharedIndexCache();
  const releaser = createBufferReleaser();
  const watched = new SharedArrayBuffer(SYNC_WATCH_TABLE_BYTES);
  const verified = new SharedArrayBuffer(VERIFIED_TABLE_BYTES);
  const freeFlushSlots = new Int32Array(new SharedArrayBuffer(4)).fill(options.concurrentFlushes ?? 0);
  let startAllowedAt = 0;
  let closing = false;
  let dispatchScheduled = false;
  let count = 0;

  const workers: Worker[] = [];
  const threads: PoolThread[] = [await startThread()];
  let starting: Promise<unknown> = Promise.resolve();

  async function startThread(): Promise<PoolThread> {
    const at = workers.length;
    const worker = new Worker(script, {
      name: `storage-${at}`,
      eval: launcher !== null,
      workerData: {
        ...(program === undefined ? {} : { program }),
        context,
        closesRoots: options.closesRoots === true,
        slots,
        watched,
        verified,
        freeFlushSlots,
      } satisfies StorageThreadData,
      resourceLimits: { maxYoungGenerationSizeMb: YOUNG_GENERATION_MIB },
      trackUnmanagedFds: false, // Descriptors come from our own `openat`, which Node cannot track.
    });
    workers.push(worker);
    const thread: PoolThread = { worker, quick: 0, slow: 0, outbox: [] };
    return new Promise((resolve, reject) => {
      let isReady = false;
      let failed = false;
      const fail = (error: Error) => {
        // Report only a thread's first failure event. An `error` event is followed by an `exit` event, which does not
        // give the cause.
        if (closing || failed) return;
        failed = true;
        if (isReady) return died(error);
        workers.splice(workers.indexOf(worker), 1);
        reject(error);
      };
      worker.once("message", limitYoungGeneration);
      worker.on("message", (results: StorageResultBatch) => {
        isReady = true;
        resolve(thread);
        for (const { op, result, parsed } of results) {
          if (result === null) {
            callbacks.get(op)?.onProgress?.();
            continue;
          }
          for (const each of parsed) {
            indexes.add(each);
            // Count the index's size towards triggering a garbage collection. Parsing it left text of a similar size
            // behind, and it may have made an older index unreachable.
            releaser.trackShared(each.index.image, indexSizeBytes(each.index));
          }
          releaser.trackSmall(resultIndexBytes(result));
          completeRequest(op, result);
        }
      });
      worker.on("messageerror", fail);
      worker.on("error", fail);
      worker.on("exit", (code) => fail(new Error(`storage thread ${at} exited with status ${code}`)));
    });
  }

  function completeRequest(op: OpId, result: DiskResult): void {
    const assignment = assignments.get(op);
    const done = callbacks.get(op)?.done;
    assert(
      assignment !== undefined && done !== undefined,
      "a thread only returns results for requests assigned to it",
    );
    if (assignment.slow) assignment.thread.slow -= 1;
    else assignment.thread.quick -= 1;
    if (assignment.slot !== null) bufferPool.free(assignment.slot);
    assignments.delete(op);
    callbacks.delete(op);
    finishRequest(dispatch, op);
    scheduleDispatch();
    done(adoptResult(assignment.kind, result));
  }

  /** Dispatches once per event-loop iteration, so that each thread gets all its new requests in one message. */
  function scheduleDispatch(): void {
    if (dispatchScheduled) return;
    dispatchScheduled = true;
    setImmediate(() => {
      dispatchScheduled = false;
      startReadyRequests();
      for (const thread of threads) flush(thread);
      if (assignments.size === 0) releaser.onIdle();
      else releaser.onYield();
    });
  }

  function startReadyRequests(): void {
    for (;;) {
      if (closing || threads.every((thread) => thread.quick >= QUICK_PER_THREAD_MAX)) return;
      const started = startNextRequest(dispatch);
      if (started === null) return;
      const { op, request: original } = started;
      const { isQuick, isUrgent } = requestSpecOf(original).work;
      const slow = !isQuick;
      const thread = chooseThread(slow, isUrgent);
      if (thread.slow + thread.quick > 0) growPool();
      if (slow) thread.slow += 1;
      else thread.quick += 1;
      // If a block shares its buffer with other WebSocket frames, copy it into the shared pool. Otherwise its buffer is
      // transferred to the thread.
      const slot =
        isQuick && "bytes" in original && transferableBufferOf(original) === null
          ? bufferPool.put(original.bytes)
          : null;
      assignments.set(op, { kind: original.kind, thread, slow, slot });
      const request = slot === null ? original : { ...original, bytes: NO_BYTES };
      const lent = indexes.forRequest(request);
      thread.outbox.push({ op, request, slot, lent });
    }
  }

  function growPool(): void {
    // Do not start another thread if one is already starting or the pool has reached its maximum size.
    if (workers.length > threads.length || workers.length === options.threads) return;
    if (performance.now() < startAllowedAt) return;
    starting = startThread().then(
      (thread) => threads.push(thread),
      // An additional thread failed to start. The first thread loaded the same code, so the cause must be a resource
      // shortage or a disk error. Continue with the existing threads and retry later.
      () => (startAllowedAt = performance.now() + START_RETRY_MS),
    );
  }

  function chooseThread(slow: boolean, read: boolean): PoolThread {
    // A small upload stays on one thread, whose code is already compiled and in the CPU's caches.
    const second = threads[1];
    if (!read && second !== undefined && second.slow + second.quick === 0) return second;
    const candidates = slow && threads.length > 1 ? threads.slice(1) : threads;
    const slowWeight = slow || read ? QUICK_PER_THREAD_MAX * SLOW_WEIGHT : SLOW_WEIGHT;
    let best: PoolThread | null = null;
    let bestLoad = Number.POSITIVE_INFINITY;
    for (const thread of candidates) {
      const load = thread.slow * slowWeight + thread.quick;
      if (load >= bestLoad) continue;
      best = thread;
      bestLoad = load;
    }
    assert(best !== null, "every request can be assigned to a thread");
    return best;
  }

  return {
    run(request, done, onProgress) {
      if (closing) return; // The caller is shutting down too.
      count += 1;
      const op = count as OpId; // This ID is only for the dispatcher. The `done` callback carries the node's own ID.
      if (!enqueueRequest(dispatch, op, request)) {
        // Reject in a later iteration of the event loop, so that a caller that retries at once cannot starve the threads.
        setImmediate(() => done({ ok: false, code: "queue_full", detail: "too many storage requests" }));
        return;
      }
      callbacks.set(op, { done, onProgress: requestSpecOf(request).work.isQuick ? undefined : onProgress });
      scheduleDispatch();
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

function flush(thread: PoolThread): void {
  if (thread.outbox.length === 0) return;
  const transferList = new Set<ArrayBuffer>();
  const message: StorageRequestBatch = thread.outbox.map((each) => ({
    ...each,
    request: each.slot === null ? detachRequest(each.request, transferList) : each.request,
  }));
  thread.outbox = [];
  thread.worker.postMessage(message, [...transferList]);
}
