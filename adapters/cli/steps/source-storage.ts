/**
 * The client's implementation of the storage port.
 *
 * Directory scans and block reads run on the main thread, which avoids message passing. Hashing also runs there, one
 * request at a time, until a backlog justifies starting worker threads.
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
 * Worker threads start only after hashing has run for this long and several 8 MiB requests are still queued, because
 * each thread costs 150 ms of CPU time and 20 MB. A source of 200,000 small files, or of a few GiB, finishes sooner.
 */
const ALONE_MS = 8_000;
const WAITING_MIN = 6;
const AHEAD = 2; // Requests in flight per worker thread, so that the next one is ready when one finishes.
const CONTEXT = { db: "" as RootName }; // A client has no database directory.

type Asked = { readonly request: DiskRequest; readonly done: (result: DiskResult) => void };
type Running = { readonly routine: DrivenProgram<DiskResult>; readonly done: Asked["done"] };

/**
 * Creates the storage for reading local source directories.
 *
 * @param threads the number of hashing threads including the main one; 0 and 1 both mean no workers
 * @param keeps if true, block hashes are cached for the next upload of the same directory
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
      const step = resume(fs, each.routine);
      if (step.kind === "paused") left.push(each);
      else if (step.kind === "ended") each.done(step.value);
      else each.done({ ok: false, code: step.failure.code, detail: step.failure.message });
    }
    running = [...left, ...running];
    if (running.length > 0) tick();
  }

  /** Schedules the next round of storage work with `setImmediate`, so that network I/O can run in between. */
  function tick(): void {
    if (!ticking) setImmediate(turn);
    ticking = true;
  }

  function runHere({ request, done }: Asked): void {
    running.push({ routine: driven(programOf(request, CONTEXT)), done });
    tick();
  }

  /** Dispatches queued hashing requests to any free thread, and starts the workers if there is a backlog. */
  function deal(): void {
    if (helpers > 0 && !opening && long.length >= WAITING_MIN && performance.now() - began > ALONE_MS)
      open().catch(() => {}); // If no worker starts, the main thread hashes everything.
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
      // A pool of several threads reserves its first thread for short requests, so add one.
      threads: helpers === 1 ? 1 : helpers + 1,
      context: CONTEXT,
      died(error) {
        throw error; // The dead worker's requests would never complete.
      },
    });
    deal();
  }

  /**
   * Attaches the scan cache to a request, and deletes the cache if a source file turns out not to match its cached
   * hashes.
   */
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
      // A removed working directory would be scanned as an empty tree and then deployed, so fail instead.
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
