/**
 * Reads private keys from pipes, as in `-i <(vault read key)`. A pipe can be read only once, but a command loads its
 * keys several times, so the content is cached.
 */
import { statSync } from "node:fs";
import { streamOf } from "../byte-stream.ts";
import { FILE_BYTES_MAX, type ReadFile, readTextFile } from "../config/text-file.ts";
import { errnoOf } from "../os-error.ts";

const came = new Map<string, ReadFile>();

/** Reads and caches each of `files` that is a pipe. Call this before any other code opens them. */
export async function readPipes(files: readonly string[]): Promise<void> {
  for (const file of files) if (!came.has(file) && isPipe(file)) came.set(file, await readPipe(file));
}

/** Reads a key file, or returns the cached content if the path is a pipe. */
export function readKeyFile(file: string): ReadFile {
  return came.get(file) ?? readTextFile(file);
}

export function isPipe(file: string): boolean {
  try {
    return statSync(file).isFIFO();
  } catch {
    return false; // The later attempt to read the file reports the error.
  }
}

async function readPipe(file: string): Promise<ReadFile> {
  const chunks: Buffer[] = [];
  let length = 0;
  try {
    for await (const chunk of streamOf(file) as AsyncIterable<Buffer>) {
      chunks.push(chunk);
      length += chunk.length;
      if (length > FILE_BYTES_MAX) return wrong(`larger than ${FILE_BYTES_MAX} bytes`);
    }
  } catch (error) {
    return wrong(`not readable (${errnoOf(error)})`);
  }
  if (length === 0) return wrong("an empty pipe");
  return { kind: "read", bytes: Buffer.concat(chunks), mode: 0o600 };
}

function wrong(what: string): ReadFile {
  return { kind: "wrong", what, remedy: "check that the program writing to it prints a private key" };
}
