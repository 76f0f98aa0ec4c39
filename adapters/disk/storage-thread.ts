/**
 * One storage thread: runs programs with synchronous calls, several in turn, each up to a checkpoint. What
 * arrives waits for the end of the turn; what ended is sent in one message a turn, or sooner when a turn takes long.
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

const BATCH_MS = 2; // longer than this no result waits for the turn's end
const SHARE_MS = 1; // so long a program goes on past its checkpoints: a turn of the event loop costs as much as a small folder
const MOVES_MS = 1_000; // so often a long request says that it goes on

const kernelProgram: ProgramModule = {
  programOf: (request, context) => programOf(request, context as StorageContext),
};

type Running = {
  readonly op: OpId;
  readonly program: DrivenProgram<DiskResult>;
  /** What came with the request, and is of no use after it. */
  readonly own: ArrayBuffer | null;
  readonly lent: readonly Parsed[];
  /** Large indexes that it has parsed. */
  readonly parsed: Parsed[];
  /** Large buffers that it has read into. */
  readonly read: Tracked[];
};

async function main(port: MessagePort, start: ThreadData): Promise<void> {
  const module = start.program === undefined ? kernelProgram : moduleAt(start.program);
  const garbage = createGarbage();
  const fs = await createFileSystem(start.watched, (buffer) => current?.read.push(...garbage.track(buffer)));
  let running: readonly Running[] = [];
  let toldAt = 0;
  /** The program that runs now. */
  let current: Running | null = null;

  function turn(): void {
    const left: Running[] = [];
    const spent: Tracked[] = [];
    let ended: FromThread[number][] = [];
    let sentAt = performance.now();
    for (const each of running) {
      current = each;
      const result = advance(fs, each.program);
      if (result === null) left.push(each);
      else {
        ended.push({ op: each.op, result, parsed: each.parsed });
        for (const buffer of each.read) spent.push(buffer);
        if (each.own !== null) free(each.own);
        for (const index of [...each.lent, ...each.parsed]) giveBack(index);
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
    garbage.free(spent); // not before the results are sent: these may be parts of them
    if (left.length > 0) {
      garbage.paused();
      setImmediate(turn); // lets messages in
    } else {
      fs.atRest();
      garbage.atRest();
    }
  }

  /** A large index goes into shared memory, and the program that has parsed it goes on with that. */
  shareBy((made) => {
    garbage.shared(made.index.image, bytesOf(made.index));
    const shared = { ...made, index: shareIndex(made.index) };
    borrow(shared);
    current?.parsed.push(shared);
    return shared;
  });

  port.on("message", (requests: ToThread) => {
    const idle = running.length === 0;
    for (const lent of requests.flatMap((each) => each.lent)) {
      borrow(lent);
      garbage.shared(lent.index.image, bytesOf(lent.index));
    }
    running = [
      ...requests.map((each) => ({
        op: each.op,
        own: ownOf(each.request),
        lent: each.lent,
        parsed: [],
        read: [],
        program: driven(module.programOf(requestOf(each, start.slots), start.context)),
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

assert(parentPort !== null, "a storage thread has a parent");
void main(parentPort, workerData as ThreadData);
