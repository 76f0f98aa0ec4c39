/**
 * Implements `ciruela mount list` and `ciruela mount status`, which show the user's mounts and their uncommitted
 * changes.
 */
import { type TreeDifference, differencesBetween } from "../../../kernel/core/index/trees/difference.ts";
import { computeChangedTree } from "../../mount/commit/changed-tree.ts";
import { listStateDirectories } from "../../mount/lifecycle/state-directory.ts";
import type { CommandContext } from "../command.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { printable, quoted } from "../../client/report/text-formatting.ts";
import { printDifferences } from "../output/entry-changes.ts";
import { failNotMounted, isMounted, locateMount, mountToJson } from "./subcommand-setup.ts";
import { readUncommittedChanges, failDamagedChanges, type UncommittedChanges } from "./upload-changes.ts";

export async function printMountList({ reporter }: CommandContext): Promise<number> {
  for (const stateDirectory of listStateDirectories()) {
    const found = stateDirectory.read();
    const changes = await readUncommittedChanges(stateDirectory);
    if (changes === "damaged")
      reporter.note(
        `warning: ${quoted(stateDirectory.path)} contains uncommitted changes that cannot be read`,
      );
    if (found === null) continue;
    const mounted = await isMounted(stateDirectory);
    const isChanged = changes !== null;
    if (!mounted && !isChanged) continue; // Skip stale state left by a killed mount process.
    const { directory, path, image, isWritable } = found.record;
    const keepReason = isChanged ? stateDirectory.readKeepReason() : null;
    const describeUnmounted = (): string =>
      stateDirectory.isLocked() ? "unmounted, uploading" : "not mounted";
    const labels = [mounted ? (isWritable ? "writable" : "read-only") : describeUnmounted()];
    if (isChanged) labels.push(`uncommitted changes${keepReason === null ? "" : ` (${keepReason.message})`}`);
    reporter.data(
      `${printable(directory)}  ${path}  ${image}  ${labels.join(", ")}  ${printable(stateDirectory.path)}`,
      jsonObject("mount", {
        ...mountToJson(found.record, stateDirectory, mounted, isChanged),
        ...keepReason,
      }),
    );
  }
  return SYSEXIT.ok;
}

/** Prints the local changes relative to the mounted version, without contacting any server. */
export async function printMountStatus(mountPoint: string, { reporter }: CommandContext): Promise<number> {
  const location = locateMount(mountPoint, reporter);
  if (typeof location === "number") return location;
  const { stateDirectory } = location;
  const found = stateDirectory.read();
  const localChanges = await readUncommittedChanges(stateDirectory);
  if (localChanges === "damaged") return failDamagedChanges(reporter, mountPoint, stateDirectory);
  if (found === null || (localChanges === null && !(await isMounted(stateDirectory))))
    return failNotMounted(reporter, mountPoint);
  const keepReason = stateDirectory.readKeepReason();
  if (localChanges !== null && keepReason !== null) reporter.note(`not uploaded: ${keepReason.message}`);
  if (localChanges !== null && stateDirectory.uploadLog.hasAttempts(localChanges.index.image))
    reporter.note(
      "an upload is still in progress or was interrupted: the next commit will check whether the servers received it",
    );
  const changes = localChanges === null ? [] : await differencesOf(localChanges, stateDirectory.changes);
  printDifferences(changes, reporter);
  if (changes.length === 0) reporter.note(`${quoted(mountPoint)} has no changes`);
  return SYSEXIT.ok;
}

async function differencesOf(
  { index, draft }: UncommittedChanges,
  changes: string,
): Promise<readonly TreeDifference[]> {
  const options = { changes, completed: null, onProgress: () => {} };
  const { tree } = await computeChangedTree({ index, read: neverRead }, draft, options);
  return differencesBetween(index, tree);
}

function neverRead(): never {
  throw new Error("partially local blocks are never read");
}
