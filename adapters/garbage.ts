/**
 * Gives back large buffers of a thread. Such a buffer costs V8's heap a hundred bytes, so the text of an index of 200,000 files would stay
 * for as long as the thread has little to do. The buffers of a program are freed when it ends. Shared memory goes only when each thread has
 * looked for garbage, which takes as long as to digest 20 MB: so a thread looks when much has come, or some seconds after its work.
 */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { free } from "./net/own-frame.ts";

const LOOK_BYTES = 24 * 1024 * 1024;
/** Smaller buffers go with the objects that V8 counts. */
const LARGE_BYTES = 1024 * 1024;
/** So long a thread at rest keeps less than `LOOK_BYTES`. Updates that follow each other share one look. */
const KEPT_MS = 8_000;

/** `looks`: how many the thread had made before the buffer. */
export type Tracked = {
  readonly buffer: WeakRef<ArrayBuffer>;
  readonly bytes: number;
  readonly looks: number;
};

export type Garbage = {
  /** Of a buffer that was made for a program; nothing for a small one. */
  readonly track: (buffer: ArrayBuffer) => readonly Tracked[];
  /** Their program has ended. A buffer that has moved to another thread is left alone. */
  readonly free: (spent: readonly Tracked[]) => void;
  /** Of memory that this thread sees with others. It counts once, however often it comes under its name. */
  readonly shared: (name: string, bytes: number) => void;
  /** A program goes on: it may have let go of what it read, and still hold what it made of it. */
  readonly paused: () => void;
  /** No program is under way. */
  readonly atRest: () => void;
};

export function createGarbage(keptMs = KEPT_MS): Garbage {
  const names = new Set<string>();
  let unseen = 0;
  let looks = 0;
  let isLookOwed = false;
  let timer: NodeJS.Timeout | null = null;
  let collect: (() => void) | null = null;

  function look(): void {
    if (timer !== null) clearTimeout(timer);
    timer = null;
    unseen = 0;
    looks += 1;
    names.clear();
    collect ??= collector();
    collect();
  }

  return {
    track(buffer) {
      const bytes = buffer.byteLength;
      if (bytes < LARGE_BYTES) return [];
      unseen += bytes;
      return [{ buffer: new WeakRef(buffer), bytes, looks }];
    },
    free(spent) {
      for (const each of spent) {
        const buffer = each.buffer.deref();
        if (buffer !== undefined && buffer.byteLength > 0) free(buffer);
        if (each.looks === looks) unseen -= each.bytes;
      }
    },
    shared(name, bytes) {
      if (bytes < LARGE_BYTES || names.has(name)) return;
      names.add(name);
      unseen += bytes;
    },
    paused() {
      if (unseen < LOOK_BYTES) return;
      look();
      isLookOwed = true;
    },
    atRest() {
      if (unseen >= LOOK_BYTES || isLookOwed) look();
      else if (unseen > 0) timer ??= setTimeout(look, keptMs).unref();
      isLookOwed = false;
    },
  };
}

/** V8 gives it to contexts that are made under a flag. The flag is that of all threads, so none may take it back. */
function collector(): () => void {
  setFlagsFromString("--expose-gc");
  return runInNewContext("gc") as () => void;
}
