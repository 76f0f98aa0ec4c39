/** Puts those facts of the reference model into words that no log event shows. */
import type { Fact, Tree, VoterState } from "../../model/facts.ts";
import type { Model } from "../../model/model.ts";
import type { UnitEvent } from "../../world/hosts/systemd.ts";

export function describeTree(model: Model, path: string, tree: Tree): string {
  if (tree.kind === "image") return `${model.describe(path, tree.image)}${tree.isDamaged ? ", damaged" : ""}`;
  return { absent: "nothing", foreign: "a foreign directory", mixed: "a tree that matches no image" }[
    tree.kind
  ];
}

/** Returns the host and the sentence, or null for a fact that a causal trace omits. */
export function describeFact(model: Model, fact: Fact): readonly [host: string, text: string] | null {
  const of = (host: string, text: string): readonly [string, string] => [host, `${host} ${text}`];
  if (fact.kind === "record_signed")
    return of(fact.record.client, `signs a ${fact.record.kind} record for ${fact.record.path}`);
  if (fact.kind === "change_updated" && fact.change.ending !== "unknown")
    return of(
      fact.change.client,
      `tells its user that the change of ${fact.change.path} was ${fact.change.ending}`,
    );
  if (fact.kind === "votes_stored") return of(fact.host, `stores its voters: ${describeVoters(fact.state)}`);
  if (fact.kind === "unit_changed")
    return [fact.host, `${fact.unit} of ${fact.host} ${describeUnitEvent(model, fact.event)}`];
  if (!("path" in fact)) return null;
  const { host, path } = fact;
  if (fact.kind === "record_saved") return of(host, `stores a ${fact.statement.kind} record for ${path}`);
  if (fact.kind === "deletion_confirmed")
    return of(fact.client, `tells its user that ${host} has deleted ${path}`);
  if (fact.kind === "hook_started")
    return of(host, `runs the ${fact.hook} hook for ${model.describe(path, fact.image)}`);
  if (fact.kind === "repair_hook_started") return of(host, `runs the after hook for its repair of ${path}`);
  if (fact.kind === "hook_ended")
    return of(
      host,
      `gets the result ${fact.result} from the ${fact.hook} hook for ${model.describe(path, fact.image)}`,
    );
  if (fact.kind === "removing")
    return of(host, `decides to remove ${model.describe(path, fact.version)} from ${path}`);
  if (fact.kind === "rollback_planned")
    return of(
      host,
      `plans a rollback of ${path} from ${model.describe(path, fact.from)} to ${model.describe(path, fact.target)}`,
    );
  if (fact.kind === "watch_reported")
    return of(host, `sees ${model.describe(path, fact.version)} at ${path}`);
  return null;
}

function describeUnitEvent(model: Model, event: UnitEvent): string {
  if (event.type === "refused") return "has reached its start limit";
  if (event.type === "entered") return `is ${event.state} (${event.cause.replace("_", " ")})`;
  const { images, crashMicros } = event.build;
  const versions = Array.from(images, ([path, image]) => model.describe(path, image)).join(", ") || "nothing";
  const how = `${event.from === "active" ? "reloaded" : "started"} by ${event.by}`;
  return `is ${how} with ${versions}${crashMicros === null ? "" : ", and will crash"}`;
}

function describeVoters({ epoch, accepted }: VoterState): string {
  const agreed = epoch === null ? "no epoch" : `epoch ${epoch.number} with ${epoch.members.length} members`;
  return accepted === null ? agreed : `${agreed}, and a proposal of epoch ${accepted.epoch.number}`;
}
