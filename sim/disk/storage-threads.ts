/**
 * Implements the storage port on a simulated disk.
 *
 * Storage routines run on a few virtual threads, one file-system call at a time. They interleave with each other and
 * with all other simulated activity, and complete asynchronously. A crash can stop a routine between any two calls.
 */
import { below } from "../../kernel/prng.ts";
import type { OpId } from "../../kernel/ids.ts";
import {
  type FsCall,
  FsFailure,
  type FsValue,
  type DrivenProgram,
  type StorageProgram,
} from "../../kernel/storage/call.ts";
import { createDispatch, enqueue, finished, next } from "../../kernel/storage/dispatch.ts";
import { driven } from "../../kernel/storage/run.ts";
import type { DiskRequest, DiskResult } from "../../kernel/storage/request.ts";
import type { SimDisk } from "./disk.ts";
import type { Draws, Source } from "../world/draw.ts";
import { MachineFailure } from "../world/failure.ts";
import type { Timeline } from "../world/timeline.ts";
import type { Turns } from "../world/turns.ts";

/**
 * Returns the storage routine for a request. An uncaught file-system failure completes the request with its error code.
 */
export type ProgramOf = (request: DiskRequest) => StorageProgram<DiskResult>;

export type StorageOptions = {
  readonly host: string;
  readonly timeline: Timeline;
  readonly turns: Turns;
  readonly draws: Draws;
  readonly disk: SimDisk;
  readonly programOf: ProgramOf;
  /**
   * True for a user-defined protocol. Its requests run one at a time, and an invalid call throws inside the routine.
   */
  readonly isUserProtocol?: boolean;
  /** Called after each file-system call, before the routine resumes. */
  readonly performed: (call: FsCall, request: DiskRequest["kind"], op: OpId) => void;
  /** Returns the injected extra latency of a call, in microseconds. */
  readonly stallOf: (call: FsCall) => number;
  /** Called when a request is queued or completes. */
  readonly changed: () => void;
};

export type SimStorage = {
  run(request: DiskRequest, done: (result: DiskResult) => void, moves?: () => void): void;
  /** Abandons all requests in flight. Their callbacks are never called. */
  kill(): void;
  /** Pauses or resumes the storage threads, which stop between two calls. */
  setPaused(paused: boolean): void;
  /** Sets the factor by which the latency of every call is multiplied. */
  setSlowness(factor: number): void;
  /** Returns the kinds of all running and queued requests. */
  kinds(): ReadonlySet<DiskRequest["kind"]>;
};

type Job = {
  readonly op: OpId;
  readonly kind: DiskRequest["kind"];
  readonly routine: DrivenProgram<DiskResult>;
  readonly done: (result: DiskResult) => void;
  readonly onProgress: () => void;
  /** Time at which the request was submitted or last reported progress. */
  toldAt: number;
  /** Trace ID of the event that issued the request. */
  readonly cause: number;
  answer: { readonly failure: unknown } | { readonly value: FsValue } | null;
};

/** The latency of one kind of call: `least` microseconds, plus a random amount below `spread` from `source`. */
type Cost = { readonly least: number; readonly spread: number; readonly source: Source };

const MOVES = 1_000_000; // Interval at which a long request reports progress.
/** A placeholder that serialises requests in the queue, because all requests of this kind take the same lock. */
const IN_TURN = { kind: "save_time" } as DiskRequest;
const THREADS = 4; // the default size of libuv's thread pool
const ANSWER_MICROS_MAX = 60; // Maximum delay of a result from a storage thread to the main thread.

