/**
 * Detects hosts that were given as separate clusters (without -m) but belong to one. Each upload already records the servers that
 * it discovers, so this needs no extra requests.
 */
import type { UploaderState } from "../../../../kernel/client/upload/uploader.ts";
import type { MachineId } from "../../../../kernel/core/model/ids.ts";
import { printable } from "../../../client/report/text-formatting.ts";

/** Returns a hint to use `-m` if the uploads to two clusters discovered the same server, or else null. */
export function sameClusterHint(transfers: Readonly<UploaderState["transfers"]>): string | null {
  const clusterOf = new Map<MachineId, string>();
  for (const { cluster, discovered } of transfers)
    for (const machine of discovered.keys()) {
      const { name } = cluster.job;
      const first = clusterOf.get(machine) ?? name;
      if (first !== name)
        return `${printable(first)} and ${printable(name)} appear to be in the same cluster, but each got its own upload; add -m to upload only once`;
      clusterOf.set(machine, name);
    }
  return null;
}
