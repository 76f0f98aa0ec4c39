/**
 * If a repair or a restore replaces a tree, the services and the `after` command run again. Hooks may write into a tree, so
 * repairs that no client has caused do this only once for each version, and the server then reports a problem.
 */
import { serves } from "../../model/configuration.ts";
import { type Fact, imageOf } from "../../model/facts.ts";
import { mustRunHook } from "../../model/rollouts.ts";
import { problemsOf } from "../../runner/observation/inspect-server.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { deleteHost, locationKey } from "../tables.ts";
import { Violation } from "../violation.ts";

type Repair = {
  readonly host: string;
  readonly path: string;
  readonly image: string;
  readonly at: number;
  /** True if an earlier repair of the version has had its turn, so that a problem may replace the hooks. */
  readonly isRepeated: boolean;
  readonly isBackground: boolean;
  /** True if the hooks have run for an earlier background repair, and no client has deployed the version since. */
  readonly isForbidden: boolean;
  hasStarted: boolean;
  /** False if only the version's first run, which was still pending, has seen the repaired tree. */
  hasRerun?: boolean;
  isSettled: boolean;
};

export function repairHooks({ model }: CheckedRun): Invariant {
  /** By server and path, the last repair of the live image. */
  const repairs = new Map<string, Repair>();
  /** Every repair that a server's disks have seen, and those that its database may remember after a disk was replaced. */
  const [past, inherited] = [new Set<string>(), new Set<string>()];
  /** By server and path, when a client last deployed to it. */
  const requestedAt = new Map<string, number>();

  function onTreeChanged({ host, path, tree, version, by }: Fact<"tree_changed">): void {
    const [key, { tree: before }] = [locationKey(host, path), model.replica(host, path)];
    const [last, image] = [repairs.get(key), imageOf(tree)];
    if (last !== undefined && image === null) last.isSettled = true;
    if (image === null) return;
    if (last?.image !== image) repairs.delete(key);
    const wasIntact = before.kind === "image" && !before.isDamaged;
    if (by !== "server" || version === null || wasIntact) return;
    if (model.env.records(host, path).committed?.image !== image) return;
    const earlier = repairs.get(key);
    past.add(locationKey(host, path, image));
    const isRequested = (requestedAt.get(key) ?? -1) >= model.replica(host, path).committedAt;
    repairs.set(key, {
      host,
      path,
      image,
      at: model.env.now(),
      isRepeated: earlier !== undefined || inherited.has(locationKey(host, path, image)),
      isBackground: !isRequested,
      isForbidden:
        !isRequested &&
        earlier !== undefined &&
        (earlier.isForbidden || (earlier.isBackground && earlier.hasRerun === true && earlier.isSettled)),
      hasStarted: false,
      isSettled: !mustRunHook(model, host, path, image, "after"),
    });
  }

  /** The database may have stayed, or come from a copy that was made after a repair. */
  function onDiskReplaced({ host, origin }: Fact<"disk_replaced">): void {
    const source = origin ?? host;
    deleteHost(host, repairs);
    for (const key of [...past].filter((each) => each.startsWith(`${source} `)))
      for (const table of [past, inherited]) table.add(host + key.slice(source.length));
  }

  /** Returns true if the hook has only services, and each has loaded the repaired tree. */
  function haveUnitsLoaded({ host, at }: Repair): boolean {
    const { configs, units } = model.host(host);
    const hasCommand = configs.some(({ config }) => config.hooks?.after != null);
    return !hasCommand && [...units.values()].every(({ loads }) => (loads.at(-1)?.at ?? -1) >= at);
  }

  return {
    onFact(fact) {
      if (fact.kind === "tree_changed") onTreeChanged(fact);
      if (fact.kind === "disk_replaced") onDiskReplaced(fact);
      if (!("path" in fact)) return;
      const key = locationKey(fact.host, fact.path);
      if (fact.kind === "verifying") requestedAt.set(key, model.env.now());
      if (fact.kind === "repair_hook_ended") past.add(locationKey(fact.host, fact.path, fact.image));
      // The repair of a lost index replaces an intact tree, which `onTreeChanged` does not see, and it also has the version's turn.
      if (fact.kind === "repair_hook_ended" && !repairs.has(key)) {
        const { host, path, image } = fact;
        const flags = {
          isRepeated: false,
          isBackground: false,
          isForbidden: false,
          hasStarted: true,
          isSettled: true,
        };
        repairs.set(key, { host, path, image, at: model.env.now(), ...flags });
      }
      const repair = repairs.get(key);
      if (repair === undefined || !("image" in fact) || fact.image !== repair.image) return;
      if (fact.kind === "repair_hook_started" && repair.isForbidden)
        throw new Violation(
          "repair_unhooked",
          `${fact.host} runs its after hook for a second background repair of ${fact.path}`,
        );
      if (fact.kind === "repair_hook_started") repair.hasRerun = true;
      if (fact.kind === "repair_hook_started" || (fact.kind === "hook_started" && fact.hook === "after"))
        repair.hasStarted = true;
      if (fact.kind !== "repair_hook_ended" && (fact.kind !== "hook_ended" || fact.hook !== "after")) return;
      repair.hasStarted ||= haveUnitsLoaded(repair);
      repair.isSettled ||= repair.hasStarted || fact.result !== "ok";
    },
    onLog(host, { mark }) {
      if (mark !== "problem" || repairs.size === 0) return;
      for (const repair of repairs.values())
        if (repair.host === host.name && repair.isRepeated)
          repair.isSettled ||= problemsOf(host).some(
            ({ about, code, fields }) =>
              about === `hooks of ${repair.path}` &&
              (code === "repair_without_hooks" || fields.also !== undefined),
          );
    },
    findPending(healthy) {
      for (const repair of repairs.values()) {
        const { host, path, image, isSettled } = repair;
        if (isSettled || !healthy.some(({ name }) => name === host)) continue;
        if (serves(model.config(host), path) && mustRunHook(model, host, path, image, "after"))
          return ["repair_unhooked", `${host} has repaired ${path}, but has not run its after hook again`];
      }
      return null;
    },
  };
}
