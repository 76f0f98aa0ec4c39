/**
 * Implements the storage port on a simulated disk.
 *
 * Storage routines run on a few virtual threads, one file-system call at a time. They interleave with each other and
 * with all other simulated activity, and complete asynchronously. A crash can stop a routine between any two calls.
 * The flushes of a barrier occupy no thread. Each takes effect, or fails, at the end of its own random latency.
 *
 * Requests and results cross `thread-boundary.ts`, so that a routine shares no memory with the state machine.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import { randomBelow } from "../../../kernel/core/base/prng.ts";
import type { OpId } from "../../../kernel/core/model/ids.ts";
import {
  type Barrier,
  type FsCall,
  type FsCode,
  FsFailure,
  type FsValue,
  type Handle,
  type FlattenedRoutine,
  type StorageRoutine,
} from "../../../kernel/storage/io/syscall-types.ts";
import {
  assertInvariants,
  createDispatch,
  enqueueRequest,
  finishRequest,
  startNextRequest,
} from "../../../kernel/storage/lock-scheduler.ts";
import {
  CONCURRENT_FLUSHES_MAX,
  finishFlush,
  type FlushQueue,
  queueBarrier,
  takeFlush,
} from "../../../kernel/storage/io/flush-queue.ts";
import { flattenRoutine } from "../../../kernel/storage/io/interpreter.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import { markShared } from "../../../kernel/core/base/shared-buffers.ts";
import type { DiskResult } from "../../../kernel/storage/disk-results.ts";
import type { SimDisk } from "./disk.ts";
import { SAME_THREAD, THREAD_BOUNDARY } from "./thread-boundary.ts";
import type { RandomStreams, StreamSource } from "../hosts/random-streams.ts";
import { MachineFailure } from "../hosts/machine-failure.ts";
import type { Timeline } from "../hosts/timeline.ts";
import type { InputBatcher } from "../hosts/input-batching.ts";

/**
 * Returns the storage routine for a request. An uncaught file-system failure completes the request with its error code.
 */
export type RoutineFactory = (request: DiskRequest) => StorageRoutine<DiskResult>;

export type StorageOptions = {
  readonly host: string;
  readonly timeline: Timeline;
  readonly turns: InputBatcher;
  readonly draws: RandomStreams;
  readonly disk: SimDisk;
  readonly programOf: RoutineFactory;
  /**
   * True for a user-defined protocol. Its requests run one at a time, and an invalid call throws inside the routine.
   */
  readonly isUserProtocol?: boolean;
  /** Called after each file-system call, before the routine resumes. */
  readonly performed: (call: FsCall, request: DiskRequest["kind"], op: OpId, error: FsCode | null) => void;
  /** Returns the injected extra latency of a call, in microseconds. */
  readonly stallOf: (call: FsCall) => number;
  /** Called when a request is queued or completes. */
  readonly changed: () => void;
};

export type SimStorage = {
  run(request: DiskRequest, done: (result: DiskResult) => void, onProgress?: () => void): void;
  /** Abandons all requests in flight. Their callbacks are never called. */
  kill(): void;
  /** Pauses or resumes the storage threads, which stop between two calls. */
  setPaused(paused: boolean): void;
  /** Sets the factor by which the latency of every call is multiplied. */
  setSlowness(factor: number): void;
  /** Returns the kinds of all running and queued requests. */
  kinds(): ReadonlySet<DiskRequest["kind"]>;
};

type StorageJob = {
  readonly op: OpId;
  readonly kind: DiskRequest["kind"];
  readonly request: DiskRequest;
  /** Null until the request has been sent to a thread. */
  routine: FlattenedRoutine<DiskResult> | null;
  readonly done: (result: DiskResult) => void;
  readonly onProgress: () => void;
  /** Time at which the request was submitted or last reported progress. */
  toldAt: number;
  /** Trace ID of the event that issued the request. */
  readonly cause: number;
  answer: CallAnswer | null;
};
type CallAnswer = { readonly failure: unknown } | { readonly value: FsValue };

/** The latency of one kind of call: `least` microseconds, plus a random amount below `spread` from `source`. */
type CallLatency = { readonly least: number; readonly spread: number; readonly source: StreamSource };

const PROGRESS_INTERVAL_MICROS = 1_000_000; // Interval at which a long request reports progress.
/**
 * A dummy disk request that makes queued requests run one at a time, because all `save_time` requests take the same
 * lock.
 */
const SERIALISED_REQUEST = { kind: "save_time" } as DiskRequest;
const DISPATCHES_PER_CHECK = 8;
const THREADS = 4; // the default size of libuv's thread pool
const RESULT_DELAY_MICROS_MAX = 60; // Maximum delay of a result from a storage thread to the main thread.

