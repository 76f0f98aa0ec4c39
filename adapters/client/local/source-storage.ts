/**
 * The client's implementation of the storage port.
 *
 * Directory scans and block reads run on the main thread, which avoids message passing. Hashing, and writing the
 * blocks of a download, also run there, one request at a time, until a backlog justifies starting worker threads.
 */
import type { RootName, FlattenedRoutine } from "../../../kernel/storage/io/syscall-types.ts";
import { routineFor } from "../../../kernel/storage/request-table.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import { flattenRoutine, resumeRoutine } from "../../../kernel/storage/io/interpreter.ts";
import type { DiskResult } from "../../../kernel/storage/disk-results.ts";
import { selectFileSystem } from "../../disk/select-file-system.ts";
import { transferableBufferOf } from "../../disk/storage-message.ts";
import { freeBuffer } from "../../process/frame-transfer.ts";
import type { StorageThreadPool } from "../../disk/storage-threads.ts";
import type { Storage } from "../../runtime/ports.ts";
import { precompose } from "./precompose.ts";
import { deleteCacheFile, createCacheDirectory, touchCacheFile, scanCacheFileOf } from "./scan-cache.ts";
import { isInRemovedWorkingDirectory } from "./working-directory.ts";

/**
 * Each thread costs 150 ms of CPU time and 20 MB, so workers start only if this much data remains to be hashed, or if a
 * source of many small files still has a backlog of requests after the delay.
 */
const WORKER_START_BYTES_MIN = 512 * 1024 * 1024;
/** A download gains sooner, because its main thread also receives the data. */
const DOWNLOAD_WORKER_START_BYTES_MIN = 128 * 1024 * 1024;
const WORKER_START_DELAY_MS = 8_000;
const WORKER_START_BACKLOG_MIN = 6;
const REQUESTS_PER_WORKER = 3; // Requests in flight per worker thread, so that the next one is ready when one finishes.
/** An index of at most this many entries and blocks is built in well under a millisecond. */
const IMMEDIATE_SEAL_ITEMS_MAX = 256;
const CONTEXT = { db: "" as RootName }; // A client has no database directory.
const MAIN_THREAD_CONTEXT = { ...CONTEXT, precompose }; // A function cannot be sent to a worker.

export type SourceStorage = Storage & {
  /** Releases the open source directories, as soon as the running requests have ended. */
  close(): void;
  /**
   * Lets the workers finish their requests, and stops them. Await this before the process exits, which would abort it if a
   * worker were loading its native module.
   */
  stopWorkers(): Promise<void>;
};

type QueuedRequest = { readonly request: DiskRequest; readonly done: (result: DiskResult) => void };
type RunningRoutine = {
  readonly routine: FlattenedRoutine<DiskResult>;
  readonly done: QueuedRequest["done"];
};

/**
 * Creates the storage for reading local source directories.
 *
 * @param threads the number of hashing threads including the main one; 0 and 1 both mean no workers
 * @param usesCache if true, block hashes are cached for the next upload of the same directory
 * @param copiesOutsideLinks if true, the targets of links that leave a source are read in their place. Only the portable
 * file system can do that, and workers do not use it.
 */
