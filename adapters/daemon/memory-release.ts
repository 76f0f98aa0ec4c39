/** A server rests most of its time: what its start and each upload have used goes back to the system. */
import { LONG_ANSWER_BYTES_MAX } from "../../kernel/wire/limits.ts";
import { keepFreeMemory, releaseMemory } from "../disk/libc.ts";

const FIRST_MS = 2_000; // when the programs have been read
const AGAIN_MS = 60_000; // takes 1 to 5 ms
/** Longer than any message but an index: blocks come and go in memory that is kept for them. */
const BUFFER_BYTES = LONG_ANSWER_BYTES_MAX + 64 * 1024;
/** Room for the answers of a download: a page that has gone back to the system costs more than its copy. */
const END_BYTES = 16 * 1024 * 1024;

export function createMemoryRelease(): { close(): void } {
  keepFreeMemory(BUFFER_BYTES, END_BYTES);
  let timer = setTimeout(release, FIRST_MS).unref();
  let closed = false;

  function release(): void {
    releaseMemory(() => {
      if (!closed) timer = setTimeout(release, AGAIN_MS).unref();
    });
  }

  return {
    close() {
      closed = true;
      clearTimeout(timer);
    },
  };
}
