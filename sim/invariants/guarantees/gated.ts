/**
 * Gated: a server serves a version only after its `check` hook and the canaries of earlier steps have passed it, and
 * confirms it only after its `after` hook has run. A rollback that the client chooses passes the same gates.
 */
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import { type Fact, imageOf, type Signature, type Version } from "../../model/facts.ts";
import { serves } from "../../model/configuration.ts";
import {
  canariesBefore,
  excuseUnrelayedRollout,
  hasPassed,
  mustRunHook,
  serversWithId,
} from "../../model/rollouts.ts";
import { isSameRelease, servedWith } from "../../model/releases.ts";
import { deleteHost, locationKey } from "../tables.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";

type HookSuccess = {
  readonly image: string;
  readonly at: number;
  /** The disk request that records the result, or true once it has. */
  record: DiskRequest | true | null;
};

export function gated({ model }: CheckedRun): Invariant {
  /** By host and path, the live image whose `after` hook has yet to finish. */
  const afterDue = new Map<string, string>();
  /** By host and path, the last run of the `after` hook for the live release, if it has succeeded. */
  const succeededAt = new Map<string, HookSuccess>();

  function isReleasedTo(host: string, signature: Signature): boolean {
    return model
      .configsSince(host, signature.signedAt)
      .some(({ machine }) =>
        canariesBefore(signature, machine).every((id) =>
          serversWithId(model, id).some((canary) => hasPassed(model, canary, signature)),
        ),
      );
  }

  function checkSwitch(host: string, path: string, version: Version): void {
    const { image } = version;
    const what = `${host} serves ${model.describe(path, version)} at ${path}`;
    if (
      mustRunHook(model, host, path, image, "check") &&
      model.replica(host, path).results.check.get(image) !== "ok"
    )
      throw new Violation("refused_shown", `${what}, which its check hook has not accepted`);
    // The image may have been signed again during its download.
    const own = [version, model.replica(host, path).download ?? version].flatMap((each) =>
      model.signaturesOf(path, each),
    );
    // A rollout of the live image is its own rollback, so the image's earlier release applies.
    const rollbacks = model.signaturesOf(path, { image, timestamp: version.timestamp + 1 });
    const releases = [...own, ...rollbacks].some(({ isAutomatic }) => isAutomatic)
      ? model.signaturesOf(path, image)
      : own;
    if (releases.some((each) => !each.isAutomatic && isReleasedTo(host, each))) return;
    if (!excuseUnrelayedRollout(model, { signedAt: Math.min(...releases.map(({ signedAt }) => signedAt)) }))
      throw new Violation("taken_early", `${what} before its canaries have passed these files`);
  }

  function onTreeChanged({ host, path, tree, version, by }: Fact<"tree_changed">): void {
    const [key, { tree: previous, results }] = [locationKey(host, path), model.replica(host, path)];
    if (imageOf(tree) === imageOf(previous)) return;
    // If the operator has deleted the tree, the server's live release is still the one that it has recorded.
    const before = imageOf(previous) ?? model.env.records(host, path).committed?.image ?? null;
    // The hook runs once for each release, so another image of it takes over only a run that is due or has failed.
    const isSettled = !afterDue.has(key) && (results.after.get(before ?? "") ?? "ok") === "ok";
    const isSame = before !== imageOf(tree) && isSameRelease(model, path, before, imageOf(tree));
    afterDue.delete(key);
    if (!isSame) succeededAt.delete(key);
    // A repair restores the committed image, which has already passed the gates.
    if (
      by !== "server" ||
      version === null ||
      model.env.records(host, path).committed?.image === version.image
    )
      return;
    checkSwitch(host, path, version);
    if (!(isSame && isSettled) && mustRunHook(model, host, path, version.image, "after"))
      afterDue.set(key, version.image);
  }

  function checkRepetition({ host, path, image }: Fact<"hook_started">): void {
    const last = succeededAt.get(locationKey(host, path));
    if (last === undefined || last.image === image || !isSameRelease(model, path, last.image, image)) return;
    const { startedAt, diskReplacedAt } = model.host(host);
    if (
      model.signaturesOf(path, image).every(({ signedAt }) => signedAt > last.at) &&
      !model.excuse("replaced_disk", diskReplacedAt > last.at) &&
      !model.excuse("hook_unfinished", startedAt > last.at && last.record !== true)
    )
      throw new Violation(
        "hook_repeated",
        `${host} runs its after hook again for the live release of ${path}`,
      );
  }

  function isAfterDue(host: string, path: string, image: string): boolean {
    return afterDue.get(locationKey(host, path)) === image && mustRunHook(model, host, path, image, "after");
  }

  return {
    onFact(fact) {
      if (fact.kind === "tree_changed") onTreeChanged(fact);
      if (fact.kind === "disk_replaced") deleteHost(fact.host, afterDue);
      if (!("image" in fact) || fact.kind === "indexed") return;
      const { host, path, image } = fact;
      if (fact.kind === "hook_started") {
        const isVisible =
          fact.hook === "check"
            ? imageOf(fact.tree) === image
            : model.replica(host, path).hasServed(image) ||
              model.excuse("replaced_disk", model.isImpaired(host, "disk_replaced"));
        if (!isVisible)
          throw new Violation(
            "hook_blind",
            `the ${fact.hook} hook of ${host} does not see the complete version of ${path}`,
          );
      }
      if (fact.kind === "hook_started" && fact.hook === "after") checkRepetition(fact);
      if (fact.kind === "hook_ended" && fact.hook === "after") {
        const isLive = imageOf(model.replica(host, path).tree) === image;
        if (fact.result === "ok" && isLive)
          succeededAt.set(locationKey(host, path), { image, at: model.env.now(), record: null });
        else succeededAt.delete(locationKey(host, path));
      }
      // A run that was still going on at the switch counts for the next image of its release, if it succeeds.
      const due = afterDue.get(locationKey(host, path));
      const hasSucceeded = fact.kind === "hook_ended" && fact.hook === "after" && fact.result === "ok";
      if (hasSucceeded && due !== undefined && servedWith(model, host, path, due).includes(image))
        afterDue.delete(locationKey(host, path));
      if (!isAfterDue(host, path, image)) return;
      if (fact.kind === "hook_ended" && fact.hook === "after") afterDue.delete(locationKey(host, path));
      if (fact.kind === "receipt_sent")
        throw new Violation("received_early", `${host} confirmed ${path} before its after hook finished`);
    },
    onStep({ name }, { effects, finished }) {
      if (succeededAt.size === 0) return;
      for (const effect of effects) {
        if (effect.kind !== "disk" || effect.request.kind !== "put_mark") continue;
        const success = succeededAt.get(locationKey(name, effect.request.place.path));
        if (success !== undefined) success.record ??= effect.request;
      }
      if (finished?.request.kind !== "put_mark" || !finished.result.ok) return;
      const success = succeededAt.get(locationKey(name, finished.request.place.path));
      if (success?.record === finished.request) success.record = true;
    },
    findPending(healthy) {
      for (const { name } of afterDue.size === 0 ? [] : healthy)
        for (const [path, { tree }] of model.host(name).replicas)
          if (isAfterDue(name, path, imageOf(tree) ?? "") && serves(model.config(name), path))
            return ["hook_forgotten", `${name} serves ${path}, but its after hook has not finished`];
      return null;
    },
  };
}
