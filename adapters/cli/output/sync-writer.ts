/**
 * Synchronous writer for stdout and stderr, so that no output is lost when the process exits.
 *
 * If the reader of a pipe exits, later output is dropped and the upload continues. Other errors, such as a full disk,
 * are reported.
 */
import { writeSync } from "node:fs";
import { errnoOf } from "../../process/io/os-error.ts";

const RETRY_DELAY_MS = 5;
/**
 * Error codes that mean the reader has exited: EPIPE for a pipe, ECONNRESET for a socket that was closed with unread
 * data.
 */
const READER_CLOSED_CODES = ["EPIPE", "ECONNRESET"];

export type Output = { write(text: string | Uint8Array): void };

/**
 * Creates a writer for a file descriptor.
 *
 * @param onFailure called once when writing fails, with the error code, or with null if the reader has exited
 */
export function createOutput(fd: number, onFailure: (code: string | null) => void = () => {}): Output {
  let isClosed = false;
  return {
    write(text) {
      let remaining =
        typeof text === "string" ? Buffer.from(text) : Buffer.from(text.buffer, text.byteOffset, text.length);
      while (remaining.length > 0 && !isClosed) {
        try {
          remaining = remaining.subarray(writeSync(fd, remaining));
        } catch (error) {
          const code = errnoOf(error);
          // Another process may have made the pipe non-blocking. Sleep and retry, to emulate a blocking write.
          if (code === "EAGAIN") {
            Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_DELAY_MS);
            continue;
          }
          isClosed = true;
          onFailure(READER_CLOSED_CODES.includes(code) ? null : code);
        }
      }
    },
  };
}
