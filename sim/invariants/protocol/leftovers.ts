/** Once its work has ended, a server has empty queues, a purpose for every hidden tree, and complete retained versions. */
import { all } from "../../../kernel/core/base/iterables.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { NodeSpec } from "../../runner/protocols/protocol-interface.ts";
import { imageOf } from "../../model/facts.ts";
import { statementsOf } from "../../model/records.ts";
import { isSameRelease } from "../../model/releases.ts";
import { baseOf, directoryKeyOf, layoutOf, serves } from "../../model/configuration.ts";
import { diskPathOf, runningStateOf, subtreeAt } from "../../runner/observation/inspect-server.ts";
import { describeTreeDifference } from "../../runner/observation/tree-difference.ts";
import { STRAY_FILE_NAME } from "../../world/disk/content/foreign-files.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { InvariantFactory, Pending } from "../invariant.ts";
import { findBrokenLaw, type Laws } from "../tables.ts";
import { hasFixedLayout, hasIntactDisk, hasModifiedFiles, hasTrueMessages } from "./preconditions.ts";
import { checkStatusPages } from "./status-endpoints.ts";

const IDLE_LAWS: Laws<NodeState> = {
  "queued uploads": ({ admission: { uploads, queues, storing, reverts } }) =>
    uploads.size + queues.size + storing.size + reverts.size === 0,
  "pushed indexes": ({ downloads }) => downloads.pushedIndexes.size === 0,
  "unpublished changes": ({ catalog }) => catalog.dirty.size === 0,
  "unfinished votes": ({ votes }) =>
    all(votes.directories.values(), ({ unsaved }) => unsaved.responses.length === 0),
  "queued offers": ({ antiEntropy }) => antiEntropy.backlog.length === 0,
  "directory scans": ({ directories }) =>
    all(directories.states.values(), ({ kind }) => kind === "partly_read" || kind === "unusable"),
  "pending hooks": ({ hooks }) => hooks.queue.length + hooks.running.length === 0,
  "queued scrubs": ({ scrub }) => scrub.rechecks.length === 0,
  removals: ({ retention }) => retention.running.size + retention.waiting.length === 0,
};