export async function createSourceStorage(
  threads: number,
  usesCache = false,
  copiesOutsideLinks = false,
): Promise<SourceStorage> {
  const fs = copiesOutsideLinks
    ? await (await import("../../disk/portable/file-system.ts")).createPortableFileSystem(undefined, true)
    : await selectFileSystem();
  const workerCount = copiesOutsideLinks ? 0 : Math.max(0, threads - 1);
  let running: RunningRoutine[] = [];
  let isScheduled = false;
  let isClosed = false;
  const hashQueue: QueuedRequest[] = [];
  let isHashingOnMainThread = false;
  let workerRequestCount = 0;
  let workers: StorageThreadPool | null = null;
  let workerStart: Promise<void> | null = null;
  let hashingStartedAt = 0;
  let onWorkersIdle = (): void => {};

  function resumeRoutines(): void {
    isScheduled = false;
    const all = running;
    running = [];
    const paused: RunningRoutine[] = [];
    for (const each of all) {
      const step = resumeRoutine(fs, each.routine);
      if (step.kind === "paused") paused.push(each);
      else if (step.kind === "ended") each.done(step.value);
      else each.done({ ok: false, code: step.failure.code, detail: step.failure.message });
    }
    running = [...paused, ...running];
    if (running.length > 0) scheduleResume();
    else if (isClosed) fs.closeRoots();
  }

  /** Schedules the next round of storage work with `setImmediate`, so that network I/O can run in between. */
  function scheduleResume(): void {
    if (!isScheduled) setImmediate(resumeRoutines);
    isScheduled = true;
  }

  function runOnMainThread({ request, done }: QueuedRequest): void {
    running.push({ routine: flattenRoutine(routineFor(request, MAIN_THREAD_CONTEXT)), done });
    // Yielding would first send the end of the preceding read, and so wake the server just before the offer.
    if (running.length === 1 && !isScheduled && isSmallSeal(request)) queueMicrotask(resumeRoutines);
    else scheduleResume();
  }

  /** Dispatches queued hashing requests to any free thread. */
  function dispatchHashRequests(): void {
    while (hashQueue.length > 0) {
      const threadIsFree = workers !== null && workerRequestCount < workerCount * REQUESTS_PER_WORKER;
      if (isHashingOnMainThread && !threadIsFree) return;
      const queued = hashQueue.shift();
      if (queued === undefined) return;
      if (workers !== null && threadIsFree) {
        workerRequestCount += 1;
        workers.run(queued.request, (result) => {
          workerRequestCount -= 1;
          if (workerRequestCount === 0) onWorkersIdle();
          queued.done(result);
          dispatchHashRequests();
        });
      } else {
        isHashingOnMainThread = true;
        runOnMainThread({
          request: queued.request,
          done(result) {
            isHashingOnMainThread = false;
            const consumed = transferableBufferOf(queued.request);
            if (consumed !== null) freeBuffer(consumed);
            queued.done(result);
            dispatchHashRequests();
          },
        });
      }
    }
  }

  async function startWorkers(): Promise<void> {
    const { openStorageThreadPool } = await import("../../disk/storage-threads.ts");
    workers = await openStorageThreadPool({
      // A thread pool with several threads reserves its first thread for short requests, so add one to get
      // `workerCount` threads for hashing.
      threads: workerCount === 1 ? 1 : workerCount + 1,
      context: CONTEXT,
      closesRoots: true,
      died(error) {
        throw error; // The dead worker's requests would never complete.
      },
    });
    dispatchHashRequests();
  }

  /**
   * Attaches the scan cache to a request, and deletes the cache if a source file turns out not to match its cached
   * hashes.
   */
  function withScanCache(queued: QueuedRequest): QueuedRequest {
    const { request, done } = queued;
    if (request.kind === "keep_digests") createCacheDirectory(request.known.cacheFile);
    if (request.kind !== "walk" && request.kind !== "read_source") return queued;
    const cacheFile = scanCacheFileOf(request.root);
    if (cacheFile === null) return queued;
    if (request.kind === "walk") {
      touchCacheFile(cacheFile);
      return { request: { ...request, cacheFile }, done };
    }
    return {
      request,
      done(result) {
        if (!result.ok && result.code === "source_changed") deleteCacheFile(cacheFile);
        done(result);
      },
    };
  }

  return {
    close() {
      isClosed = true;
      scheduleResume();
    },
    async stopWorkers() {
      await workerStart;
      const pool = workers;
      workers = null;
      hashQueue.length = 0;
      if (workerRequestCount > 0) await new Promise<void>((resolve) => (onWorkersIdle = resolve));
      await pool?.close();
    },
    run(request, done) {
      // A removed working directory would be scanned as an empty tree and then deployed, so fail instead.
      if (request.kind === "walk" && isInRemovedWorkingDirectory(request.root)) {
        setImmediate(done, { ok: false, code: "missing", detail: "root: the working directory was removed" });
        return;
      }
      if (request.kind !== "digest_files" && request.kind !== "copy_blocks")
        return runOnMainThread(usesCache ? withScanCache({ request, done }) : { request, done });
      if (hashingStartedAt === 0) hashingStartedAt = performance.now();
      hashQueue.push({ request, done });
      const isSlow =
        hashQueue.length >= WORKER_START_BACKLOG_MIN &&
        performance.now() - hashingStartedAt > WORKER_START_DELAY_MS;
      const bytesMin =
        request.kind === "copy_blocks" ? DOWNLOAD_WORKER_START_BYTES_MIN : WORKER_START_BYTES_MIN;
      if (workerCount > 0 && (isSlow || (request.backlogBytes ?? 0) >= bytesMin))
        workerStart ??= startWorkers().catch(() => {}); // If no worker starts, the main thread hashes everything.
      dispatchHashRequests();
    },
  };
}

function isSmallSeal(request: DiskRequest): boolean {
  return (
    request.kind === "seal_index" &&
    request.tree.entryCount + request.tree.blockCount <= IMMEDIATE_SEAL_ITEMS_MAX
  );
}
