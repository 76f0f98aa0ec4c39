/** Generates deterministic source trees for the benchmarks, and verifies that a copy matches its source. */
import { closeSync, mkdirSync, openSync, writeFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { run } from "./process.ts";

const FILE_BYTES = 4096;
const FILES_A_FOLDER = 200;
const CHANGED_ONE_OF = 100;
const PART_BYTES = 1 << 20;

/** Returns incompressible pseudo-random bytes determined by `seed`. */
export function randomBytes(length: number, seed: number): Uint8Array {
  const words = new Uint32Array(Math.ceil(length / 4));
  let state = Math.imul(seed + 1, 0x9e3779b1) >>> 0;
  for (let at = 0; at < words.length; at++) {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    words[at] = state ^ (state >>> 15);
  }
  return new Uint8Array(words.buffer, 0, length);
}

export function makeSmallFiles(folder: string, count: number): string {
  for (let file = 0; file < count; file++) {
    if (file % FILES_A_FOLDER === 0) mkdirSync(join(folder, folderOf(file)), { recursive: true });
    writeSmallFile(folder, file, 0);
  }
  return folder;
}

/** Rewrites every hundredth file with new content. */
export function changeSmallFiles(folder: string, count: number, version: number): void {
  for (let file = 0; file < count; file += CHANGED_ONE_OF) writeSmallFile(folder, file, version);
}

/** Creates `count` directories named `PREFIX-N`, each containing one short file with unique content. */
export function makeTinySources(prefix: string, count: number): readonly string[] {
  return Array.from({ length: count }, (_, at) => {
    const folder = `${prefix}-${at}`;
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, "file"), folder);
    return folder;
  });
}

/** Creates a directory containing one large file. Files of different versions share no blocks. */
export function makeLargeFile(folder: string, bytes: number, version = 0): string {
  mkdirSync(folder, { recursive: true });
  const file = openSync(join(folder, "large"), "w");
  for (let at = 0; at < bytes; at += PART_BYTES)
    writeSync(file, randomBytes(Math.min(PART_BYTES, bytes - at), at / PART_BYTES + version * 1_000_003));
  closeSync(file);
  return folder;
}

/** Prepares for a measurement by flushing pending writes and loading the source into the page cache. */
export async function settle(source: string): Promise<void> {
  await run(["sync", "-f", source]);
  await run(["sh", "-c", 'tar -C "$1" -cf - . | cat >/dev/null', "sh", source]);
}

export async function expectSame(source: string, copy: string): Promise<void> {
  await run(["diff", "-r", "--no-dereference", source, copy]);
}

function writeSmallFile(folder: string, file: number, version: number): void {
  writeFileSync(
    join(folder, folderOf(file), `f${file}`),
    randomBytes(FILE_BYTES, file + version * 1_000_003),
  );
}

function folderOf(file: number): string {
  return `d${Math.floor(file / FILES_A_FOLDER)}`;
}
