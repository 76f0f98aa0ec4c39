/**
 * Monotonic: a path only moves to newer versions, an append-only path keeps its first image, and an old signature does
 * not restore a removed version.
 */
import { isOlder, isSame, newestOf, type Version } from "../../model/facts.ts";
import { wasEverListed } from "../../model/retention.ts";
import { configsFor } from "../../model/rollouts.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";

export function monotonic({ model }: CheckedRun): Invariant {
  function checkNotRemoved(host: string, path: string, version: Version): void {
    const { removed, tree } = model.replica(host, path);
    if (isOlder(removed, version) || tree.kind !== "absent") return;
    if (model.excuse("keep_list_restores", isSame(removed, version) && wasEverListed(model.host(host), path)))
      return;
    throw new Violation(
      "came_back",
      `${host} removed ${path}, and then took ${model.describe(path, version)}, which is not newer`,
    );
  }

  return {
    onFact(fact) {
      const isSwitch = fact.kind === "tree_changed" && fact.by === "server";
      if ((!isSwitch && fact.kind !== "recording") || fact.version === null) return;
      const { host, path, version } = fact;
      const replica = model.replica(host, path);
      // A server that could not scan its database compares the versions only while it writes the record.
      const knowsFloor = isSwitch || !model.isImpaired(host, "disk_error");
      const present = newestOf(
        knowsFloor ? replica.floor : null,
        isSwitch ? replica.version : replica.download,
      );
      const change = `${model.describe(path, present)} with ${model.describe(path, version)} at ${path}`;
      checkNotRemoved(host, path, version);
      const { voidedFloor } = replica;
      if (isSwitch && voidedFloor !== null)
        model.excuse(voidedFloor.exemption, isOlder(version, voidedFloor));
      if (present?.image === version.image) return;
      if (isOlder(version, present))
        throw new Violation(
          isSwitch ? "went_back" : "older_taken",
          `${host} replaces ${change}, which is older`,
        );
      if (
        isSwitch &&
        replica.version !== null &&
        configsFor(model, host, path, version.image).every(({ append }) => append)
      )
        throw new Violation("append_replaced", `${host} replaces ${change}, which is append-only`);
    },
  };
}
