/** Blocks that came together go into a stage together: each folder and each file is opened once, and blocks side by side are one write. */
import type { ByteString } from "../text.ts";
import { openMade, openOrCreate, treeOf, writeAll } from "./block.ts";
import type { FileName, Handle, StorageProgram } from "./call.ts";
import { apart, imagesRoot, using, usingPath } from "./calls.ts";
import { sideBySide } from "./many-files.ts";
import { partsOfPath } from "./names.ts";
import { refuse } from "./refusal.ts";
import { hasHash } from "./repeat-blocks.ts";
import type { DiskRequest } from "./request.ts";

const HASH_BYTES = 32;

type BlockToWrite = { readonly name: FileName; readonly offset: number; readonly bytes: Uint8Array };
/** Of one directory, those of one file next to each other. */
type Group = { readonly folders: readonly FileName[]; readonly parts: BlockToWrite[] };

/** All are checked before the first is written: a holder that sends one wrong block has given nothing. */
export function* writeBlocks(asked: DiskRequest<"write_blocks">): StorageProgram<void> {
  const { place, stage, files, lengths, hashes, bytes } = asked;
  let end = 0;
  for (let at = 0; at < files.length; at++) {
    const block = bytes.subarray(end, (end += lengths[at] ?? 0));
    const hash = hashes.subarray(at * HASH_BYTES, (at + 1) * HASH_BYTES);
    if (!(yield* hasHash(block, hash))) refuse("block_hash_mismatch", files[at] ?? "");
  }
  const stageFolders = treeOf(place, stage);
  yield* usingPath(yield* imagesRoot(place.root), stageFolders, (dir) => writeGroups(dir, groupsOf(asked)));
}

function groupsOf(asked: DiskRequest<"write_blocks">): readonly Group[] {
  const { files, offsets, lengths } = sideBySide(asked);
  const { bytes } = asked;
  const groups: Group[] = [];
  let folder: string | null = null;
  let end = 0;
  for (const [at, file] of files.entries()) {
    const slash = file.lastIndexOf("/");
    const own = file.slice(0, slash);
    if (own !== folder) groups.push({ folders: partsOfPath(own as ByteString), parts: [] });
    folder = own;
    const block = bytes.subarray(end, (end += lengths[at] ?? 0));
    const [name] = partsOfPath(file.slice(slash) as ByteString);
    if (name === undefined) refuse("block_hash_mismatch", "no name");
    groups.at(-1)?.parts.push({ name, offset: offsets[at] ?? 0, bytes: block });
  }
  return groups;
}

function* writeGroups(stage: Handle, groups: readonly Group[]): StorageProgram<void> {
  for (const { folders, parts } of groups) yield* inMade(stage, folders, parts);
}

function* inMade(
  dir: Handle,
  folders: readonly FileName[],
  parts: readonly BlockToWrite[],
): StorageProgram<void> {
  const [first, ...rest] = folders;
  if (first === undefined) yield* writeParts(dir, parts);
  else yield* using(openMade(dir, first), (inner) => apart(inMade(inner, rest, parts)));
}

function* writeParts(dir: Handle, parts: readonly BlockToWrite[]): StorageProgram<void> {
  for (let at = 0; at < parts.length; ) {
    const from = at;
    const first = parts[from];
    while (at < parts.length && parts[at]?.name === first?.name) at++;
    if (first === undefined) return;
    const file = openOrCreate(dir, first.name, first.offset === 0);
    yield* using(file, (opened) => writeAll(opened, parts.slice(from, at)));
  }
}
