/**
 * Detects a volume that was unmounted while the server was running. Its trees then look deleted, but restoring them would
 * fill the file system underneath, so they are neither scrubbed nor repaired until the volume returns.
 */
import { directoryAt, type DirectoryConfig } from "../../../boundary/config.ts";
import type { DiskSpace } from "../../../boundary/event.ts";
import { type ByteString, byteStringOfText } from "../../../core/base/text.ts";
import { keyOf, type VPath } from "../../../core/model/ids.ts";
import { basesOf } from "../../../reconciliation/catalog.ts";
import { describePath } from "../../../storage/io/syscall-types.ts";
import { missingImagesSubject } from "../../monitoring/problems/image-problems.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import type { NodeState } from "../../state/node-state.ts";

const WHOLE_DIRECTORY = "" as ByteString;

export function trackVolumes(node: NodeState, measured: readonly DiskSpace[]): void {
  const { volumes } = node.presence;
  const { directories } = node.config;
  for (const root of volumes.keys())
    if (!directories.some((each) => each.root === root)) volumes.delete(root);
  for (const directory of directories) {
    const { key, root, numLevels } = directory;
    const { mountPoint, mounts = [] } = measured.find((each) => each.root === root) ?? {};
    if (mountPoint === undefined) continue;
    const before = volumes.get(root);
    const isOuterGone =
      before !== undefined && before.outer !== mountPoint && isWithin(before.outer, mountPoint);
    const outer = isOuterGone ? before.outer : mountPoint;
    const inner = new Set(mounts.filter((each) => each.split("/").length <= numLevels));
    const goneInner = [...(before?.inner ?? [])].filter(
      (each) => !inner.has(each) && hasImagesIn(node, key, each),
    );
    const unmounted = isOuterGone ? [WHOLE_DIRECTORY] : goneInner;
    volumes.set(root, { outer, inner: new Set([...inner, ...goneInner]), unmounted });
    const [first] = unmounted;
    if (first !== undefined)
      report(node, directory, isOuterGone ? describePath(outer) : `${root}${describePath(first)}`);
    else if ((before?.unmounted.length ?? 0) > 0) setProblem(node, missingImagesSubject(key), null);
  }
}

export function isOnUnmountedVolume({ config, presence }: NodeState, path: VPath): boolean {
  const root = directoryAt(config, path)?.root;
  const unmounted = root === undefined ? [] : (presence.volumes.get(root)?.unmounted ?? []);
  return unmounted.some((each) => isWithin(belowRoot(path), each));
}

function hasImagesIn({ catalog }: NodeState, key: string, mount: ByteString): boolean {
  return basesOf(catalog).some((base) => keyOf(base) === key && isWithin(belowRoot(base), mount));
}

function belowRoot(path: VPath): ByteString {
  return byteStringOfText(path.slice(keyOf(path).length + 1));
}

function isWithin(path: ByteString, directory: ByteString): boolean {
  return directory === "/" || `${path}/`.startsWith(`${directory}/`);
}

function report(node: NodeState, { key }: DirectoryConfig, mountPoint: string): void {
  const remedy = "mount it again, or restart the server to download them to the file system underneath";
  setProblem(
    node,
    missingImagesSubject(key),
    `the volume at ${mountPoint}, which holds deployed paths, was unmounted: ${remedy}`,
  );
}
