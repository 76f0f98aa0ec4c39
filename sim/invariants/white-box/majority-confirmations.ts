/**
 * Checks `--confirm majority`: a client skips only servers that a fault has affected, names each of them, and does not
 * wait for a minority that is down. The black-box checker of client results verifies the size of the majority.
 */
import { Violation } from "../black-box/oracle.ts";
import { committedImageAt } from "../../runner/checks/collect-version-history.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import { type HasFault, type InspectedCluster, usesOnlyVerbs, type WhiteBoxChecker } from "./checker.ts";

/** Time allowed for a survey that began before the outage, the pause after it, and a second survey. */
const MAJORITY_LIMIT_MICROS = 25 * SECOND;
const OUTAGE_VERBS = ["crash", "start", "restart", "pause", "resume"] as const;

export function createMajorityChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  const { script, world, nodes, clients } = cluster;
  // Other faults may make a healthy server unreachable, or change the membership.
  if (!usesOnlyVerbs(script, ["upload", "read", "look", "run", ...OUTAGE_VERBS]) || has("*", "swap", "clone"))
    return {};
  const decidableSince = new Map<string, number>();
  const isRunning = (name: string): boolean => world.host(name)?.state() === "running";

  return {
    onClientReport({ name, upload }, report) {
      if (upload.confirm !== "majority" || report.type !== "finished" || !report.ok) return;
      const { holders = [], missing = [] } = report;
      for (const { name: server, machine, address } of nodes.values()) {
        if (holders.some((each) => each.machine === machine)) continue;
        const skipped = missing.find((each) => each.address === address);
        // A server may confirm before its receipt arrives.
        if (skipped === undefined && committedImageAt(cluster, server, upload.path) === report.image)
          continue;
        if (skipped?.cause !== "unreachable")
          throw new Violation(
            "wrong_status",
            `${name} succeeded without ${server}, and did not name it as down`,
          );
        if (!has(server, ...OUTAGE_VERBS))
          throw new Violation("false_success", `${name} succeeded without ${server}, which was never down`);
      }
    },
    onPoll() {
      const running = [...nodes.keys()].filter(isRunning);
      for (const { name, upload } of clients.values()) {
        const isDecidable =
          upload.confirm === "majority" &&
          isRunning(name) &&
          upload.to.some(isRunning) &&
          2 * running.length > nodes.size &&
          running.every(
            (each) => committedImageAt(cluster, each, upload.path) === cluster.signedBy(name)?.image,
          );
        const since = isDecidable ? (decidableSince.get(name) ?? world.timeline.now()) : null;
        if (since === null) decidableSince.delete(name);
        else decidableSince.set(name, since);
        if (since !== null && world.timeline.now() - since > MAJORITY_LIMIT_MICROS)
          throw new Violation(
            "client_forgotten",
            `${name} is still waiting, although a majority has its image and the other servers are down`,
          );
      }
    },
  };
}
