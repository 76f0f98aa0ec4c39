/**
 * Detects a volume that was unmounted while the server was running. Its trees then look deleted, but restoring them would
 * fill the file system underneath, so they count as missing and nothing is written there until the volume returns.
 */
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { directoryAt, type DirectoryConfig } from "../../../boundary/config.ts";
import type { DiskSpace } from "../../../boundary/event.ts";
import type { ByteString } from "../../../core/base/text.ts";
import { keyOf, type VPath } from "../../../core/model/ids.ts";
import { basesOf, setMissing, pathsIn } from "../../../reconciliation/catalog.ts";
import { describePath } from "../../../storage/io/syscall-types.ts";
import { missingImagesSubject } from "../../monitoring/problems/image-problems.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import type { NodeState } from "../../state/node-state.ts";
import { isBelowMount } from "../../state/maintenance/presence.ts";

const WHOLE_DIRECTORY = "" as ByteString;

export function trackVolumes(node: NodeState, measured: readonly DiskSpace[]): void {
  const { volumes } = node.presence;
  const { directories } = node.config;
  for (const root of volumes.keys())
    if (!directories.some((each) => each.root === root)) volumes.delete(root);
  for (const directory of directories) {
    const { key, root, numLevels } = directory;
    const {
      mountPoint,
      layers: stacked = 1,
      mounts = [],
      identity = null,
      refusal,
    } = measured.find((each) => each.root === root) ?? {};
    const before = volumes.get(root);
    if (mountPoint === undefined) {
      if (refusal?.code !== "missing" || before?.identity == null) continue;
      // The directory was deleted, or has gone with a volume above it.
      volumes.set(root, { ...before, identity: null });
      markPathsMissing(node, key, WHOLE_DIRECTORY);
      continue;
    }
    // Removing a duplicate mount of the same volume leaves the directory as it was.
    const hasChanged = before?.identity !== identity || before.unmounted.includes(WHOLE_DIRECTORY);
    const isOuterGone =
      before !== undefined &&
      (before.outer === mountPoint
        ? stacked < before.layers && hasChanged
        : isWithin(before.outer, mountPoint));
    const { outer, layers } = isOuterGone ? before : { outer: mountPoint, layers: stacked };
    const inner = new Set(mounts.filter((each) => each.split("/").length <= numLevels));
    const goneInner = [...(before?.inner ?? [])].filter(
      (each) => !inner.has(each) && basesIn(node, key, each).length > 0,
    );
    const unmounted = isOuterGone ? [WHOLE_DIRECTORY] : goneInner;
    volumes.set(root, { outer, layers, inner: new Set([...inner, ...goneInner]), unmounted, identity });
    for (const each of unmounted) if (!before?.unmounted.includes(each)) markPathsMissing(node, key, each);
    if (before !== undefined && (before.identity !== identity || before.unmounted.length > unmounted.length))
      node.presence.nextPassAt = node.now.mono;
    const [first] = unmounted;
    if (first !== undefined)
      report(node, directory, isOuterGone ? describePath(outer) : `${root}${describePath(first)}`);
    else if ((before?.unmounted.length ?? 0) > 0) setProblem(node, missingImagesSubject(key), null);
  }
}

export function isOnUnmountedVolume({ config, presence }: NodeState, path: VPath): boolean {
  const root = directoryAt(config, path)?.root;
  const unmounted = root === undefined ? [] : (presence.volumes.get(root)?.unmounted ?? []);
  return unmounted.some((each) => isBelowMount(path, each));
}

/** Returns the virtual paths of the directories that were deleted or have lost their volume. */
export function unavailableDirectories({ config, presence }: NodeState): readonly string[] {
  return config.directories.flatMap(({ key, root }) => {
    const { identity, unmounted = [] } = presence.volumes.get(root) ?? {};
    return (identity === null ? [WHOLE_DIRECTORY] : unmounted).map((each) => `/${key}${describePath(each)}`);
  });
}

function basesIn({ catalog }: NodeState, key: string, mount: ByteString): readonly VPath[] {
  return basesOf(catalog).filter((base) => keyOf(base) === key && isBelowMount(base, mount));
}

function markPathsMissing(node: NodeState, key: string, mount: ByteString): void {
  for (const base of basesIn(node, key, mount))
    for (const path of pathsIn(node.catalog, base)) setMissing(node.catalog, path, true);
}

function isWithin(path: ByteString, directory: ByteString): boolean {
  return directory === "/" || `${path}/`.startsWith(`${directory}/`);
}

function report(node: NodeState, { key }: DirectoryConfig, mountPoint: string): void {
  setProblem(node, missingImagesSubject(key), problemOf("volume_unmounted", { place: mountPoint }));
}
