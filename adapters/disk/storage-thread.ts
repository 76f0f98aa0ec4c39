/**
 * Entry point of a storage thread, which runs storage routines with synchronous system calls.
 *
 * Routines are scheduled cooperatively: in each round, every routine runs until it yields at a checkpoint or a barrier.
 * It rejoins the rounds when the barrier's flushes have ended. New requests wait for the end of the round.
 * Results are sent in one message per round, or earlier if the round takes long.
 */
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import { type MessagePort, parentPort, workerData } from "node:worker_threads";
import { assert } from "../../kernel/core/base/assert.ts";
import type { OpId } from "../../kernel/core/model/ids.ts";
import { markBufferShared } from "../../kernel/core/base/shared-buffers.ts";
import { detachResult, markSharedArguments } from "../../kernel/storage/buffer-ownership.ts";
import type {
  FileSystem,
  FlattenedRoutine,
  FsFailure,
  Handle,
} from "../../kernel/storage/io/syscall-types.ts";
import {
  borrowIndex,
  returnBorrowedIndex,
  type CachedIndex,
  setIndexSharer,
} from "../../kernel/storage/database/parsed-index-cache.ts";
import { routineFor, type StorageContext } from "../../kernel/storage/request-table.ts";
import type { DiskRequest } from "../../kernel/storage/disk-requests.ts";
import { advanceRoutine, flattenRoutine } from "../../kernel/storage/io/interpreter.ts";
import type { DiskResult } from "../../kernel/storage/disk-results.ts";
import { createBufferReleaser, type TrackedBuffer } from "../process/buffer-release.ts";
import { createFlushRunner } from "./flush-runner.ts";
import { selectFileSystem } from "./select-file-system.ts";
import { indexSizeBytes, resultIndexBytes, shareIndex } from "./shared-index-cache.ts";
import { freeBuffer } from "../process/frame-transfer.ts";
import { viewOfAllocation } from "./buffer-pool.ts";
import {
  type StorageResultBatch,
  transferableBufferOf,
  type StorageRoutineModule,
  type StorageThreadData,
  type StorageRequestBatch,
} from "./storage-message.ts";

const BATCH_MS = 2; // Maximum time that a result waits for the end of the round.
/**
 * Time slice of a routine. It runs past checkpoints for this long, because one event-loop iteration costs as much as
 * processing a small directory.
 */
const TIME_SLICE_MS = 1;
const PROGRESS_INTERVAL_MS = 1_000; // Interval between progress notifications for long requests.
/** Smaller buffers are cloned, which costs no more than a transfer and cannot detach a constant. */
const TRANSFER_BYTES_MIN = 4_096;

const kernelRoutines: StorageRoutineModule = {
  programOf: (request, context) => routineFor(request, context as StorageContext),
};

type RunningRequest = {
  readonly op: OpId;
  readonly routine: FlattenedRoutine<DiskResult>;
  /** A buffer that only this request uses, or null if it has none. It is freed when the request completes. */
  readonly exclusiveBuffer: ArrayBuffer | null;
  readonly sharedIndexes: readonly CachedIndex[];
  /** Large indexes that this routine has parsed. */
  readonly parsed: CachedIndex[];
  /** Large buffers that this routine has allocated for reads. */
  readonly readBuffers: TrackedBuffer[];
  /** The failure of the last barrier, until the routine has received it. */
  flushFailure: FsFailure | null;
  progressSentAt: number;
};

