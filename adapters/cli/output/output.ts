/**
 * Writes text to a descriptor at once, so that nothing is lost when the process ends. If the reader of a pipe has gone, the
 * writing ends and the upload goes on; a full disk is reported.
 */
import { writeSync } from "node:fs";
import { errnoOf } from "../../os-error.ts";

const AGAIN_MS = 5;
/** Of a pipe; of a socket that was closed with something unread in it. */
const READER_GONE = ["EPIPE", "ECONNRESET"];

export type Output = { write(text: string | Uint8Array): void };

/** @param failed  called once when nothing more can be written; null: because the reader has gone */
export function createOutput(fd: number, failed: (code: string | null) => void = () => {}): Output {
  let ended = false;
  return {
    write(text) {
      let rest =
        typeof text === "string" ? Buffer.from(text) : Buffer.from(text.buffer, text.byteOffset, text.length);
      while (rest.length > 0 && !ended) {
        try {
          rest = rest.subarray(writeSync(fd, rest));
        } catch (error) {
          const code = errnoOf(error);
          // The other end of a pipe may have made it non-blocking: then this waits as a blocking one would.
          if (code === "EAGAIN") {
            Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, AGAIN_MS);
            continue;
          }
          ended = true;
          failed(READER_GONE.includes(code) ? null : code);
        }
      }
    },
  };
}
