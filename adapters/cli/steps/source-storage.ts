/**
 * The storage of a client. Sources are listed and blocks are read in this thread, where no message is needed for them;
 * so are digests, one at a time. When many wait, threads are started and take the others.
 */
import type { RootName, DrivenProgram } from "../../../kernel/storage/call.ts";
import { programOf } from "../../../kernel/storage/program.ts";
import type { DiskRequest, DiskResult } from "../../../kernel/storage/request.ts";
import { driven, resume } from "../../../kernel/storage/run.ts";
import { createFileSystem } from "../../disk/file-system.ts";
import type { Storage } from "../../port.ts";
import { clearShelf, makeFolder, renewShelf, shelfOf } from "./shelves.ts";
import { beginsNowhere } from "./working-directory.ts";

/**
 * Threads take 150 ms of a processor and 20 MB each: they start when digests have taken so long, and many of 8 MiB still wait.
 * With 200,000 small files, or a few GiB, a client is done before that.
 */
const ALONE_MS = 8_000;
const WAITING_MIN = 6;
const AHEAD = 2; // requests a thread: the next is there when one ends
const CONTEXT = { db: "" as RootName }; // a client has no database

type Asked = { readonly request: DiskRequest; readonly done: (result: DiskResult) => void };
type Running = { readonly program: DrivenProgram<DiskResult>; readonly done: Asked["done"] };

/**
 * @param threads  that digest, this one included; with 0 or 1 it is the only one
 * @param keeps  digests stay for the next upload of the same directory
 */
export async function createSourceStorage(threads: number, keeps = false): Promise<Storage> {
  const fs = await createFileSystem();
  const helpers = Math.max(0, threads - 1);
  let running: Running[] = [];
  let ticking = false;
  const long: Asked[] = [];
  let longHere = false;
  let longElsewhere = 0;
  let elsewhere: Storage | null = null;
  let opening = false;
  let began = 0;

  function turn(): void {
    ticking = false;
    const all = running;
    running = [];
    const left: Running[] = [];
    for (const each of all) {
      const step = resume(fs, each.program);
      if (step.kind === "paused") left.push(each);
      else if (step.kind === "ended") each.done(step.value);
      else each.done({ ok: false, code: step.failure.code, detail: step.failure.message });
    }
    running = [...left, ...running];
    if (running.length > 0) tick();
  }

  /** Later, which lets the network in. */
  function tick(): void {
    if (!ticking) setImmediate(turn);
    ticking = true;
  }

  function runHere({ request, done }: Asked): void {
    running.push({ program: driven(programOf(request, CONTEXT)), done });
    tick();
  }

  /** Gives long requests to any free thread. */
  function deal(): void {
    if (helpers > 0 && !opening && long.length >= WAITING_MIN && performance.now() - began > ALONE_MS)
      open().catch(() => {}); // if no thread can be started, this one digests everything
    while (long.length > 0) {
      const threadIsFree = elsewhere !== null && longElsewhere < helpers * AHEAD;
      if (longHere && !threadIsFree) return;
      const asked = long.shift();
      if (asked === undefined) return;
      if (elsewhere !== null && threadIsFree) {
        longElsewhere += 1;
        elsewhere.run(asked.request, (result) => {
          longElsewhere -= 1;
          asked.done(result);
          deal();
        });
      } else {
        longHere = true;
        runHere({
          request: asked.request,
          done(result) {
            longHere = false;
            asked.done(result);
            deal();
          },
        });
      }
    }
  }

  async function open(): Promise<void> {
    opening = true;
    const { openStorageThreads } = await import("../../disk/storage-threads.ts");
    elsewhere = await openStorageThreads({
      threads: helpers === 1 ? 1 : helpers + 1, // of several, the first takes nothing that is long
      context: CONTEXT,
      died(error) {
        throw error; // its requests would never be answered
      },
    });
    deal();
  }

  /** With what is on the shelf of a source, which is cleared where a file has other bytes. */
  function withShelf(asked: Asked): Asked {
    const { request, done } = asked;
    if (request.kind === "keep_digests") makeFolder(request.known.shelf);
    if (request.kind !== "walk" && request.kind !== "read_source") return asked;
    const shelf = shelfOf(request.root);
    if (shelf === null) return asked;
    if (request.kind === "walk") {
      renewShelf(shelf);
      return { request: { ...request, shelf }, done };
    }
    return {
      request,
      done(result) {
        if (!result.ok && result.code === "source_changed") clearShelf(shelf);
        done(result);
      },
    };
  }

  return {
    run(request, done) {
      // It would be read as an empty tree, and that would be published.
      if (request.kind === "walk" && beginsNowhere(request.root)) {
        setImmediate(done, { ok: false, code: "missing", detail: "root: the working directory was removed" });
        return;
      }
      if (request.kind !== "digest_files")
        return runHere(keeps ? withShelf({ request, done }) : { request, done });
      if (began === 0) began = performance.now();
      long.push({ request, done });
      deal();
    },
  };
}
