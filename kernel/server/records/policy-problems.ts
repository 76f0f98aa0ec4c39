/** Reports a policy that cannot work, before a deployment runs into it. The problem is derived from state alone. */
import type { DirectoryConfig } from "../../boundary/config.ts";
import { supportsFeature } from "../../core/features/feature.ts";
import type { VPath } from "../../core/model/ids.ts";
import { peersServing } from "../../gossip/peer-table.ts";
import { formatServerList } from "../cluster/auth/format-server-list.ts";
import { uploadersOf } from "../cluster/auth/read-authorisation.ts";
import { setProblem } from "../state/monitoring/problems.ts";
import type { NodeState } from "../state/node-state.ts";
import { policyOf } from "./policy-history.ts";

type PolicyFault = { readonly cause: string; readonly remedy: string };

/** Called once per gossip round. */
export function reportPolicyProblems(node: NodeState): void {
  for (const directory of node.config.directories) {
    const faults = findFaults(node, directory);
    const join = (part: keyof PolicyFault): string => faults.map((fault) => fault[part]).join("; ");
    const message = faults.length === 0 ? null : `${join("cause")}: ${join("remedy")}`;
    const subject = `policy of ${directory.key}` as const;
    if (node.problems.list.get(subject) !== message) setProblem(node, subject, message);
  }
}

function findFaults(node: NodeState, directory: DirectoryConfig): readonly PolicyFault[] {
  const policy = policyOf(node, directory.key);
  if (policy === null) return [];
  const faults: PolicyFault[] = [];
  const required = policy.requiredSignatures;
  const keys = new Set(uploadersOf(node, directory)).size;
  if (required > 1 && keys < required)
    faults.push({
      cause: `required-signatures is ${required}, but the directory has ${keys} deploy ${keys === 1 ? "key" : "keys"}, so no new version can be deployed`,
      remedy: "add deploy keys, or lower required-signatures in server.yaml",
    });
  const older = peersServing(node.gossip.view, `/${directory.key}` as VPath).filter(
    (peer) => peer.features !== null && !supportsFeature(peer, "records"),
  );
  if (older.length > 0)
    faults.push({
      cause: `the release on ${formatServerList(older)} ignores required-signatures and environment, so any one deploy key can deploy there`,
      remedy: "upgrade every server, and give each the same policy in server.yaml",
    });
  return faults;
}
