/**
 * Shows a directory that has a versions directory as if it had the default layout, so that faults and invariants name a
 * tree in the same way in both: links lead to their trees, and hidden trees appear beside the live ones.
 */
import type { FileName, RootName } from "../../../../kernel/storage/io/syscall-types.ts";
import type { DiskImage } from "../crash/power-loss.ts";
import type { DirectoryNode, Inode } from "./inodes.ts";
import { nodeAt } from "./subtree-cache.ts";

const SUFFIX = "-versions";
const LINK_TARGET = /^(?:\.\.\/)+[^/]+-versions\/(.+)$/;

function versionsRootOf(root: RootName): RootName {
  return `${root}${SUFFIX}` as RootName;
}

/** Returns the path in the versions directory to which an entry leads, or null if it is not such a link. */
function linkedPathOf(node: Inode | undefined): string | null {
  return node?.kind === "link" ? (LINK_TARGET.exec(node.target)?.[1] ?? null) : null;
}

function subdirectoryOf(dir: DirectoryNode | undefined, name: string): DirectoryNode | undefined {
  const node = dir?.entries.get(name as FileName);
  return node?.kind === "directory" ? node : undefined;
}

/** Returns where a path really is. */
export function realPathOf(roots: DiskImage, root: RootName, path: string): readonly [RootName, string] {
  const versionsRoot = versionsRootOf(root);
  let hidden = roots.get(versionsRoot);
  if (hidden === undefined) return [root, path];
  let live = roots.get(root);
  const names = path.split("/") as FileName[];
  for (const [at, name] of names.entries()) {
    const hiddenEntry = name.startsWith(".tmp.") ? hidden?.entries.get(name) : undefined;
    const target = linkedPathOf(hiddenEntry ?? live?.entries.get(name));
    if (target !== null) return [versionsRoot, [target, ...names.slice(at + 1)].join("/")];
    if (hiddenEntry !== undefined) return [versionsRoot, path];
    [live, hidden] = [subdirectoryOf(live, name), subdirectoryOf(hidden, name)];
  }
  return [root, path];
}

/** Returns a read-only view of a root directory. Its trees are the real inodes. */
export function linkedViewOf(roots: DiskImage, root: RootName): DirectoryNode | undefined {
  const [top, versions] = [roots.get(root), roots.get(versionsRootOf(root))];
  const merge = (live: DirectoryNode, hidden: DirectoryNode | undefined): DirectoryNode => {
    if (hidden === undefined || versions === undefined) return live;
    const entries = new Map<FileName, Inode>();
    const temporary = [...hidden.entries].filter(([name]) => name.startsWith(".tmp."));
    for (const [name, node] of [...live.entries, ...temporary]) {
      const target = linkedPathOf(node);
      const isAbove = node.kind === "directory" && !name.startsWith(".tmp.");
      const found =
        target !== null
          ? nodeAt(versions, target)
          : isAbove
            ? merge(node, subdirectoryOf(hidden, name))
            : node;
      if (found !== null) entries.set(name, found);
    }
    return { ...live, entries };
  };
  return top && merge(top, versions);
}
