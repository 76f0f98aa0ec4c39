/**
 * Implements `ciruela mount list` and `ciruela mount status`, which show the user's mounts and their uncommitted
 * changes.
 */
import { type Difference, differencesBetween } from "../../../kernel/index/difference.ts";
import { changedTree } from "../../mount/changed-tree.ts";
import { allFolders } from "../../mount/folder.ts";
import type { Run } from "../command.ts";
import { SYSEXIT } from "../exit.ts";
import { jsonObject } from "../output/objects.ts";
import { printable, quoted } from "../output/text.ts";
import { tellDifferences } from "../steps/changes.ts";
import { failNotMounted, isMounted, placeFor } from "./run.ts";
import { changesIn, failDamaged, type Kept } from "./upload.ts";

export async function list({ reporter: voice }: Run): Promise<number> {
  for (const folder of allFolders()) {
    const found = folder.read();
    const changes = await changesIn(folder);
    if (changes === "damaged")
      voice.note(`warning: ${quoted(folder.path)} contains uncommitted changes that cannot be read`);
    if (found === null) continue;
    const mounted = await isMounted(folder);
    const isChanged = changes !== null;
    if (!mounted && !isChanged) continue; // Skip stale state left by a killed mount process.
    const { directory, path, image, signedMs, isWritable } = found.record;
    const why = isChanged ? folder.readKeepReason() : null;
    const gone = (): string => (folder.isLocked() ? "unmounted, uploading" : "not mounted");
    const words = [mounted ? (isWritable ? "writable" : "read-only") : gone()];
    if (isChanged) words.push(`uncommitted changes${why === null ? "" : ` (${why.message})`}`);
    voice.data(
      `${printable(directory)}  ${path}  ${image}  ${words.join(", ")}  ${printable(folder.path)}`,
      jsonObject("mount", {
        directory,
        path,
        image,
        signed: signedMs === null ? null : new Date(signedMs).toISOString(),
        writable: isWritable,
        mounted,
        changed: isChanged,
        folder: folder.path,
        ...why,
      }),
    );
  }
  return SYSEXIT.ok;
}

/** Prints the local changes relative to the mounted version, without contacting any server. */
export async function status(written: string, { reporter: voice }: Run): Promise<number> {
  const place = placeFor(written, voice);
  if (typeof place === "number") return place;
  const { stateDirectory: folder } = place;
  const found = folder.read();
  const kept = await changesIn(folder);
  if (kept === "damaged") return failDamaged(voice, written, folder);
  if (found === null || (kept === null && !(await isMounted(folder)))) return failNotMounted(voice, written);
  const why = folder.readKeepReason();
  if (kept !== null && why !== null) voice.note(`not uploaded: ${why.message}`);
  if (kept !== null && folder.uploadLog.hasAttempts(kept.index.image))
    voice.note(
      "an upload is still in progress or was interrupted: the next commit will check whether the servers received it",
    );
  const changes = kept === null ? [] : await differencesOf(kept, folder.changes);
  tellDifferences(changes, voice);
  if (changes.length === 0) voice.note(`${quoted(written)} has no changes`);
  return SYSEXIT.ok;
}

async function differencesOf({ index, draft }: Kept, changes: string): Promise<readonly Difference[]> {
  const version = { index, read: neverRead };
  const { tree } = await changedTree(version, draft, { changes, completed: null, onProgress: () => {} });
  return differencesBetween(index, tree);
}

function neverRead(): never {
  throw new Error("partially local blocks are never read");
}
