/**
 * Real paths: a deployed link never dangles, and the real path of a version shows that whole version or nothing. The version for
 * which the `after` hook has last succeeded stays.
 */
import { diskPathOf } from "../../runner/observation/inspect-server.ts";
import type { Subtree } from "../../world/disk/state/subtree-cache.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { VERSIONS_ROOT } from "../../world/network/addresses.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { getOrCreate, locationKey } from "../tables.ts";
import { Violation } from "../violation.ts";

type Published = { readonly image: string; readonly tree: Subtree };

export function realPaths({ model, world }: CheckedRun): Invariant {
  /** By server and real path, what readers have seen there. */
  const published = new Map<string, Map<string, Published>>();

  /** By server and path, the real paths of the running `after` hook and of the last one that has succeeded. */
  const hooked = new Map<string, Map<string, { running: string; succeeded: string | null }>>();

  /** By server, the real paths whose tree a fault has deleted. Only the server must not make a link dangle. */
  const deletedByHand = new Set<string>();

  function check({ name, disk }: Host): void {
    for (const path of model.signatures.keys()) {
      const [root, real] = disk.realPathOf(...diskPathOf(path));
      const isDeployed = path.split("/").length === real.split("/").length + 2;
      // A longer path leads into a version, which need not have it.
      if (root !== VERSIONS_ROOT || !isDeployed || !/\.[0-9a-f]{12}\.[^/]+$/.test(real)) continue;
      if (disk.subtree(root, real)?.kind !== "directory" && !deletedByHand.has(locationKey(name, real)))
        throw new Violation("link_dangles", `${name} has a link at ${path} to ${real}, which is missing`);
    }
    for (const [path, { succeeded }] of hooked.get(name) ?? [])
      if (succeeded !== null && disk.subtree(VERSIONS_ROOT, succeeded)?.kind !== "directory")
        throw new Violation(
          "reader_robbed",
          `${name} has deleted ${succeeded}, which the hook of ${path} has loaded`,
        );
    for (const [real, seen] of published.get(name) ?? []) {
      const tree = disk.subtree(VERSIONS_ROOT, real);
      if (tree?.kind !== "directory" || tree === seen.tree) continue;
      const lost = [...seen.tree.entries.keys()].find((entry) => !tree.entries.has(entry));
      if (lost !== undefined)
        throw new Violation("real_path_changed", `${name} shows ${real} without ${lost}`);
    }
  }

  return {
    onFact(fact) {
      if (fact.kind === "disk_replaced") published.delete(fact.host);
      // A start may follow a power cut or convert the layout, and a failing disk may be unable to record the hook's version.
      if (fact.kind === "exited" || fact.kind === "configured" || fact.kind === "impaired")
        hooked.delete(fact.host);
      if (fact.kind === "tree_changed" && (fact.by !== "server" || fact.tree.kind !== "image"))
        hooked.get(fact.host)?.delete(fact.path);
      if (fact.kind === "after_exited" && fact.isOk) {
        const hook = hooked.get(fact.host)?.get(fact.path);
        if (hook !== undefined) hook.succeeded = hook.running;
      }
      if (fact.kind !== "tree_changed" && fact.kind !== "started") return;
      const host = world.host(fact.host);
      if (host === undefined || !host.disk.roots().includes(VERSIONS_ROOT)) return;
      if (fact.kind === "started") return check(host);
      const seen = getOrCreate(published, fact.host, () => new Map<string, Published>());
      if (fact.by === "fault") seen.clear();
      const [root, real] = host.disk.realPathOf(...diskPathOf(fact.path));
      const tree = root === VERSIONS_ROOT ? host.disk.subtree(root, real) : null;
      if (tree === null && fact.by === "fault") deletedByHand.add(locationKey(fact.host, real));
      if (tree === null || fact.tree.kind !== "image") return;
      const { image } = fact.tree;
      if (getOrCreate(seen, real, () => ({ image, tree })).image !== image)
        throw new Violation("real_path_changed", `${fact.host} shows a second image at ${real}`);
    },
    onStep({ name }, { effects }) {
      for (const run of effects) {
        if (run.kind !== "run_hook" || run.event !== "after" || run.realPath === undefined) continue;
        if (model.isImpairedSince(name, 0, "disk_error")) continue;
        // An operator may delete the tree while its services settle.
        if (model.replica(name, run.place.path).tree.kind !== "image") continue;
        const running = diskPathOf(run.place.path)[1].replace(/[^/]+$/, () => run.realPath?.name ?? "");
        const paths = getOrCreate(hooked, name, () => new Map());
        paths.set(run.place.path, { running, succeeded: paths.get(run.place.path)?.succeeded ?? null });
      }
    },
    onFsCall(host, { call }) {
      if ((call === "rename" || call === "unlink") && published.has(host.name)) check(host);
    },
  };
}
