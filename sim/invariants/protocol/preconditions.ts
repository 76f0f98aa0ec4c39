/**
 * The states of the model that invariants depend on. They are slow, so evaluate them only after a check has failed.
 *
 * An intact disk, a fixed layout and a full mesh delimit the laws that the manual does not promise, such as the cost of a
 * transfer. The check of a promise needs an entry of `exemptions.ts` instead.
 */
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
  return !hasModifiedFiles(model, host);
}

export function hasModifiedFiles(model: Model, host: string): boolean {
  return withModifiedFiles.has(model.host(host));
}

/** Returns true if every message since `time` has arrived as an honest host sent it. Otherwise it uses an exemption. */
export function hasTrueMessages(model: Model, time = 0): boolean {
  return !(
    model.excuse("compromised_server", model.isAnyImpaired("byzantine")) ||
    model.excuse("altered_message", model.isAnyImpairedSince(time, "corrupt_message"))
  );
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
