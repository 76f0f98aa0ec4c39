/**
 * Atomic: a path holds exactly one complete image at every instant, and a replaced tree stays intact for its readers.
 */
import type { Fact } from "../../model/facts.ts";
import { FAST_CLOCK_SHARE } from "../../model/retention.ts";
import { baseOf, layoutOf } from "../../model/configuration.ts";
import { diskPathOf, subtreeAt } from "../../runner/observation/inspect-server.ts";
import type { Subtree } from "../../world/disk/state/subtree-cache.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { getOrCreate, locationKey } from "../tables.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";

/** A server keeps this many unused trees per path. The stage of a download that did not finish is one of them. */
const REPLACED_TREES_MAX = 8;

type ReplacedTree = {
  readonly path: string;
  readonly subtree: Subtree;
  /** The time at which the replacing version was signed. */
  readonly since: number;
  readonly until: number;
  readonly by: string;
  /** False while the switch has not succeeded. After a disk error, the tree is deleted as a stage. */
  isCommitted: boolean;
};

export function atomic({ model, world, limits }: CheckedRun): Invariant {
  const grace = FAST_CLOCK_SHARE * (limits.oldTreeGraceMs - 1) * MILLISECOND;
  const live = new Map<string, Subtree | null>();
  /** By server, the trees that its running process has replaced. */
  const replaced = new Map<string, ReplacedTree[]>();

  function checkChange({ host, path, tree, by }: Fact<"tree_changed">): void {
    const { version, removing } = model.replica(host, path);
    if (tree.kind === "mixed")
      throw new Violation("mixed_tree", `${host} ${path} matches no uploaded image: ${tree.difference}`);
    if (by === "server" && tree.kind !== "image" && version !== null && removing?.image !== version.image)
      throw new Violation("went_back", `${host} ${path} has disappeared`);
    const subtree = live.get(locationKey(host, path)) ?? null;
    if (by === "server" && tree.kind === "image" && subtree !== null)
      getOrCreate(replaced, host, () => []).push({
        path,
        subtree,
        since: model.signaturesOf(path, tree.image)[0]?.signedAt ?? 0,
        until: model.env.now() + grace,
        by: tree.image,
        isCommitted: false,
      });
    live.set(
      locationKey(host, path),
      tree.kind === "image" ? subtreeAt(world.host(host) as Host, path) : null,
    );
  }

  function isIntact({ disk }: Host, { path, subtree }: ReplacedTree): boolean {
    const [root, base] = diskPathOf(baseOf(path));
    const trees = disk
      .names(root, base)
      .map((name) => disk.subtree(root, base === "" ? name : `${base}/${name}`));
    const same = trees.find((each) => each?.directories.get("") === subtree.directories.get(""));
    return [...subtree.entries.keys()].every((name) => same?.entries.has(name) === true);
  }

  return {
    onFact(fact) {
      if (fact.kind === "tree_changed") checkChange(fact);
      if (fact.kind === "exited") replaced.delete(fact.host);
      if (fact.kind !== "committed") return;
      const tree = replaced.get(fact.host)?.findLast(({ path }) => path === fact.path);
      if (tree?.by === fact.version.image) tree.isCommitted = true;
    },
    onFsCall(host, { call }) {
      // A server deletes all replaced trees when a reload moves or removes their directory, and when it runs out of space.
      if (call !== "unlink" || model.isImpaired(host.name, "disk_full")) return;
      for (const tree of replaced.get(host.name) ?? []) {
        if (!tree.isCommitted || tree.until <= model.env.now() || isIntact(host, tree)) continue;
        if (new Set(model.configsSince(host.name, tree.since).map(layoutOf)).size > 1) continue;
        if (model.replica(host.name, tree.path).admitted.length <= REPLACED_TREES_MAX)
          throw new Violation(
            "reader_robbed",
            `${host.name} deleted files of the tree that it has just replaced at ${tree.path}`,
          );
      }
    },
  };
}
