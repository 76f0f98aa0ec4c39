/**
 * Explains a `confirm` setting that needs both servers of a pair. A team may have chosen that, so it is a note, which changes
 * no exit status, not even with `--strict`.
 */
import { minimumConfirmations, PAIR_SIZE } from "../../../../kernel/core/model/confirm-requirement.ts";
import type { ClusterFacts } from "../../../client/diagnosis/cluster-facts.ts";
import { findMembers, type TargetSettings } from "../../../client/diagnosis/target-check.ts";
import { quoted } from "../../../client/report/text-formatting.ts";

/** @param cluster the cluster as seen at the target's destination */
export function explainPairSetting(cluster: ClusterFacts, target: TargetSettings | undefined): string | null {
  if (target === undefined || cluster.up.length === 0 || findMembers(cluster).length !== PAIR_SIZE)
    return null;
  const { name, confirm, file } = target;
  // The default rule excuses no server of a pair.
  if (minimumConfirmations(confirm ?? "all", PAIR_SIZE) !== PAIR_SIZE) return null;
  const setting = confirm === null ? "no `confirm`" : `confirm: ${confirm}`;
  return `note: the target ${name} has ${setting}, so a deployment needs both servers: to deploy while one is down, set \`confirm: auto\` in ${quoted(file)}`;
}
