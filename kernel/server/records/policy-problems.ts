/** Reports a policy that cannot work, before a deployment runs into it. The problem is derived from state alone. */
import { isSameProblem, type Problem, problemOf } from "../../boundary/status/problem-codes/catalog.ts";
import type { DirectoryConfig } from "../../boundary/config.ts";
import { supportsFeature } from "../../core/features/feature.ts";
import type { VPath } from "../../core/model/ids.ts";
import { peersServing } from "../../gossip/peer-table.ts";
import { summariseServers } from "../cluster/membership/format-server-list.ts";
import { uploadersOf } from "../cluster/auth/read-authorisation.ts";
import { setProblem } from "../state/monitoring/problems.ts";
import type { NodeState } from "../state/node-state.ts";
import { policyOf } from "./policy-history.ts";

/** Called once per gossip round. */
export function reportPolicyProblems(node: NodeState): void {
  for (const directory of node.config.directories) {
    const problem = findPolicyProblem(node, directory);
    const subject = `policy of ${directory.key}` as const;
    if (!isSameProblem(node.problems.list.get(subject), problem)) setProblem(node, subject, problem);
  }
}

function findPolicyProblem(node: NodeState, directory: DirectoryConfig): Problem | null {
  const policy = policyOf(node, directory.key);
  if (policy === null) return null;
  const needed = policy.requiredSignatures;
  const total = new Set(uploadersOf(node, directory)).size;
  const older = summariseServers(
    peersServing(node.gossip.view, `/${directory.key}` as VPath).filter(
      (peer) => peer.features !== null && !supportsFeature(peer, "records"),
    ),
  );
  if (needed > 1 && total < needed) return problemOf("too_few_deploy_keys", { needed, total, ...older });
  return older.count > 0 ? problemOf("policy_unsupported", older) : null;
}
