/**
 * Atomic: a path holds exactly one complete image at every instant, and a replaced tree stays intact for its readers.
 */
import type { Fact } from "../../model/facts.ts";
import { FAST_CLOCK_SHARE } from "../../model/retention.ts";
import { baseOf, layoutOf } from "../../model/configuration.ts";
import { diskPathOf, problemsOf, subtreeAt } from "../../runner/observation/inspect-server.ts";
import type { Subtree } from "../../world/disk/state/subtree-cache.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { getOrCreate, locationKey } from "../tables.ts";
import { VERSIONS_ROOT } from "../../world/network/addresses.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";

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
  hasRestarted: boolean;
};

export function atomic({ model, world, limits }: CheckedRun): Invariant {
  const grace = FAST_CLOCK_SHARE * (limits.oldTreeGraceMs - 1) * MILLISECOND;
  const live = new Map<string, Subtree | null>();
  /** By server, the trees that it has replaced. */
  const replaced = new Map<string, ReplacedTree[]>();
  /** By server, a change of a locked version on a full disk. The report follows the deletion, and ends with the process. */
  const unreportedBreaches = new Map<string, string>();

  function checkChange({ host, path, tree, by }: Fact<"tree_changed">): void {
    const { version, removing } = model.replica(host, path);
    if (tree.kind === "mixed")
      throw new Violation("mixed_tree", `${host} ${path} matches no uploaded image: ${tree.difference}`);
    if (by === "server" && tree.kind !== "image" && version !== null && removing?.image !== version.image)
      throw new Violation("went_back", `${host} ${path} has disappeared`);
    // An operator who deletes a base directory also deletes the replaced trees in it.
    if (by !== "server" && tree.kind !== "image")
      replaced.set(
        host,
        replaced
          .get(host)
          ?.filter((each) => each.path !== path || isIntact(world.host(host) as Host, each)) ?? [],
      );
    const subtree = live.get(locationKey(host, path)) ?? null;
    if (by === "server" && tree.kind === "image" && subtree !== null)
      getOrCreate(replaced, host, () => []).push({
        path,
        subtree,
        since: model.signaturesOf(path, tree.image)[0]?.signedAt ?? 0,
        until: model.env.now() + grace,
        by: tree.image,
        isCommitted: false,
        hasRestarted: false,
      });
    live.set(
      locationKey(host, path),
      tree.kind === "image" ? subtreeAt(world.host(host) as Host, path) : null,
    );
  }

  function isIntact({ disk }: Host, { path, subtree }: ReplacedTree): boolean {
    const [root, base] = diskPathOf(baseOf(path));
    // The versions directory keeps its trees if an operator deletes their base directory.
    const roots = disk.roots().filter((each) => each === root || each === VERSIONS_ROOT);
    const trees = roots.flatMap((each) =>
      disk.names(each, base).map((name) => disk.subtree(each, base === "" ? name : `${base}/${name}`)),
    );
    const same = trees.find((each) => each?.directories.get("") === subtree.directories.get(""));
    return [...subtree.entries.keys()].every((name) => same?.entries.has(name) === true);
  }

  function mayDeleteEarly(
    { name, disk }: Host,
    { path, since, isCommitted, hasRestarted }: ReplacedTree,
  ): boolean {
    const prefix = `.tmp.${diskPathOf(path)[1].split("/").at(-1)}.`;
    const hidden = disk.names(...diskPathOf(baseOf(path))).filter((each) => each.startsWith(prefix));
    return (
      model.excuse("replaced_version_limit", hidden.length >= REPLACED_TREES_MAX) ||
      model.excuse(
        "replaced_version_deleted_early",
        hasRestarted ||
          model.isImpairedSince(name, since, "disk_full") ||
          new Set(model.configsSince(name, since).map(layoutOf)).size > 1 ||
          (!isCommitted && model.isImpairedSince(name, since, "disk_error")),
      )
    );
  }

  return {
    onFact(fact) {
      if (fact.kind === "tree_changed") checkChange(fact);
      if (fact.kind === "exited") for (const tree of replaced.get(fact.host) ?? []) tree.hasRestarted = true;
      if (fact.kind === "exited") unreportedBreaches.delete(fact.host);
      if (fact.kind !== "committed") return;
      const tree = replaced.get(fact.host)?.findLast(({ path }) => path === fact.path);
      if (tree?.by === fact.version.image) tree.isCommitted = true;
    },
    onStep(host) {
      if (!unreportedBreaches.has(host.name)) return;
      const codes = problemsOf(host).map(({ code }) => code);
      if (model.excuseReported("lock_overridden", true, codes)) unreportedBreaches.delete(host.name);
    },
    findPending(healthy) {
      const name = healthy.find((host) => unreportedBreaches.has(host.name))?.name;
      return name === undefined
        ? null
        : [
            "reader_robbed",
            `${name} has changed a locked version without a report: ${unreportedBreaches.get(name)}`,
          ];
    },
    onFsCall(host, { call }) {
      const breach = host.disk.readerLocks.takeBreach();
      if (breach !== null && !model.isImpaired(host.name, "disk_full"))
        throw new Violation("reader_robbed", `${host.name} has changed a locked version: ${breach}`);
      if (breach !== null) unreportedBreaches.set(host.name, breach);
      const trees = call === "unlink" ? replaced.get(host.name) : undefined;
      for (const tree of trees ?? []) {
        if (tree.until > model.env.now() && isIntact(host, tree)) continue;
        if (tree.until > model.env.now() && !mayDeleteEarly(host, tree))
          throw new Violation(
            "reader_robbed",
            `${host.name} deleted files of the tree that it has just replaced at ${tree.path}`,
          );
        replaced.set(host.name, replaced.get(host.name)?.filter((each) => each !== tree) ?? []);
      }
    },
  };
}