async function main(port: MessagePort, start: StorageThreadData): Promise<void> {
  const module = start.program === undefined ? kernelRoutines : loadModule(start.program);
  const releaser = createBufferReleaser();
  const onRead = (buffer: ArrayBuffer): unknown => current?.readBuffers.push(...releaser.track(buffer));
  const fs = await selectFileSystem(start.watched, onRead, undefined, start.verified);
  markBufferShared(start.slots); // A slot is reused as soon as its request completes.
  const flushes = createFlushRunner(fs, start.freeFlushSlots);
  /** The requests of the next round, and the number of those that wait at a barrier. */
  let runnable: RunningRequest[] = [];
  let flushing = 0;
  let isRoundScheduled = false;
  /** The request whose routine is currently executing. */
  let current: RunningRequest | null = null;

  /** Yields first, so that new messages can arrive. */
  function scheduleRound(): void {
    if (!isRoundScheduled) setImmediate(runRound);
    isRoundScheduled = true;
  }

  function waitAtBarrier(request: RunningRequest, handles: readonly Handle[]): void {
    flushing += 1;
    flushes.add(handles, (failure) => {
      flushing -= 1;
      request.flushFailure = failure;
      runnable.push(request);
      scheduleRound();
    });
  }

  function runRound(): void {
    const round = runnable;
    runnable = [];
    isRoundScheduled = false;
    const finished: RunningRequest[] = [];
    let results: StorageResultBatch[number][] = [];
    let sentAt = performance.now();
    for (const each of round) {
      current = each;
      const step = runTimeSlice(fs, each);
      if (step.kind === "paused" || step.kind === "flushing") {
        if (step.kind === "paused") runnable.push(each);
        else waitAtBarrier(each, step.handles);
        if (sentAt - each.progressSentAt > PROGRESS_INTERVAL_MS) {
          each.progressSentAt = sentAt;
          results.push({ op: each.op, result: null, parsed: [] });
        }
      } else {
        const result: DiskResult =
          step.kind === "ended"
            ? step.value
            : { ok: false, code: step.failure.code, detail: step.failure.message };
        results.push({ op: each.op, result, parsed: each.parsed });
        releaser.trackSmall(resultIndexBytes(result));
        finished.push(each);
        for (const index of [...each.sharedIndexes, ...each.parsed]) returnBorrowedIndex(index);
      }
      if (results.length > 0 && performance.now() - sentAt > BATCH_MS) {
        send(port, results);
        results = [];
        sentAt = performance.now();
      }
    }
    if (start.closesRoots === true && runnable.length + flushing === 0) fs.closeRoots();
    if (results.length > 0) send(port, results);
    flushes.start();
    current = null;
    // Free the buffers only after sending, because results may point into them.
    for (const { readBuffers, exclusiveBuffer } of finished) {
      releaser.free(readBuffers);
      if (exclusiveBuffer !== null) freeBuffer(exclusiveBuffer);
    }
    if (runnable.length + flushing > 0) {
      releaser.onYield();
      if (runnable.length > 0) scheduleRound();
    } else {
      fs.onIdle();
      releaser.onIdle();
    }
  }

  /** Move each large, newly parsed index into shared memory, and let the routine continue with the shared copy. */
  setIndexSharer((parsed) => {
    releaser.trackShared(parsed.index.image, indexSizeBytes(parsed.index));
    const shared = { ...parsed, index: shareIndex(parsed.index) };
    borrowIndex(shared);
    current?.parsed.push(shared);
    return shared;
  });

  port.on("message", (requests: StorageRequestBatch) => {
    markSharedArguments(requests.map(({ request }) => request));
    for (const sharedIndex of requests.flatMap((each) => each.lent)) {
      borrowIndex(sharedIndex);
      releaser.trackShared(sharedIndex.index.image, indexSizeBytes(sharedIndex.index));
    }
    const progressSentAt = performance.now();
    runnable = [
      ...requests.map((each) => ({
        op: each.op,
        exclusiveBuffer: transferableBufferOf(each.request),
        sharedIndexes: each.lent,
        parsed: [],
        readBuffers: [],
        flushFailure: null,
        progressSentAt,
        routine: flattenRoutine(module.programOf(requestOf(each, start.slots), start.context)),
      })),
      ...runnable,
    ];
    if (!isRoundScheduled) runRound();
  });
  port.postMessage([] satisfies StorageResultBatch);
}

function loadModule(url: string): StorageRoutineModule {
  return createRequire(url)(fileURLToPath(url)) as StorageRoutineModule;
}

function requestOf({ request, slot }: StorageRequestBatch[number], slots: SharedArrayBuffer): DiskRequest {
  if (slot === null || !("bytes" in request)) return request;
  return { ...request, bytes: viewOfAllocation(slots, slot) };
}

function runTimeSlice(
  fs: FileSystem,
  request: RunningRequest,
): ReturnType<typeof advanceRoutine<DiskResult>> {
  const until = performance.now() + TIME_SLICE_MS;
  let step = advanceRoutine(fs, request.routine, request.flushFailure);
  request.flushFailure = null;
  while (step.kind === "paused" && performance.now() < until) step = advanceRoutine(fs, request.routine);
  return step;
}

function send(port: MessagePort, results: StorageResultBatch): void {
  const transferList = new Set<ArrayBuffer>();
  const message = results.map((each) => ({
    ...each,
    result: each.result === null ? null : detachResult(each.result, transferList, TRANSFER_BYTES_MIN),
  }));
  port.postMessage(message, [...transferList]);
}

assert(parentPort !== null, "a storage thread runs as a worker");
void main(parentPort, workerData as StorageThreadData);
