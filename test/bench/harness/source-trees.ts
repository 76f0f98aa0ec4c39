/** Generates deterministic source trees for the benchmarks, and verifies that a copy matches its source. */
import { closeSync, mkdirSync, openSync, writeFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { runMeasured } from "./process-usage.ts";

const FILE_BYTES = 4096;
const FILES_PER_DIRECTORY = 200;
const CHANGED_FILE_STRIDE = 100;
const PART_BYTES = 1 << 20;

/** Returns incompressible pseudo-random bytes determined by `seed`. */
export function seededRandomBytes(length: number, seed: number): Uint8Array {
  const words = new Uint32Array(Math.ceil(length / 4));
  let state = Math.imul(seed + 1, 0x9e3779b1) >>> 0;
  for (let at = 0; at < words.length; at++) {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    words[at] = state ^ (state >>> 15);
  }
  return new Uint8Array(words.buffer, 0, length);
}

export function makeSmallFiles(directory: string, count: number): string {
  for (let file = 0; file < count; file++) {
    if (file % FILES_PER_DIRECTORY === 0) mkdirSync(join(directory, directoryOf(file)), { recursive: true });
    writeSmallFile(directory, file, 0);
  }
  return directory;
}

/** Rewrites every hundredth file with new content. */
export function changeSmallFiles(directory: string, count: number, version: number): void {
  for (let file = 0; file < count; file += CHANGED_FILE_STRIDE) writeSmallFile(directory, file, version);
}

/** Creates `count` directories named `PREFIX-N`, each containing one short file with unique content. */
export function makeTinySources(prefix: string, count: number): readonly string[] {
  return Array.from({ length: count }, (_, at) => {
    const directory = `${prefix}-${at}`;
    mkdirSync(directory, { recursive: true });
    writeFileSync(join(directory, "file"), directory);
    return directory;
  });
}

/** Creates a directory containing one large file. Files of different versions share no blocks. */
export function makeLargeFile(directory: string, bytes: number, version = 0): string {
  mkdirSync(directory, { recursive: true });
  const file = openSync(join(directory, "large"), "w");
  for (let at = 0; at < bytes; at += PART_BYTES)
    writeSync(
      file,
      seededRandomBytes(Math.min(PART_BYTES, bytes - at), at / PART_BYTES + version * 1_000_003),
    );
  closeSync(file);
  return directory;
}

/** Prepares for a measurement by flushing pending writes and loading the source into the page cache. */
export async function flushAndWarmCache(source: string): Promise<void> {
  await runMeasured(["sync", "-f", source]);
  await runMeasured(["sh", "-c", 'tar -C "$1" -cf - . | cat >/dev/null', "sh", source]);
}

export async function expectSameTree(source: string, copy: string): Promise<void> {
  await runMeasured(["diff", "-r", "--no-dereference", source, copy]);
}

function writeSmallFile(directory: string, file: number, version: number): void {
  writeFileSync(
    join(directory, directoryOf(file), `f${file}`),
    seededRandomBytes(FILE_BYTES, file + version * 1_000_003),
  );
}

function directoryOf(file: number): string {
  return `d${Math.floor(file / FILES_PER_DIRECTORY)}`;
}