export const noLeftovers: InvariantFactory = (run) => {
  const { model } = run;
  /** Each server must be idle once. Periodic work may keep them from being idle together. */
  const idle = new Set<Host>();

  /** Returns true if a server may have lost the version that it replaced at `switchedAt`. */
  function mayHaveDropped(host: string, path: string, switchedAt: number): boolean {
    const { history, switchInterruptedAt, timesLostAt } = model.replica(host, path);
    const previousAt = history.findLast(({ at }) => at < switchedAt)?.at ?? 0;
    // Damage adds an entry to the history, but the server has recorded that version when it went live.
    const recordedAt =
      history.findLast(
        ({ at, tree }, nth) =>
          at < switchedAt &&
          !(
            tree.kind === "image" &&
            tree.isDamaged &&
            imageOf(history[nth - 1]?.tree ?? tree) === tree.image
          ),
      )?.at ?? 0;
    return (
      model.excuse("replaced_disk", model.host(host).diskReplacedAt >= recordedAt) ||
      model.excuse("kept_version_unverified", recordedAt <= timesLostAt && timesLostAt <= switchedAt) ||
      model.excuse("kept_version_evicted", model.isImpairedSince(host, previousAt, "disk_full")) ||
      model.excuse(
        "kept_version_cleaned",
        model.configsSince(host, switchedAt).some(({ clean }) => clean !== null),
      ) ||
      model.excuse(
        "kept_version_interrupted",
        switchInterruptedAt >= switchedAt ||
          new Set(model.configsSince(host, previousAt).map(layoutOf)).size > 1 ||
          model.isImpairedSince(host, recordedAt, "disk_error"),
      ) ||
      model.excuse(
        "kept_version_deleted",
        history.some(({ at, tree }) => at >= previousAt && tree.kind !== "image"),
      )
    );
  }

  function findLeftover(host: Host, state: NodeState): Pending | null {
    const [{ name, disk }, { gc, history }] = [host, state];
    const queue = findBrokenLaw(IDLE_LAWS, state);
    if (queue !== undefined) return ["not_at_rest", `${name} still has ${queue}`];
    for (const { address, inProgress } of state.gossip.view.activePeers) {
      const peer = run.world.host(run.world.network.endpointAt(address)?.name ?? "");
      if (inProgress.size > 0 && peer && idle.has(peer) && hasTrueMessages(model))
        return ["not_at_rest", `${name} believes that ${peer.name} is still downloading`];
    }
    for (const [path, { history: trees, confirmed }] of model.host(name).replicas) {
      const served = trees.map(({ tree }) => imageOf(tree));
      const current = served.at(-1) ?? null;
      const previous = served
        .slice(0, -1)
        .findLastIndex((each) => !isSameRelease(model, path, each, current));
      const switchedAt = trees[previous + 1]?.at ?? 0;
      const retains = (config: NodeSpec): boolean =>
        serves(config, path) && (config.settings?.everywhere.keepVersions ?? 0) > 0;
      if (
        served[previous] &&
        current &&
        confirmed &&
        !history.retained.has(path as VPath) &&
        model.configsSince(name, switchedAt).every(retains) &&
        !mayHaveDropped(name, path, switchedAt)
      )
        return ["version_lost", `${name} retains no earlier version of ${path}`];
    }
    for (const [path, versions] of history.retained) {
      const images = [
        imageOf(model.replica(name, path).tree),
        ...versions.map(({ version }) => version.image),
      ];
      if (new Set(images).size < images.length && hasIntactDisk(model, name))
        return ["version_lost", `${name} has a version of ${path} twice`];
      // A release counts once, however many of its images are kept, and the live one does not count.
      const count = images.filter(
        (image, at) =>
          at > 0 && !images.slice(0, at).some((other) => isSameRelease(model, path, image, other)),
      ).length;
      // The last version that was rolled back, or that a canary has replaced, is retained beyond the limit.
      const hasCancelled =
        versions.some((each) => each.isTakenBack) ||
        model.signatures.get(path)?.some(({ steps }) => steps.length > 0);
      // So is the last permanent version, while an expiring one is live.
      const isExpiring = statementsOf(model, path, "deploy").some(
        ({ image, expires }) => image === images[0] && expires !== null,
      );
      // So is a release that a change to an older version has replaced, while the server reports it.
      const isBypassed = ({ version }: (typeof versions)[number]): boolean =>
        (model.signatures.get(path) ?? []).some(
          ({ timestamp, condition }) =>
            timestamp > version.timestamp &&
            condition !== null &&
            model
              .signaturesOf(path, condition)
              .some((each) => each.image !== version.image && each.timestamp < version.timestamp),
        );
      // It cannot rule that out while its log is missing the version that a later change was based on.
      const logged = state.records.directories.get(directoryKeyOf(path))?.log.paths.get(path) ?? [];
      const isLogged = (image: string, before = Infinity): boolean =>
        logged.some(
          ({ time, records }) =>
            time < before &&
            records.some(({ statement }) => statement.kind === "version" && statement.image === image),
        );
      const mayBeBypassed = ({ version }: (typeof versions)[number]): boolean =>
        (model.signatures.get(path) ?? []).some(
          ({ image, timestamp, condition }) =>
            timestamp > version.timestamp &&
            condition !== null &&
            condition !== version.image &&
            isLogged(image) &&
            !isLogged(condition, timestamp),
        );
      const hasLost =
        (state.problems.list.has(`release of ${path}`) && versions.some(isBypassed)) ||
        versions.some(mayBeBypassed);
      const extra = Number(hasCancelled === true) + Number(isExpiring) + Number(hasLost);
      // Each version that is not known to be a verified build may stand in the place of one, which then stays too.
      const isBuild = (image: string | null): boolean =>
        logged.some(({ records }) =>
          records.some(
            ({ statement }) =>
              statement.image === image && statement.origin && Object.keys(statement.origin).length === 0,
          ),
        ) && !versions.some((each) => each.version.image === image && each.canarySteps !== undefined);
      const others = images.filter((image) => !isBuild(image)).length;
      const limitOf = (kept = 0): number => kept + extra + (kept === 0 ? 0 : Math.min(others, kept + 1));
      if (
        model
          .configsSince(name, 0)
          .every(({ settings }) => count > limitOf(settings?.everywhere.keepVersions))
      )
        return ["version_lost", `${name} retains ${count} versions of ${path}`];
      for (const { version, stage } of versions) {
        const [tree, content] = [subtreeAt(host, path, stage), model.contentOf(path, version.image)];
        // The `litter` fault can reach the tree of a deleted path before the server has recorded that it retains it.
        const written = tree && {
          ...tree,
          entries: new Map([...tree.entries].filter(([name]) => !name.endsWith(STRAY_FILE_NAME))),
        };
        const difference =
          written && content ? describeTreeDifference(written, content, () => false) : "its tree is missing";
        const isDamaged =
          hasModifiedFiles(model, name) || model.isImpairedSince(name, model.env.now(), "disk_error");
        if (
          difference !== null &&
          !model.excuse("kept_version_damaged", isDamaged) &&
          !model.excuse("replaced_disk", model.isImpaired(name, "disk_replaced"))
        )
          return ["version_lost", `${name} retains a version of ${path}, but ${difference}`];
      }
    }
    if (!hasIntactDisk(model, name) || !hasFixedLayout(model, name)) return null;
    const owners = [
      ...gc.oldTrees,
      ...[...history.retained.values()].flat(),
      ...[...gc.recyclingRecords.values()].flatMap(({ spares }) => spares.map(({ spare }) => spare)),
    ];
    for (const base of new Set([...model.signatures.keys()].map(baseOf)))
      for (const entry of disk.names(...diskPathOf(base)))
        if (
          entry.startsWith(".tmp.") &&
          !owners.some((each) => entry.endsWith(`.${each.stage}`)) &&
          !isPinned(host, `${base}/${entry}`)
        )
          return ["not_at_rest", `${name} has left ${entry} in ${base}`];
    return null;
  }

  return {
    findPending(healthy) {
      for (const host of healthy) {
        const state = idle.has(host) ? null : runningStateOf(host);
        if (state === null || state.downloads.running.size > 0) continue;
        const leftover = findLeftover(host, state);
        if (leftover !== null) return leftover;
        idle.add(host);
      }
      return null;
    },
    onConverged: ([first]) => {
      if (first) checkStatusPages(run, first);
    },
  };
};

/** Returns true if a hidden tree is one of the two that each path may keep for its `after` hook. */
function isPinned({ disk }: Host, path: string): boolean {
  const [root, real] = disk.realPathOf(...diskPathOf(path));
  return [...disk.tree(root)].some(
    ([name, entry]) =>
      /(^|\/)\.after\./.test(name) && entry.kind === "link" && entry.target.endsWith(`/${real}`),
  );
}
