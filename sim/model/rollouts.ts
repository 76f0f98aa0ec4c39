/** The documented rules on hooks and canary rollouts, as functions of the model's state. */
import { byteString } from "../../kernel/core/base/text.ts";
import type { HookEvent } from "../../kernel/core/model/hook-events.ts";
import type { NodeSpec } from "../runner/protocols/protocol-interface.ts";
import { hasHook } from "../scenarios/script/hook-rules.ts";
import type { Content } from "../world/disk/content/generated-trees.ts";
import type { Signature, Version } from "./facts.ts";
import type { Model } from "./model.ts";
import { periodsOfRelease } from "./releases.ts";
import { MILLISECOND } from "../world/hosts/timeline.ts";

/** Returns the configurations under which a server may have handled a version: those since it was signed. */
export function configsFor(
  model: Model,
  host: string,
  path: string,
  version: Version | string,
): readonly NodeSpec[] {
  return model.configsSince(host, model.signaturesOf(path, version)[0]?.signedAt ?? 0);
}

/** Returns true if a server has had the hook ever since the image was first signed. */
export function mustRunHook(
  model: Model,
  host: string,
  path: string,
  image: string,
  hook: HookEvent,
): boolean {
  return configsFor(model, host, path, image).every(({ hooks }) => hasHook(hooks, hook));
}

/** Returns true if the hook fails for this content. The simulated hooks decide by the file `number`. */
export function failsHook({ hooks }: NodeSpec, hook: HookEvent, content: Content): boolean {
  return listsContent(hooks?.[hook] ?? [], content);
}

export function listsContent(numbers: readonly number[], content: Content): boolean {
  const entry = content.get("number");
  return entry?.kind === "file" && numbers.includes(Number(byteString(entry.bytes)));
}

/** Returns the servers that have had a machine ID. There are several if a machine was cloned. */
export function serversWithId(model: Model, machine: string): readonly string[] {
  return [...model.servers.keys()].filter((host) =>
    model.host(host).configs.some(({ config }) => config.machine === machine),
  );
}

/** Returns the machine IDs of the canaries that must pass a version before `machine` may serve it. */
export function canariesBefore({ steps }: Signature, machine: string): readonly string[] {
  const own = steps.findIndex((step) => step.includes(machine));
  return (own < 0 ? steps : steps.slice(0, own)).flat();
}

/** Returns true if a canary has served the image, and its `after` hook has succeeded for that release. */
export function hasPassed(model: Model, host: string, { path, image }: Signature): boolean {
  const replica = model.replica(host, path);
  return (
    replica.hasServed(image) &&
    ([image, ...periodsOfRelease(model, host, path, image).flat()].some((each) =>
      replica.passed.after.has(each),
    ) ||
      !mustRunHook(model, host, path, image, "after"))
  );
}

/** Returns true if a user has halted the version with `release stop`, because its path had none to return to. */
export function isHalted(model: Model, { path, image, timestamp }: Signature): boolean {
  const statements = model.statements.get(path) ?? [];
  return statements.some((each) => each.kind === "stop" && each.image === image && each.time >= timestamp);
}

/** Returns the servers that are canaries of a version. */
export function canariesOf(model: Model, { steps }: Signature): readonly string[] {
  return steps.flat().flatMap((id) => serversWithId(model, id));
}

export function hasRolloutFailed(model: Model, signature: Signature): boolean {
  const { path, image, signedAt } = signature;
  return (
    isHalted(model, signature) ||
    canariesOf(model, signature).some(
      (host) => (model.replica(host, path).failed.get(image) ?? -1) >= signedAt,
    )
  );
}

/** A rollout's plan and progress are not signed, so they hold only if every server relays them faithfully. */
export function excuseUnrelayedRollout(model: Model, { signedAt }: Pick<Signature, "signedAt">): boolean {
  const configs = [...model.servers.keys()].flatMap((host) => model.configsSince(host, 0));
  return (
    model.excuse(
      "rollout_unsupported",
      configs.some(({ features }) => !features.includes("canary")),
    ) ||
    model.excuse(
      "unsigned_steps_and_votes",
      model.isAnyImpairedSince(signedAt, "byzantine", "corrupt_message"),
    )
  );
}

/** Returns true if a version is dated before the start of a command that has cancelled another one. */
export function precedesCancellation(model: Model, { path, timestamp }: Signature): boolean {
  return (model.statements.get(path) ?? []).some(({ issued = 0 }) => timestamp < issued);
}

/** Returns true if a kept version was signed again after this one's command had started, in reality or by the signer's clock. */
export function precedesRollback(model: Model, { path, client }: Signature, host: string): boolean {
  const startedAt = model.uploadStarts.get(client) ?? model.deployments.get(client)?.startedAt;
  if (startedAt === undefined) return false;
  const startedMs = model.env.wall(host) - (model.env.now() - startedAt) / MILLISECOND;
  const isRollback = (each: Signature): boolean => each.client !== client && !each.hasFiles;
  return (
    (model.signatures.get(path) ?? []).some(
      (each) => isRollback(each) && (each.signedAt >= startedAt || each.timestamp > startedMs),
    ) || (model.statements.get(path) ?? []).some(({ issued = 0 }) => issued > startedMs)
  );
}
