/**
 * Checks that one reachable server is enough for `--confirm`: once all servers have the image, a client that can reach
 * its entry point must stop waiting.
 */
import { Violation } from "../black-box/oracle.ts";
import { committedImageAt } from "../../runner/checks/collect-version-history.ts";
import { actionOfVerb } from "../../scenarios/script/script.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import type { InspectedCluster, WhiteBoxChecker } from "./checker.ts";

/**
 * Time allowed for confirmation: a survey with its direct timeout, then the longest backoff between two relayed polls.
 */
const CONFIRM_LIMIT_MICROS = 25 * SECOND;
/** The verbs that this check supports. Other verbs inject faults that may legitimately delay a confirmation. */
const SUPPORTED_VERBS: readonly string[] = ["upload", "read", "cut", "secure", "run"];

export function createRelayedConfirmChecker(cluster: InspectedCluster): WhiteBoxChecker {
  const { script, world, nodes, clients } = cluster;
  if (!script.lines.every(({ verb }) => SUPPORTED_VERBS.includes(actionOfVerb(verb).kind))) return {};
  const confirmableSince = new Map<string, number>();

  function areConnected(a: string, b: string): boolean {
    const [one, other] = [world.host(a)?.station, world.host(b)?.station];
    if (one === undefined || other === undefined) return false;
    const directions = [
      [one, other],
      [other, one],
    ] as const;
    return directions.every(
      ([from, to]) =>
        world.network.reaches(from, to, "large") && world.network.reaches(from, to, "datagrams"),
    );
  }

  return {
    onPoll() {
      const servers = [...nodes.keys()];
      for (const { name, upload } of clients.values()) {
        const isConfirmable =
          typeof upload.confirm === "string" &&
          world.host(name)?.state() === "running" &&
          upload.to.some((entry) => areConnected(name, entry)) &&
          new Set([...nodes.values()].map(({ security }) => JSON.stringify(security))).size === 1 &&
          servers.every((each) => servers.every((other) => areConnected(each, other))) &&
          servers.every(
            (each) => committedImageAt(cluster, each, upload.path) === cluster.signedBy(name)?.image,
          );
        const since = isConfirmable ? (confirmableSince.get(name) ?? world.timeline.now()) : null;
        if (since === null) confirmableSince.delete(name);
        else confirmableSince.set(name, since);
        if (since !== null && world.timeline.now() - since > CONFIRM_LIMIT_MICROS)
          throw new Violation(
            "client_forgotten",
            `${name} is still waiting, although a reachable server can relay all confirmations`,
          );
      }
    },
  };
}
