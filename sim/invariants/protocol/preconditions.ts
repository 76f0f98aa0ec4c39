/** The states of the model that invariants depend on. They are slow, so evaluate them only after a check has failed. */
import type { HostState, Model } from "../../model/model.ts";
import type { InvariantFactory } from "../invariant.ts";
import { layoutOf } from "../../model/configuration.ts";

const withModifiedFiles = new WeakSet<HostState>();

/** Records the hosts whose files something else has modified. */
export const watchModifiedFiles: InvariantFactory = ({ model }) => ({
  onFact(fact) {
    if (
      fact.kind === "file_damaged" ||
      (fact.kind === "tree_changed" && (fact.by === "fault" || fact.tree.kind === "foreign"))
    )
      withModifiedFiles.add(model.host(fact.host));
  },
});

/** Returns true if a host's disk has never returned an error, and only the host itself has changed its files. */
export function hasIntactDisk(model: Model, host: string): boolean {
  if (model.isImpaired(host, "disk_error", "disk_full", "disk_replaced", "index_damaged")) return false;
  return !withModifiedFiles.has(model.host(host));
}

/** Returns true if every message has arrived as an honest host sent it. */
export function hasTrueMessages(model: Model): boolean {
  return !model.isAnyImpaired("byzantine", "corrupt_message");
}

/** Returns true if a server has always served the same directories. Otherwise it may have trees that it does not manage. */
export function hasFixedLayout(model: Model, host: string): boolean {
  return new Set(model.configsSince(host, 0).map(layoutOf)).size <= 1;
}

/** Returns true if no server has been reconfigured, and each lists all the others. */
export function hasFullMesh(model: Model): boolean {
  return [...model.servers].every(
    ([name, { peers }]) => model.host(name).configs.length === 1 && peers.length === model.servers.size - 1,
  );
}
