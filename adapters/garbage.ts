/**
 * Looks for garbage when a thread has been handed much memory outside of V8's heap. Such a buffer costs the heap a hundred bytes:
 * the text of an index of 200,000 files would stay for as long as the thread has little to do.
 */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

/** A look takes a few milliseconds: less than to digest as many bytes. */
const LOOK_BYTES = 8 * 1024 * 1024;
/** Smaller buffers go with the objects that V8 counts. */
const LARGE_BYTES = 1024 * 1024;

export type Garbage = {
  /** Of a buffer that was made for a program. */
  readonly made: (bytes: number) => void;
  /** A program goes on: it may have let go of what it read, and still hold what it made of it. */
  readonly paused: () => void;
  /** No program is under way. */
  readonly atRest: () => void;
};

export function createGarbage(): Garbage {
  let unseen = 0;
  let isLookOwed = false;
  let collect: (() => void) | null = null;

  function look(): void {
    unseen = 0;
    collect ??= collector();
    collect();
  }

  return {
    made(bytes) {
      if (bytes >= LARGE_BYTES) unseen += bytes;
    },
    paused() {
      if (unseen < LOOK_BYTES) return;
      look();
      isLookOwed = true;
    },
    atRest() {
      if (unseen < LOOK_BYTES && !isLookOwed) return;
      look();
      isLookOwed = false;
    },
  };
}

/** V8 gives it to contexts that are made under a flag. The flag is that of all threads, so none may take it back. */
function collector(): () => void {
  setFlagsFromString("--expose-gc");
  return runInNewContext("gc") as () => void;
}
