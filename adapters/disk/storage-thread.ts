/**
 * Entry point of a storage thread, which runs storage routines with synchronous system calls.
 *
 * Routines are scheduled cooperatively: in each round, every routine runs until it yields at a checkpoint. New requests
 * wait for the end of the round. Results are sent in one message per round, or earlier if the round takes long.
 */
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import { type MessagePort, parentPort, workerData } from "node:worker_threads";
import { assert } from "../../kernel/assert.ts";
import type { OpId } from "../../kernel/ids.ts";
import type { FileSystem, DrivenProgram } from "../../kernel/storage/call.ts";
import { borrow, giveBack, type Parsed, shareBy } from "../../kernel/storage/parsed-indexes.ts";
import { programOf, type StorageContext } from "../../kernel/storage/program.ts";
import type { DiskRequest, DiskResult } from "../../kernel/storage/request.ts";
import { driven, resume } from "../../kernel/storage/run.ts";
import { createGarbage, type Tracked } from "../garbage.ts";
import { createFileSystem } from "./file-system.ts";
import { bytesOf, shareIndex } from "./lent-indexes.ts";
import { free } from "../net/own-frame.ts";
import { bytesIn } from "./shared-room.ts";
import {
  detachResult,
  type FromThread,
  ownOf,
  type ProgramModule,
  type ThreadData,
  type ToThread,
} from "./storage-message.ts";

const BATCH_MS = 2; // Maximum time that a result waits for the end of the round.
/**
 * Time slice of a routine. It runs past checkpoints for this long, because one event-loop iteration costs as much as
 * processing a small directory.
 */
const SHARE_MS = 1;
const MOVES_MS = 1_000; // Interval between progress notifications for long requests.

const kernelProgram: ProgramModule = {
  programOf: (request, context) => programOf(request, context as StorageContext),
};

type Running = {
  readonly op: OpId;
  readonly routine: DrivenProgram<DiskResult>;
  /** The request's own buffer, which is freed when the request completes. */
  readonly exclusiveBuffer: ArrayBuffer | null;
  readonly sharedIndexes: readonly Parsed[];
  /** Large indexes that this routine has parsed. */
  readonly parsed: Parsed[];
  /** Large buffers that this routine has allocated for reads. */
  readonly readBuffers: Tracked[];
};

async function main(port: MessagePort, start: ThreadData): Promise<void> {
  const module = start.program === undefined ? kernelProgram : moduleAt(start.program);
  const garbage = createGarbage();
  const fs = await createFileSystem(start.watched, (buffer) => current?.readBuffers.push(...garbage.track(buffer)));
  let running: readonly Running[] = [];
  let toldAt = 0;
  /** The request whose routine is currently executing. */
  let current: Running | null = null;

  function turn(): void {
    const left: Running[] = [];
    const spent: Tracked[] = [];
    let ended: FromThread[number][] = [];
    let sentAt = performance.now();
    for (const each of running) {
      current = each;
      const result = advance(fs, each.routine);
      if (result === null) left.push(each);
      else {
        ended.push({ op: each.op, result, parsed: each.parsed });
        for (const buffer of each.readBuffers) spent.push(buffer);
        if (each.exclusiveBuffer !== null) free(each.exclusiveBuffer);
        for (const index of [...each.sharedIndexes, ...each.parsed]) giveBack(index);
      }
      if (ended.length > 0 && performance.now() - sentAt > BATCH_MS) {
        send(port, ended);
        ended = [];
        sentAt = performance.now();
      }
    }
    if (left.length > 0 && performance.now() - toldAt > MOVES_MS) {
      toldAt = performance.now();
      ended.push(...left.map(({ op }) => ({ op, result: null, parsed: [] })));
    }
    if (ended.length > 0) send(port, ended);
    running = left;
    current = null;
    garbage.free(spent); // Free the buffers only after sending, because results may point into them.
    if (left.length > 0) {
      garbage.onYield();
      setImmediate(turn); // Yield so that new messages can arrive.
    } else {
      fs.onIdle();
      garbage.onIdle();
    }
  }

  /** Move each large, newly parsed index into shared memory, and let the routine continue with the shared copy. */
  shareBy((made) => {
    garbage.trackShared(made.index.image, bytesOf(made.index));
    const shared = { ...made, index: shareIndex(made.index) };
    borrow(shared);
    current?.parsed.push(shared);
    return shared;
  });

  port.on("message", (requests: ToThread) => {
    const idle = running.length === 0;
    for (const lent of requests.flatMap((each) => each.lent)) {
      borrow(lent);
      garbage.trackShared(lent.index.image, bytesOf(lent.index));
    }
    running = [
      ...requests.map((each) => ({
        op: each.op,
        exclusiveBuffer: ownOf(each.request),
        sharedIndexes: each.lent,
        parsed: [],
        readBuffers: [],
        routine: driven(module.programOf(requestOf(each, start.slots), start.context)),
      })),
      ...running,
    ];
    if (!idle) return;
    toldAt = performance.now();
    turn();
  });
  port.postMessage([] satisfies FromThread);
}

function moduleAt(url: string): ProgramModule {
  return createRequire(url)(fileURLToPath(url)) as ProgramModule;
}

function requestOf({ request, slot }: ToThread[number], slots: SharedArrayBuffer): DiskRequest {
  if (slot === null || !("bytes" in request)) return request;
  return { ...request, bytes: bytesIn(slots, slot) };
}

function advance(fs: FileSystem, program: DrivenProgram<DiskResult>): DiskResult | null {
  const until = performance.now() + SHARE_MS;
  let step = resume(fs, program);
  while (step.kind === "paused" && performance.now() < until) step = resume(fs, program);
  if (step.kind === "paused") return null;
  if (step.kind === "ended") return step.value;
  return { ok: false, code: step.failure.code, detail: step.failure.message };
}

function send(port: MessagePort, ended: FromThread): void {
  const moved = new Set<ArrayBuffer>();
  const message = ended.map((each) => ({
    ...each,
    result: each.result === null ? null : detachResult(each.result, moved),
  }));
  port.postMessage(message, [...moved]);
}

assert(parentPort !== null, "a storage thread runs as a worker");
void main(parentPort, workerData as ThreadData);
