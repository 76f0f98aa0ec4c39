/**
 * The storage port over threads. The dispatcher of the kernel says what may start; here is only the question where.
 *
 *   run -> waits (dispatch) -> started on a thread -> answered
 *
 * A thread has several requests at once, so that it never waits for a message, and few enough that a read which comes
 * later does not wait long. A request that may sync, scan or verify for long counts as slow: threads share these out,
 * the first thread takes none (when there are several), and reads keep to threads without any.
 *
 * One thread is there from the beginning. The next one starts when a request meets others in each: a server at rest needs
 * no more, and a thread takes 12 MiB and a tenth of a second of a processor.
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

const QUICK_PER_THREAD_MAX = 16; // half a millisecond of block writes: a message is hidden behind them
const SHARED_BYTES = 4 * 1024 * 1024; // what may be on its way for one image, twice; none of it takes memory at rest
const YOUNG_MIB = 4; // Node's 48 cost 25 MiB a thread resident, and are no faster: blocks are not objects
const SLOW_WEIGHT = 8; // a thread with a slow program gets its blocks last
const START_MS_MAX = 5_000; // a stop waits so long for a thread that is starting
const START_RETRY_MS = 10_000; // after a further thread could not be started
const NO_BYTES = new Uint8Array();

export type StorageThreads = Storage & {
  /** Ends the threads; what they have begun is cut off, as a crash would. */
  close(): Promise<void>;
};

export type StorageThreadsOptions = ThreadStart & {
  /** At most. */
  readonly threads: number;
  /** A thread ended with a bug. Requests it had will never be answered: the process must end. */
  readonly died: (error: Error) => void;
};

type Placed = { readonly thread: Thread; readonly slow: boolean; readonly slot: Slot | null };
type Thread = { readonly worker: Worker; quick: number; slow: number; outbox: ToThread[number][] };

/** Resolves when the first thread is ready; rejects when it cannot start. */
export async function openStorageThreads(options: StorageThreadsOptions): Promise<StorageThreads> {
  assert(options.threads >= 1, "storage has at least one thread");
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
      trackUnmanagedFds: false, // descriptors come from openat, which Node has no part in
    });
    workers.push(worker);
    const thread: Thread = { worker, quick: 0, slow: 0, outbox: [] };
    return new Promise((resolve, reject) => {
      let isReady = false;
      let failed = false;
      const fail = (error: Error) => {
        if (closing || failed) return; // the exit that follows an error does not say why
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
            indexes.keep(each);
            garbage.shared(each.index.image, bytesOf(each.index)); // as much has come before it, and an older one may go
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
    assert(place !== undefined && done !== undefined, "a thread answers what it was asked");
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

  /** Once a tick, so that a message carries all that the tick brought. */
  function tickSoon(): void {
    if (ticking) return;
    ticking = true;
    setImmediate(() => {
      ticking = false;
      startWhatMay();
      for (const thread of threads) flush(thread);
      if (placed.size === 0) garbage.atRest();
      else garbage.paused();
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
      // Blocks that share their buffer with other frames are copied into a slot. The others are moved.
      const slot = isQuick && "bytes" in whole && ownOf(whole) === null ? room.put(whole.bytes) : null;
      placed.set(op, { thread, slow, slot });
      const request = slot === null ? whole : { ...whole, bytes: NO_BYTES };
      const lent = indexes.forRequest(request);
      thread.outbox.push({ op, request, slot, lent });
    }
  }

  function startOneMore(): void {
    if (workers.length > threads.length || workers.length === options.threads) return; // one is on its way, or all are there
    if (performance.now() < startAllowedAt) return;
    starting = startThread().then(
      (thread) => threads.push(thread),
      // The first thread has loaded the same code, so the cause is a shortage or a disk error. The running threads do the work.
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
    assert(best !== null, "there is a thread for every request");
    return best;
  }

  return {
    run(request, done, moves) {
      if (closing) return; // the caller is ending too
      count += 1;
      const op = count as OpId; // ours, for the dispatcher; the node's own id comes back with the answer
      if (!enqueue(dispatch, op, request)) {
        return done({ ok: false, code: "queue_full", detail: "too many storage requests" });
      }
      waiting.set(op, done);
      if (moves !== undefined && !rowOf(request).work.isQuick) moving.set(op, moves);
      tickSoon();
    },
    async close() {
      closing = true;
      // A thread that is ended while it loads its native module aborts the whole process.
      await Promise.race([starting, setTimeout(START_MS_MAX, null, { ref: false })]);
      await Promise.all(workers.map((worker) => worker.terminate()));
    },
  };
}

/** Whether the operating system refused a thread or its descriptors. */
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
