/**
 * Enumerates the disk states that a power cut could leave at this moment. Each unsynced directory change is either kept
 * or lost. Each unsynced file has none of its new data, some of its writes, zeros in place of them, or all of them.
 */
import { below as belowOf, keyed } from "../../kernel/prng.ts";
import type { CrashModel, DiskImage, SimDisk } from "../disk/disk.ts";
import { type Below, descendants, type FileNode, momentOf, settledAs } from "../disk/node.ts";
import { byteString } from "../../kernel/text.ts";
import { type FileBytes, resized, wholeOf } from "../disk/file-bytes.ts";
import { createRollingHash } from "../digest/rolling-hash.ts";

/** Maximum number of unsynced changes for which every subset is tried. */
export const EXHAUSTIVE_MAX = 12;
/** Number of random crash states to try when more than `EXHAUSTIVE_MAX` changes are unsynced. */
const SAMPLES = 4_096;

/**
 * Yields the possible crash states in depth-first order of the choices. The first keeps the unsynced changes, and the
 * last loses them.
 * @param draws if set, yields only this many random states
 */
export function* everyCut(
  disk: SimDisk,
  how: CrashModel,
  seed: string,
  draws?: number,
): Generator<DiskImage> {
  if (draws !== undefined || disk.unsynced() > EXHAUSTIVE_MAX) {
    const stream = keyed("sweep", seed);
    for (let left = draws ?? SAMPLES; left > 0; left--)
      yield disk.imageAfterCrash((bound) => belowOf(stream, bound), how, settle);
    return;
  }
  const path: { chosen: number; readonly bound: number }[] = [];
  for (;;) {
    let at = 0;
    const choose: Below = (bound) => {
      const step = path[at] ?? { chosen: 0, bound };
      path[at] = step;
      at += 1;
      return step.chosen;
    };
    yield disk.imageAfterCrash(choose, how, settle);
    for (let last = path.at(-1); last !== undefined && last.chosen + 1 >= last.bound; last = path.at(-1))
      path.pop();
    const last = path.at(-1);
    if (last === undefined) return;
    last.chosen += 1;
  }
}

function settle(node: FileNode, below: Below): FileNode {
  const { log, durable, durableMode, mode } = node;
  let bytes = durable;
  if (log.length > 0) {
    const moment = below(log.length + 2);
    bytes = moment <= log.length ? momentOf(node, moment) : resized(durable, node.bytes.size);
  }
  return settledAs(node, bytes, mode !== durableMode && below(2) === 0 ? mode : durableMode);
}

/** Returns a hash that is equal for identical disk states, including which names are hard links to the same file. */
export function keyOf(image: DiskImage): string {
  const hash = createRollingHash();
  const files = new Map<number, number>();
  for (const [root, dir] of image) {
    hash.text(root);
    for (const { path, node } of descendants(dir)) {
      hash.text(`${node.kind} ${path}`);
      if (node.kind === "link") hash.text(node.target);
      if (node.kind !== "file") continue;
      const known = files.get(node.id);
      if (known === undefined) files.set(node.id, files.size);
      hash.number(known ?? -1);
      hash.number(node.mode);
      if (known === undefined) hash.text(digestOf(node.bytes));
    }
  }
  return hash.digest();
}

/** Caches file digests, because thousands of crash states share the same file contents. */
const digests = new WeakMap<FileBytes, string>();

function digestOf(bytes: FileBytes): string {
  const known = digests.get(bytes);
  if (known !== undefined) return known;
  const hash = createRollingHash();
  hash.text(byteString(wholeOf(bytes)));
  digests.set(bytes, hash.digest());
  return hash.digest();
}
