/**
 * Reports volumes that are mounted inside an image's tree. The server does not touch them, but a mount stays with its
 * version, so the volume disappears from the image's path at the next upload.
 *
 * The problem lasts until the volume is unmounted, even if its tree is renamed for deletion.
 */
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import type { DirectoryConfig } from "../../../boundary/config.ts";
import type { DiskSpace } from "../../../boundary/event.ts";
import { retainedAt } from "../../state/releases/history.ts";
import { joinVPath, nameOf, parentOf, parseVPath, type VPath } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { describePath } from "../../../storage/io/syscall-types.ts";
import {
  FOREIGN_PREFIX,
  parseVersionName,
  stageName,
  TRASH_PREFIX,
} from "../../../storage/io/on-disk-names.ts";
import { type ByteString, byteStringOfText, textOfByteString } from "../../../core/base/text.ts";
import { replaceProblems } from "../../state/monitoring/problems.ts";
import { expectedVersionAt } from "../../state/path-state.ts";

const SUBJECT_PREFIX = "mount in ";
const NAMED_MOUNTS_MAX = 3;

export function reportMounts(node: NodeState, volumes: readonly DiskSpace[]): void {
  const found = new Map<ProblemSubject, string[]>();
  for (const directory of node.config.directories) {
    const { mounts = [], versionMounts = [] } = volumes.find(({ root }) => root === directory.root) ?? {};
    for (const [root, all] of [
      [directory.root, mounts],
      [directory.versions?.root, versionMounts],
    ] as const)
      for (const mount of root === undefined ? [] : all) {
        const path = imageContaining(node, directory, mount, root !== directory.root);
        if (path === null) continue;
        const subject: ProblemSubject = `${SUBJECT_PREFIX}${path}`;
        found.set(subject, [...(found.get(subject) ?? []), `${root}${describePath(mount)}`]);
      }
  }
  const problems = new Map([...found].map(([subject, mounts]) => [subject, mountProblem(mounts)]));
  replaceProblems(node, SUBJECT_PREFIX, problems);
}

/**
 * Re-reads the mount points after an image's tree may have been renamed, so that the problem does not show a stale
 * path.
 */
export function refreshMounts(node: NodeState, path: VPath): void {
  if (node.problems.list.has(`${SUBJECT_PREFIX}${path}`)) node.effects.push({ kind: "measure_space" });
}

function mountProblem(mounts: readonly string[]): Problem {
  return problemOf("volume_in_path", { places: mounts.slice(0, NAMED_MOUNTS_MAX), count: mounts.length });
}

/**
 * Returns the path of the image whose live or replaced tree contains a mount point. Null if the mount is at or above a
 * base directory.
 */
function imageContaining(
  node: NodeState,
  { key, numLevels }: DirectoryConfig,
  mount: ByteString,
  isInVersions: boolean,
): VPath | null {
  const names = mount.split("/").slice(1, numLevels + 1) as ByteString[];
  const version = isInVersions ? parseVersionName(names.at(-1) ?? mount) : null;
  if (version !== null) names.splice(-1, 1, version.name);
  const text = names.length < numLevels ? null : textOfByteString(names.join("/") as ByteString);
  const path = text === null ? null : parseVPath(`/${key}/${text}`);
  if (path === null) return null;
  if (version !== null || expectedVersionAt(node, path) !== null) return path;
  const tree = byteStringOfText(nameOf(path));
  const isTree = (image: VPath, stage: string): boolean =>
    parentOf(image) === parentOf(path) && stageName(nameOf(image), stage) === tree;
  const retainedOwner = [...node.history.retained.keys()].find((image) =>
    retainedAt(node.history, image).some(({ stage }) => isTree(image, stage)),
  );
  const owner = retainedOwner ?? node.gc.oldTrees.find((old) => isTree(old.path, old.stage))?.path;
  if (owner !== undefined) return owner;
  // `PREFIX.NAME.TAG` is either a foreign directory that an upload moved aside, or a tree that is being deleted.
  const prefix = [FOREIGN_PREFIX, TRASH_PREFIX].find((each) => tree.startsWith(each));
  if (prefix === undefined) return null;
  const name = nameOf(path).slice(prefix.length);
  return joinVPath(parentOf(path) ?? path, name.replace(/\.[^.]*$/, ""));
}
