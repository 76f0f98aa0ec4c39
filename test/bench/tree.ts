/** Source trees of given sizes and seeds, and the proof that a copy is like its source. */
import { closeSync, mkdirSync, openSync, writeFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { run } from "./process.ts";

const FILE_BYTES = 4096;
const FILES_A_FOLDER = 200;
const CHANGED_ONE_OF = 100;
const PART_BYTES = 1 << 20;

/** Bytes that do not compress and differ from seed to seed. */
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

/** Gives one file of a hundred another content. */
export function changeSmallFiles(folder: string, count: number, version: number): void {
  for (let file = 0; file < count; file += CHANGED_ONE_OF) writeSmallFile(folder, file, version);
}

/** Folders `PREFIX-N` with one short file, another one in each. */
export function makeTinySources(prefix: string, count: number): readonly string[] {
  return Array.from({ length: count }, (_, at) => {
    const folder = `${prefix}-${at}`;
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, "file"), folder);
    return folder;
  });
}

/** Files of different versions have no block in common. */
export function makeLargeFile(folder: string, bytes: number, version = 0): string {
  mkdirSync(folder, { recursive: true });
  const file = openSync(join(folder, "large"), "w");
  for (let at = 0; at < bytes; at += PART_BYTES)
    writeSync(file, randomBytes(Math.min(PART_BYTES, bytes - at), at / PART_BYTES + version * 1_000_003));
  closeSync(file);
  return folder;
}

/** Before each measurement: nothing waits for the disk, and the source is in memory. */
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