export function createSimStorage(options: StorageOptions): SimStorage {
  const { host, timeline, turns, draws, disk } = options;
  const boundary = options.isUserProtocol === true ? SAME_THREAD : THREAD_BOUNDARY;
  const dispatch = createDispatch();
  const jobs = new Map<OpId, StorageJob>();
  const ready: StorageJob[] = [];
  const flushes: FlushQueue = new Map();
  /** For each waiting flush, a job that requested it. */
  const flushOwners = new Map<Handle, StorageJob>();
  let runningFlushes = 0;
  let kinds: ReadonlySet<DiskRequest["kind"]> | null = null;
  let idle = THREADS;
  let ops = 0;
  let dispatches = 0;
  let dead = false;
  let paused = false;
  let slowness = 1;
  /** No result overtakes a commit's or a removal's, because the real port holds a request's locks until it delivers the result. */
  let switchResultAt = 0;
  const waiting: (() => void)[] = [];

  const wakeDelays = draws.source("thread", host);
  const resultDelays = draws.source("answer", host);
  const latencies = new Map<FsCall["call"], CallLatency>();
  function latencyOf(call: FsCall["call"]): CallLatency {
    const cached = latencies.get(call);
    if (cached !== undefined) return cached;
    const [least, spread] = CALL_LATENCY_MICROS[call] ?? [2, 8];
    const latency = { least, spread, source: draws.source("call", host, call) };
    latencies.set(call, latency);
    return latency;
  }

  function start(): void {
    if (dead) return;
    for (let found = startNextRequest(dispatch); found !== null; found = startNextRequest(dispatch)) {
      const job = jobs.get(found.op);
      if (job !== undefined) ready.push(job);
    }
    if (++dispatches % DISPATCHES_PER_CHECK === 0)
      crossing("scheduling disk requests", () => assertInvariants(dispatch));
    wakeThreads();
  }

  function wakeThreads(): void {
    while (idle > 0 && ready.length > 0) {
      idle -= 1;
      timeline.after(wakeMicros(), () => runThread());
    }
  }

  function wakeMicros(): number {
    return 1 + randomBelow(wakeDelays.next(), 40);
  }

  /**
   * Runs one simulated storage thread. It first resumes `current`, if given, and then runs queued disk requests until
   * none is ready.
   */
  function runThread(current: StorageJob | null = null): void {
    for (let job = current; ; job = null) {
      if (dead) return;
      if (paused) return void waiting.push(() => runThread(job));
      if (job === null) receiveReadyRequests();
      job ??= ready.shift() ?? null;
      if (job === null) {
        idle += 1;
        return;
      }
      if (!advance(job)) return;
    }
  }

  /** Sends the requests that have started since the last message, in one message as the real port does. */
  function receiveReadyRequests(): void {
    const unsent = ready.filter(({ routine }) => routine === null);
    if (unsent.length === 0) return;
    const requests = crossing("sending disk requests", () =>
      boundary.send(unsent.map(({ request }) => request)),
    );
    for (const [at, job] of unsent.entries())
      job.routine = flattenRoutine(options.programOf(inDiskTime(requests[at] as DiskRequest)));
  }

  /** Reports a value that cannot cross the boundary, such as a detached buffer, as a crash of this host. */
  function crossing<Value>(where: string, cross: () => Value): Value {
    try {
      return cross();
    } catch (failure) {
      throw new MachineFailure(host, where, failure);
    }
  }

  /**
   * Performs a job's calls until another simulated event is due. Returns true if the thread is free for another job.
   */
  function advance(job: StorageJob): boolean {
    for (;;) {
      timeline.setCause(job.cause);
      const call = resume(job);
      if (call === null) return true;
      if (call.call === "checkpoint") {
        job.answer = { value: undefined };
        ready.push(job);
        return true;
      }
      if (call.call === "barrier") {
        waitAtBarrier(job, call);
        return true;
      }
      job.answer = perform(job, call);
      reportProgress(job);
      const due = timeline.now() + sampleLatency(call) + options.stallOf(call);
      if (!turns.proceed(due)) {
        timeline.at(due, () => runThread(job));
        return false;
      }
      if (dead) return false;
      if (paused) {
        waiting.push(() => runThread(job));
        return false;
      }
    }
  }

  function waitAtBarrier(job: StorageJob, { handles }: Barrier): void {
    for (const handle of handles) flushOwners.set(handle, job);
    queueBarrier(flushes, handles, (failure) => {
      job.answer = failure === null ? { value: undefined } : { failure };
      ready.push(job);
      wakeThreads();
    });
    startFlushes();
  }

  function startFlushes(): void {
    while (runningFlushes < CONCURRENT_FLUSHES_MAX) {
      const flush = takeFlush(flushes);
      if (flush === null) return;
      const call = { call: "sync", handle: flush.handle } as const;
      const job = flushOwners.get(flush.handle);
      assert(job !== undefined, "a waiting flush belongs to a job");
      flushOwners.delete(flush.handle);
      runningFlushes += 1;
      timeline.after(sampleLatency(call) + options.stallOf(call), () => {
        if (dead) return;
        runningFlushes -= 1;
        const answer = perform(job, call);
        finishFlush(flush, "failure" in answer ? (answer.failure as FsFailure) : null);
        startFlushes();
      });
    }
  }

  function reportProgress(job: StorageJob): void {
    if (timeline.now() - job.toldAt < PROGRESS_INTERVAL_MICROS) return;
    job.toldAt = timeline.now();
    turns.at(timeline.now() + 1, () => {
      if (!dead) job.onProgress();
    });
  }

  function perform(job: StorageJob, call: FsCall): CallAnswer {
    let answer: CallAnswer;
    try {
      const value = disk.perform(call);
      if (value instanceof Uint8Array) markShared(value); // The simulated disk returns its own chunks and digests.
      answer = { value };
    } catch (failure) {
      if (!(failure instanceof FsFailure) && options.isUserProtocol !== true) throw failure;
      answer = { failure };
    }
    const error = "failure" in answer && answer.failure instanceof FsFailure ? answer.failure.code : null;
    options.performed(call, job.kind, job.op, error);
    return answer;
  }

  /** Resumes a routine and returns its next call, or null if it has finished. */
  function resume(job: StorageJob): FsCall | Barrier | null {
    const { answer, routine } = job;
    assert(routine !== null, "a job is sent to a thread before it runs");
    job.answer = null;
    let step: IteratorResult<FsCall | Barrier, DiskResult>;
    try {
      step =
        answer === null
          ? routine.next()
          : "failure" in answer
            ? routine.throw(answer.failure)
            : routine.next(answer.value);
    } catch (failure) {
      if (!(failure instanceof FsFailure)) throw new MachineFailure(host, `in ${job.kind}`, failure);
      step = { done: true, value: { ok: false, code: failure.code, detail: failure.message } };
    }
    if (step.done !== true) return step.value;
    const { value } = step;
    finish(
      job,
      crossing(`in ${job.kind}`, () => boundary.receive(job.kind, value)),
    );
    return null;
  }

  function finish(job: StorageJob, result: DiskResult): void {
    finishRequest(dispatch, job.op);
    jobs.delete(job.op);
    kinds = null;
    options.changed();
    const delay = 1 + randomBelow(resultDelays.next(), RESULT_DELAY_MICROS_MAX);
    const due = Math.max(timeline.now() + delay, switchResultAt + 1);
    if (job.kind === "commit" || job.kind === "remove") switchResultAt = due;
    turns.at(due, () => {
      if (!dead) job.done(result);
    });
    start();
  }

  function sampleLatency(call: FsCall): number {
    const { least, spread, source } = latencyOf(call.call);
    const jitter = spread === 0 ? 0 : randomBelow(source.next(), spread);
    return (least + jitter + (bytesOf(call) >> 10)) * slowness;
  }

  return {
    run(request, done, onProgress = () => {}) {
      ops += 1;
      const op = ops as OpId;
      if (!enqueueRequest(dispatch, op, options.isUserProtocol === true ? SERIALISED_REQUEST : request)) {
        timeline.after(1, () => {
          if (!dead) done({ ok: false, code: "queue_full", detail: "too many requests wait" });
        });
        return;
      }
      const taken = crossing(`sending ${request.kind}`, () => boundary.take(request));
      const begun = { toldAt: timeline.now(), cause: timeline.cause(), answer: null };
      jobs.set(op, { op, kind: request.kind, request: taken, routine: null, done, onProgress, ...begun });
      kinds = null;
      options.changed();
      start();
    },
    kill() {
      dead = true;
    },
    setPaused(next) {
      paused = next;
      if (paused) return;
      for (const each of waiting.splice(0)) timeline.after(0, each);
    },
    setSlowness(factor) {
      slowness = factor;
    },
    kinds: () => (kinds ??= new Set(Array.from(jobs.values(), ({ kind }) => kind))),
  };
}

/** The simulated disk's ctime counts changes, and cannot be compared with the wall clock, so every change is recent. */
function inDiskTime(request: DiskRequest): DiskRequest {
  return request.kind === "find_deleted" && request.changedSince !== null
    ? { ...request, changedSince: 0 }
    : request;
}

function bytesOf(call: FsCall): number {
  switch (call.call) {
    case "write":
      return call.bytes.length;
    case "read":
    case "digest_blocks":
    case "sum_blocks":
      return call.length;
    default:
      return 0;
  }
}

/**
 * Latency of each call in microseconds, as [minimum, random spread]. Syncs are slow because they wait for the device.
 */
const CALL_LATENCY_MICROS: { readonly [call in FsCall["call"]]?: readonly [number, number] } = {
  sync: [100, 4_000],
  sync_file_system: [500, 20_000],
  open_file: [2, 10],
  create_file: [10, 30],
  rename: [10, 30],
  link: [10, 30],
  list: [5, 20],
  digest: [10, 0],
  digest_blocks: [10, 0],
};
