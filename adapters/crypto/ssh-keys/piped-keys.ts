/**
 * Reads private keys from pipes, as in `-i <(vault read key)`. A pipe can be read only once, but a command loads its
 * keys several times, so the content is cached.
 */
import { statSync } from "node:fs";
import { openReadStream } from "../../process/io/open-read-stream.ts";
import { TEXT_FILE_BYTES_MAX, type TextFileResult, readTextFile } from "../../config/text-file.ts";
import { errnoOf, tryOr } from "../../process/io/os-error.ts";

const pipeContents = new Map<string, TextFileResult>();

/** Reads and caches each of `files` that is a pipe. Call this before any other code opens them. */
export async function readPipes(files: readonly string[]): Promise<void> {
  for (const file of files)
    if (!pipeContents.has(file) && isPipe(file)) pipeContents.set(file, await readPipe(file));
}

/** Reads a key file, or returns the cached content if the path is a pipe. */
export function readKeyFile(file: string): TextFileResult {
  return pipeContents.get(file) ?? readTextFile(file);
}

export function isPipe(file: string): boolean {
  // If this fails, the later attempt to read the file reports the error.
  return tryOr(false, () => statSync(file).isFIFO());
}

async function readPipe(file: string): Promise<TextFileResult> {
  const bytes = await readBoundedStream(() => openReadStream(file));
  if (typeof bytes !== "string" && bytes.length > 0) return { kind: "read", bytes, mode: 0o600 };
  const what = typeof bytes === "string" ? bytes : "an empty pipe";
  return { kind: "wrong", what, remedy: "check that the program writing to it prints a private key" };
}

/** Opens a stream and reads it to its end. Returns a description of the problem if it fails or is too long. */
export async function readBoundedStream(open: () => AsyncIterable<Buffer>): Promise<Buffer | string> {
  const chunks: Buffer[] = [];
  let length = 0;
  try {
    for await (const chunk of open()) {
      chunks.push(chunk);
      length += chunk.length;
      if (length > TEXT_FILE_BYTES_MAX) return `larger than ${TEXT_FILE_BYTES_MAX} bytes`;
    }
  } catch (error) {
    return `not readable (${errnoOf(error)})`;
  }
  return Buffer.concat(chunks);
}
