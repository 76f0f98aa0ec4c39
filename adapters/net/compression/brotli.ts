/**
 * The compressor port: brotli on libuv's thread pool, so that the main thread keeps serving sockets.
 *
 * Jobs wait in a queue, because each running one holds several megabytes, and because name resolution shares the pool.
 * Compressed input is untrusted: its output buffer has exactly the declared length, and a stream that needs a larger
 * window than ours is rejected before the decoder allocates it.
 */
import { availableParallelism } from "node:os";
import { brotliCompress, brotliDecompress, constants } from "node:zlib";
import { COMPRESSION_WINDOW_BITS } from "../../../kernel/core/wire/limits.ts";
import { plainBytes } from "../../process/io/buffer-to-uint8array.ts";
import type { Compressor } from "../../runtime/ports.ts";
import { looksIncompressible } from "./entropy-probe.ts";

/** Maximum number of concurrent jobs in each direction. Four threads of the pool are free of flushes. */
const COMPRESSIONS_MAX = 3;
const DECOMPRESSIONS_MAX = 2;
/** Data that does not shrink to this fraction is sent as it is, which saves the receiver from decompressing it. */
const SIZE_FRACTION_MAX = 0.97;

/** With the `info` option, zlib passes this instead of a buffer. `bytesWritten` counts the input that it consumed. */
type DecoderResult = { readonly buffer: Buffer; readonly engine: { readonly bytesWritten: number } };
type Job = (finished: () => void) => void;

export function createCompressor(): Compressor {
  const compressions = createJobQueue(Math.min(COMPRESSIONS_MAX, availableParallelism()));
  const decompressions = createJobQueue(DECOMPRESSIONS_MAX);
  return {
    compress(bytes, level, done) {
      if (looksIncompressible(bytes)) return done(null);
      const maxOutputLength = Math.max(1, Math.floor(bytes.length * SIZE_FRACTION_MAX));
      const params = {
        [constants.BROTLI_PARAM_QUALITY]: level,
        [constants.BROTLI_PARAM_LGWIN]: COMPRESSION_WINDOW_BITS,
        [constants.BROTLI_PARAM_SIZE_HINT]: bytes.length,
      };
      const options = { params, maxOutputLength, chunkSize: chunkSizeFor(bytes.length >> 2) };
      compressions((finished) =>
        brotliCompress(bytes, options, (error, compressed) => {
          finished();
          done(error === null ? plainBytes(compressed) : null);
        }),
      );
    },
    decompress(bytes, length, done) {
      if (length < 1 || windowBitsOf(bytes) > COMPRESSION_WINDOW_BITS) return done(null);
      // One spare byte keeps zlib from allocating a second buffer when the first is exactly full.
      const options = { info: true, maxOutputLength: length, chunkSize: chunkSizeFor(length + 1) };
      decompressions((finished) =>
        brotliDecompress(bytes, options, (error, result) => {
          finished();
          if (error !== null) return done(null);
          const { buffer, engine } = result as unknown as DecoderResult;
          done(buffer.length === length && engine.bytesWritten === bytes.length ? plainBytes(buffer) : null);
        }),
      );
    },
  };
}

function chunkSizeFor(bytes: number): number {
  return Math.max(constants.Z_MIN_CHUNK, bytes);
}

/**
 * Returns an upper bound on the base-2 logarithm of a stream's window size (RFC 7932, section 9.1). The decoder rejects
 * the header of the large-window extension.
 */
function windowBitsOf([first = 0]: Uint8Array): number {
  return (first & 1) === 0 ? 16 : 17 + ((first >> 1) & 7);
}

/** Returns a function that runs jobs in order of arrival, at most `concurrency` at a time. */
function createJobQueue(concurrency: number): (job: Job) => void {
  const waiting: Job[] = [];
  let running = 0;
  function finished(): void {
    const next = waiting.shift();
    if (next === undefined) running -= 1;
    else next(finished);
  }
  return (job) => {
    if (running < concurrency) {
      running += 1;
      job(finished);
    } else waiting.push(job);
  };
}
