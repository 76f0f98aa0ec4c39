/**
 * The index that a command has read last of each path, in the user's cache folder: the next one asks only for what differs from it.
 * Nothing in such a file is believed, since the text that is made of it counts by its own digest. So whatever goes wrong here is no trouble.
 */
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { join } from "node:path";
import type { VPath } from "../../../kernel/ids.ts";
import { INDEX_BYTES_MAX } from "../../../kernel/index/limits.ts";
import { cacheFolder, makeFolder } from "./shelves.ts";

/** Of all paths together; those that were used longest ago go first. */
const INDEXES_MAX = 32;
const INDEXES_BYTES_MAX = 256 * 1024 * 1024;
/** A shorter index is read as fast as its difference. */
const KEPT_BYTES_MIN = 64 * 1024;
const NAME_DIGITS = 32;
/** Also what a killed command has left. */
const OURS = /^[0-9a-f]{32}\.index(\.[0-9]+)?$/;

type Last = { readonly last?: Uint8Array };

export function lastIndexOf(path: VPath): Last {
  const folder = cacheFolder();
  if (folder === null) return {};
  let file: number | null = null;
  try {
    const { O_NOFOLLOW, O_NONBLOCK, O_RDONLY } = fs.constants;
    file = fs.openSync(join(folder, nameOf(path)), O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
    const stats = fs.fstatSync(file);
    if (!stats.isFile() || stats.size > INDEX_BYTES_MAX) return {};
    fs.futimesSync(file, new Date(), new Date());
    return { last: fs.readFileSync(file) };
  } catch {
    return {};
  } finally {
    if (file !== null) fs.closeSync(file);
  }
}

/** Of a verified text. */
export function keepIndex(path: VPath, text: Uint8Array, { last }: Last): void {
  const folder = cacheFolder();
  if (folder === null || (last !== undefined && Buffer.compare(last, text) === 0)) return;
  const file = join(folder, nameOf(path));
  const aside = `${file}.${process.pid}`;
  try {
    if (text.length < KEPT_BYTES_MIN) return last === undefined ? undefined : fs.rmSync(file);
    makeFolder({ folder });
    fs.writeFileSync(aside, text, { flag: "wx", mode: 0o600 });
    fs.rmSync(file, { force: true }); // ext4 writes a file out at once when it takes the place of another one
    fs.renameSync(aside, file);
    dropOldest(folder);
  } catch {
    fs.rm(aside, () => {});
  }
}

function nameOf(path: VPath): string {
  return `${createHash("sha256").update(path).digest("hex").slice(0, NAME_DIGITS)}.index`;
}

function dropOldest(folder: string): void {
  const files = fs.readdirSync(folder).flatMap((name) => (OURS.test(name) ? [join(folder, name)] : []));
  const found = files.map((file) => ({ file, stats: fs.lstatSync(file) }));
  let bytes = 0;
  for (const [at, { file, stats }] of found.toSorted((a, b) => b.stats.mtimeMs - a.stats.mtimeMs).entries()) {
    bytes += stats.size;
    if (at >= INDEXES_MAX || bytes > INDEXES_BYTES_MAX) fs.rmSync(file, { force: true });
  }
}
