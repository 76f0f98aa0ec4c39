/**
 * Monotonic: a path only moves to newer versions, an append-only path keeps its first image, and an old signature does
 * not restore a removed version.
 */
import { parseSubject } from "../../../kernel/boundary/status/problem-catalog.ts";
import { isOlder, isSame, newestOf, type Version } from "../../model/facts.ts";
import { wasEverListed } from "../../model/retention.ts";
import { configsFor } from "../../model/rollouts.ts";
import { problemsOf } from "../../runner/observation/inspect-server.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { getOrCreate, locationKey } from "../tables.ts";
import { Violation } from "../violation.ts";

export function monotonic({ model }: CheckedRun): Invariant {
  /** By server and path, the log events and problem codes since the server last committed its newest version. */
  const reports = new Map<string, Set<string>>();

  function checkVoidedFloor(host: string, path: string, version: Version): void {
    const { voidedFloor } = model.replica(host, path);
    if (voidedFloor === null || !isOlder(version, voidedFloor) || version.image === voidedFloor.image) return;
    const reported = [...(reports.get(locationKey(host, path)) ?? [])];
    if (
      !model.excuse(
        "replaced_disk",
        voidedFloor.exemption === "replaced_disk" || model.isImpaired(host, "disk_replaced"),
      ) &&
      !model.excuseReported("lost_files", true, reported)
    )
      throw new Violation(
        "went_back",
        `${host} has lost ${model.describe(path, voidedFloor)} at ${path} without a report, and takes ${model.describe(path, version)}, which is older`,
      );
  }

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
    onLog(host, { mark, path, fields }) {
      const problem =
        mark === "problem" ? problemsOf(host).find(({ about }) => about === fields["about"]) : undefined;
      const [at, code] =
        problem === undefined ? [path, mark] : [parseSubject(problem.about).name, problem.code];
      if (at !== "") getOrCreate(reports, locationKey(host.name, at), () => new Set()).add(code);
    },
    onFact(fact) {
      if (
        fact.kind === "committed" &&
        !isOlder(fact.version, model.replica(fact.host, fact.path).voidedFloor)
      )
        reports.delete(locationKey(fact.host, fact.path));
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
      if (isSwitch) checkVoidedFloor(host, path, version);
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
