/** Watches the paths on each server's disk, and reports every change of a tree to the model. */
import { locationKey } from "../../invariants/tables.ts";
import { type Fact, imageOf, isSameTree, newestOf, type Tree, type Version } from "../../model/facts.ts";
import type { Model } from "../../model/model.ts";
import { isForeignMarker } from "../../world/disk/content/foreign-files.ts";
import type { Subtree } from "../../world/disk/state/subtree-cache.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { subtreeAt } from "./inspect-server.ts";
import { describeTreeDifference } from "./tree-difference.ts";

export type TreeWatcher = (host: Host, by: Fact<"tree_changed">["by"]) => void;

/**
 * Identifies a directory by comparing it with the images that clients have signed for the path. Damage can make it match
 * several, so the `likely` ones are tried first.
 */
export function identifyTree(
  model: Model,
  host: string,
  path: string,
  subtree: Subtree | null,
  likely: readonly (string | null | undefined)[],
): Tree {
  if (subtree === null) return { kind: "absent" };
  const { damage } = model.host(host);
  let first: string | null = null;
  for (const image of new Set([...likely, ...(model.signatures.get(path) ?? []).map((each) => each.image)])) {
    const content = model.contentOf(path, image ?? "");
    if (content === null || typeof image !== "string") continue;
    let isDamaged = false;
    const difference = describeTreeDifference(
      subtree,
      content,
      (_, inode) => (isDamaged = damage.has(inode)),
    );
    if (difference === null) return { kind: "image", image, isDamaged };
    first ??= `compared with ${model.describe(path, image)}, ${difference}`;
  }
  const isParent =
    model.configsSince(host, 0).some(({ levels }) => levels + 2 > path.split("/").length) ||
    model.isImpaired(host, "disk_replaced");
  const hasChildren = isParent && [...model.signatures.keys()].some((other) => other.startsWith(`${path}/`));
  if (hasChildren || [...subtree.entries.keys()].some(isForeignMarker)) return { kind: "foreign" };
  return { kind: "mixed", difference: first ?? "" };
}

export function createTreeWatcher(
  model: Model,
  runsKernel: boolean,
  record: (fact: Fact) => void,
): TreeWatcher {
  const seen = new Map<string, Subtree | null>();

  /** A custom protocol has no database that names the version, so take the newest one that the server may know. */
  function guessVersion(host: string, path: string, image: string | null): Version | null {
    const admittedBy = (name: string): readonly Version[] =>
      model.replica(name, path).admitted.filter((each) => each.image === image);
    const signed = model.signaturesOf(path, image ?? "").filter(({ key }) => key !== "stranger");
    const version = newestOf(...admittedBy(host)) ?? newestOf(...signed);
    if (version !== null) record({ kind: "verifying", host, path, version });
    return version;
  }

  return (server, by) => {
    const host = server.name;
    for (const path of model.signatures.keys()) {
      const [subtree, before] = [subtreeAt(server, path), seen.get(locationKey(host, path)) ?? null];
      if (subtree === before && by === "server") continue;
      seen.set(locationKey(host, path), subtree);
      const [replica, { committed, pending }] = [model.replica(host, path), model.env.records(host, path)];
      const isSameDirectory = subtree?.directories.get("") === before?.directories.get("");
      const likely = [
        isSameDirectory ? imageOf(replica.tree) : null,
        by === "server" ? pending?.image : null,
        committed?.image,
      ];
      const tree = identifyTree(model, host, path, subtree, likely);
      if (by === "server" && isSameDirectory && isSameTree(tree, replica.tree)) continue;
      const recorded = newestOf(
        ...[committed, by === "server" || committed?.image !== imageOf(tree) ? pending : null].filter(
          (each) => each?.image === imageOf(tree),
        ),
      );
      record({
        kind: "tree_changed",
        host,
        path,
        tree,
        by,
        version: runsKernel ? recorded : guessVersion(host, path, imageOf(tree)),
      });
    }
  };
}
