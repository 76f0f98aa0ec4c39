/**
 * Synchronous writer for stdout and stderr, so that no output is lost when the process exits.
 *
 * If the reader of a pipe exits, later output is dropped and the upload continues. Other errors, such as a full disk,
 * are reported.
 */
import { writeSync } from "node:fs";
import { isatty } from "node:tty";
import { ConnectionDiagnostics } from "../../client/connection/diagnostics.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { IS_WINDOWS } from "../../process/platform.ts";

const RETRY_DELAY_MS = 5;
/**
 * Error codes that mean the reader has exited: EPIPE for a pipe, ECONNRESET for a socket that was closed with unread
 * data, and EOF for a pipe on Windows.
 */
const READER_CLOSED_CODES = ["EPIPE", "ECONNRESET", "EOF"];

export type Output = { write(text: string | Uint8Array): void };

/** The options of every output format. */
export type ReporterOptions = {
  readonly version: string;
  readonly stdout: Output;
  readonly progressMs: number;
  readonly diagnostics?: ConnectionDiagnostics;
  /** True if the purpose of the command is to upload. The final JSON object then lists the uploads. */
  readonly uploads?: boolean;
};

/**
 * Creates a writer for a file descriptor.
 *
 * @param onFailure called once when writing fails, with the error code, or with null if the reader has exited
 */
export function createOutput(fd: number, onFailure: (code: string | null) => void = () => {}): Output {
  // A Windows console would decode raw bytes in its legacy code page. Node's stream converts them, enables escape
  // sequences, and blocks until they are written.
  if (IS_WINDOWS && isatty(fd))
    return { write: (text) => void (fd === 1 ? process.stdout : process.stderr).write(text) };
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