export function createSimStorage(options: StorageOptions): SimStorage {
  const { host, timeline, turns, draws, disk } = options;
  const dispatch = createDispatch();
  const jobs = new Map<OpId, Job>();
  const ready: Job[] = [];
  let kinds: ReadonlySet<DiskRequest["kind"]> | null = null;
  let idle = THREADS;
  let ops = 0;
  let dead = false;
  let paused = false;
  let slowness = 1;
  const waiting: (() => void)[] = [];

  const wakes = draws.source("thread", host);
  const answers = draws.source("answer", host);
  const costs = new Map<FsCall["call"], Cost>();
  function costsOf(call: FsCall["call"]): Cost {
    const known = costs.get(call);
    if (known !== undefined) return known;
    const [least, spread] = COSTS[call] ?? [2, 8];
    const made = { least, spread, source: draws.source("call", host, call) };
    costs.set(call, made);
    return made;
  }

  function start(): void {
    if (dead) return;
    for (let found = next(dispatch); found !== null; found = next(dispatch)) {
      const job = jobs.get(found.op);
      if (job !== undefined) ready.push(job);
    }
    while (idle > 0 && ready.length > 0) {
      idle -= 1;
      timeline.after(wakeMicros(), () => thread());
    }
  }

  function wakeMicros(): number {
    return 1 + below(wakes.next(), 40);
  }

  /** Runs one virtual thread: resumes the job `begun`, if any, then takes jobs until none is ready. */
  function thread(begun: Job | null = null): void {
    for (let job = begun; ; job = null) {
      if (dead) return;
      if (paused) return void waiting.push(() => thread(job));
      job ??= ready.shift() ?? null;
      if (job === null) {
        idle += 1;
        return;
      }
      if (!advance(job)) return;
    }
  }

  /**
   * Performs a job's calls until another simulated event is due. Returns true if the thread is free for another job.
   */
  function advance(job: Job): boolean {
    for (;;) {
      timeline.setCause(job.cause);
      const call = resume(job);
      if (call === null) return true;
      if (call.call === "checkpoint") {
        job.answer = { value: undefined };
        ready.push(job);
        return true;
      }
      perform(job, call);
      tellMoves(job);
      const due = timeline.now() + costOf(call) + options.stallOf(call);
      if (!turns.proceed(due)) {
        timeline.at(due, () => thread(job));
        return false;
      }
      if (dead) return false;
      if (paused) {
        waiting.push(() => thread(job));
        return false;
      }
    }
  }

  function tellMoves(job: Job): void {
    if (timeline.now() - job.toldAt < MOVES) return;
    job.toldAt = timeline.now();
    turns.at(timeline.now() + 1, () => {
      if (!dead) job.onProgress();
    });
  }

  function perform(job: Job, call: FsCall): void {
    try {
      job.answer = { value: disk.perform(call) };
    } catch (failure) {
      if (!(failure instanceof FsFailure) && options.isUserProtocol !== true) throw failure;
      job.answer = { failure };
    }
    options.performed(call, job.kind, job.op);
  }

  /** Resumes a routine and returns its next call, or null if it has finished. */
  function resume(job: Job): FsCall | null {
    const { answer, routine: program } = job;
    job.answer = null;
    let step: IteratorResult<FsCall, DiskResult>;
    try {
      step =
        answer === null
          ? program.next()
          : "failure" in answer
            ? program.throw(answer.failure)
            : program.next(answer.value);
    } catch (failure) {
      if (!(failure instanceof FsFailure)) throw new MachineFailure(host, `in ${job.kind}`, failure);
      step = { done: true, value: { ok: false, code: failure.code, detail: failure.message } };
    }
    if (step.done !== true) return step.value;
    finish(job, step.value);
    return null;
  }

  function finish(job: Job, result: DiskResult): void {
    finished(dispatch, job.op);
    jobs.delete(job.op);
    kinds = null;
    options.changed();
    turns.at(timeline.now() + 1 + below(answers.next(), ANSWER_MICROS_MAX), () => {
      if (!dead) job.done(result);
    });
    start();
  }

  function costOf(call: FsCall): number {
    const { least, spread, source } = costsOf(call.call);
    const drawn = spread === 0 ? 0 : below(source.next(), spread);
    return (least + drawn + (bytesOf(call) >> 10)) * slowness;
  }

  return {
    run(request, done, moves = () => {}) {
      ops += 1;
      const op = ops as OpId;
      if (!enqueue(dispatch, op, options.isUserProtocol === true ? IN_TURN : request)) {
        timeline.after(1, () => {
          if (!dead) done({ ok: false, code: "queue_full", detail: "too many requests wait" });
        });
        return;
      }
      const program = driven(options.programOf(request));
      const begun = { toldAt: timeline.now(), cause: timeline.cause(), answer: null };
      jobs.set(op, { op, kind: request.kind, routine: program, done, onProgress: moves, ...begun });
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

function bytesOf(call: FsCall): number {
  switch (call.call) {
    case "write":
      return call.bytes.length;
    case "read":
    case "digest_blocks":
    case "sum_blocks":
    case "find_block":
      return call.length;
    default:
      return 0;
  }
}

/**
 * Latency of each call in microseconds, as [minimum, random spread]. Syncs are slow because they wait for the device.
 */
const COSTS: { readonly [call in FsCall["call"]]?: readonly [number, number] } = {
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
