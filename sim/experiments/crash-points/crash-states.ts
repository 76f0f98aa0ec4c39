/**
 * Enumerates the disk states that a power cut could leave at this moment. Each unsynced directory change is either kept
 * or lost. Each unsynced file has none of its new data, some of its writes, zeros in place of them, or all of them.
 */
import { randomBelow, keyedPrng } from "../../../kernel/core/base/prng.ts";
import type { CrashModel, DiskImage, SimDisk } from "../../world/disk/disk.ts";
import {
  type RandomBelow,
  descendants,
  type FileNode,
  contentAfterChanges,
  asDurableFile,
} from "../../world/disk/state/inodes.ts";
import { byteString } from "../../../kernel/core/base/text.ts";
import { type FileBytes, withSize, allBytesOf } from "../../world/disk/state/file-bytes.ts";
import { createRollingHash } from "../../world/determinism/rolling-hash.ts";

/** Maximum number of unsynced changes for which every subset is tried. */
export const EXHAUSTIVE_CHANGES_MAX = 12;
/** Number of random crash states to try when more than `EXHAUSTIVE_CHANGES_MAX` changes are unsynced. */
const RANDOM_STATE_COUNT = 4_096;

/**
 * Yields the possible crash states in depth-first order of the choices. The first keeps the unsynced changes, and the
 * last loses them.
 * @param sampleCount if set, yields only this many random states
 */
export function* enumerateCrashStates(
  disk: SimDisk,
  crashModel: CrashModel,
  seed: string,
  sampleCount?: number,
): Generator<DiskImage> {
  if (sampleCount !== undefined || disk.unsynced() > EXHAUSTIVE_CHANGES_MAX) {
    const stream = keyedPrng("sweep", seed);
    for (let left = sampleCount ?? RANDOM_STATE_COUNT; left > 0; left--)
      yield disk.imageAfterCrash((bound) => randomBelow(stream, bound), crashModel, chooseFileState);
    return;
  }
  const choices: { chosen: number; readonly bound: number }[] = [];
  for (;;) {
    let at = 0;
    const choose: RandomBelow = (bound) => {
      const step = choices[at] ?? { chosen: 0, bound };
      choices[at] = step;
      at += 1;
      return step.chosen;
    };
    yield disk.imageAfterCrash(choose, crashModel, chooseFileState);
    choices.length = choices.findLastIndex(({ chosen, bound }) => chosen + 1 < bound) + 1;
    const last = choices.at(-1);
    if (last === undefined) return;
    last.chosen += 1;
  }
}

function chooseFileState(node: FileNode, below: RandomBelow): FileNode {
  const { log, durable, durableMode, mode } = node;
  let bytes = durable;
  if (log.length > 0) {
    const writesKept = below(log.length + 2);
    bytes =
      writesKept <= log.length ? contentAfterChanges(node, writesKept) : withSize(durable, node.bytes.size);
  }
  return asDurableFile(node, bytes, mode !== durableMode && below(2) === 0 ? mode : durableMode);
}

/** Returns a hash that is equal for identical disk states, including which names are hard links to the same file. */
export function hashDiskImage(image: DiskImage): string {
  const hash = createRollingHash();
  const files = new Map<number, number>();
  for (const [root, dir] of image) {
    hash.text(root);
    for (const { path: choices, node } of descendants(dir)) {
      hash.text(`${node.kind} ${choices}`);
      if (node.kind === "link") hash.text(node.target);
      if (node.kind !== "file") continue;
      const linkIndex = files.get(node.id);
      if (linkIndex === undefined) files.set(node.id, files.size);
      hash.number(linkIndex ?? -1);
      hash.number(node.mode);
      if (linkIndex === undefined) hash.text(digestOf(node.bytes));
    }
  }
  return hash.digest();
}

/** Caches file digests, because thousands of crash states share the same file contents. */
const digests = new WeakMap<FileBytes, string>();

function digestOf(bytes: FileBytes): string {
  const cached = digests.get(bytes);
  if (cached !== undefined) return cached;
  const hash = createRollingHash();
  hash.text(byteString(allBytesOf(bytes)));
  digests.set(bytes, hash.digest());
  return hash.digest();
}
