/**
 * Checks that a waiting client tracks cluster membership. It stops waiting for a server that no peer list names, keeps
 * waiting for a server that is still listed, and does not report a stopped server as fetching.
 */
import { keyOf, type VPath } from "../../../kernel/core/model/ids.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import type { ClientSpec, NodeSpec } from "../../runner/protocols/protocol-interface.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import {
  type HasFault,
  usesOnlyVerbs,
  FALSE_MESSAGE_CAUSES,
  type InspectedCluster,
  type WhiteBoxChecker,
} from "./checker.ts";
import { Violation } from "../violation.ts";
import { getOrCreate } from "../tables.ts";

/**
 * Time allowed to notice a departure: two surveys of a small cluster, with their timeouts and the pause between them.
 */
const DEPARTURE_LIMIT_MICROS = 40 * SECOND;
/** Time within which a client must notice that a server is down: one status poll and its timeout. */
const OUTAGE_LIMIT_MICROS = 10 * SECOND;

type Progress = Extract<UploaderReport, { type: "progress" }>;

export function createMembershipChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  // Skip scripts in which an address or a machine ID may not identify a single server.
  if (has("*", ...FALSE_MESSAGE_CAUSES, "clone", "names", "speak")) return {};
  const { script, world, nodes } = cluster;
  const isNetworkHealthy = usesOnlyVerbs(script, [
    "upload",
    "crash",
    "start",
    "leave",
    "join",
    "peers",
    "secure",
    "run",
  ]);
  /**
   * The peers that a server named to a client when it accepted the upload, and that are still in its peer file. Keyed
   * by server and client address.
   */
  const named = new Map<string, Map<string, Set<string>>>();
  /** By client: the servers that accepted its upload, and the servers that it has reported as departed. */
  const accepting = new Map<string, Set<string>>();
  const departed = new Map<string, Set<string>>();
  /** For each client, when the checker first saw each incorrect state that is tolerated only for a limited time. */
  const firstSeen = new Map<string, Map<string, number>>();

  const isRunning = (name: string): boolean => world.host(name)?.state() === "running";
  const isListed = ({ name }: NodeSpec): boolean =>
    [...nodes.values()].some((each) => each.name !== name && isRunning(each.name) && lists(each, name));
  const lists = ({ peers }: NodeSpec, name: string): boolean => peers.some((peer) => peer.name === name);

  function checkDepartures({ name }: ClientSpec): void {
    const gone = departed.get(name) ?? new Set();
    departed.delete(name);
    const host = world.host(name)?.station.address.replace(/:\d+$/, "") ?? "";
    for (const server of nodes.values()) {
      if (server.isOld === true || accepting.get(name)?.has(server.address) !== true) continue;
      if (gone.has(server.address)) accepting.get(name)?.delete(server.address);
      else {
        const wrong = [...gone].find((address) => named.get(server.name)?.get(host)?.has(address));
        if (wrong !== undefined)
          throw new Violation(
            "false_success",
            `${name} stopped waiting for ${wrong}, which ${server.name} still lists`,
          );
      }
    }
  }

  function checkProgress({ name }: ClientSpec, { waitingFor, missing = [] }: Progress): void {
    const now = world.timeline.now();
    const before = firstSeen.get(name);
    const current = new Map<string, number>();
    firstSeen.set(name, current);
    const lasts = (condition: string, limit: number): boolean => {
      current.set(condition, before?.get(condition) ?? now);
      return now - (current.get(condition) ?? now) > limit;
    };
    const all = [...nodes.values()];
    const stopped = all.filter((server) => !isRunning(server.name));
    // A server that is down or runs 0.6.12 cannot report that it has removed a peer.
    const canReportRemoval = stopped.length === 1 && all.every(({ isOld: isLegacy }) => isLegacy !== true);
    const isConnected = all.some((each) => isRunning(each.name) && accepting.get(name)?.has(each.address));
    for (const server of stopped) {
      const row = missing.find(({ machine }) => machine === server.machine);
      if (row?.cause === "fetching" && lasts(`${server.name} fetching`, OUTAGE_LIMIT_MICROS))
        throw new Violation(
          "falsely_blamed",
          `${name} reports that ${server.name} is fetching, but that server is down`,
        );
      const isStale =
        canReportRemoval && isConnected && waitingFor.includes(server.name) && !isListed(server);
      if (isStale && lasts(`${server.name} awaited`, DEPARTURE_LIMIT_MICROS))
        throw new Violation(
          "client_forgotten",
          `${name} is still waiting for ${server.name}, which no server lists`,
        );
    }
  }

  return {
    onTraceEvent(host, { mark, fields, path }) {
      if (mark !== "upload_accepted" || typeof fields["client"] !== "string") return;
      const { gossip } = host.inspect() as NodeState;
      const directory = `/${keyOf(path as VPath)}` as VPath;
      const configured = [...gossip.view.peers.values()].filter(({ configs }) => configs.has(directory));
      const peers = new Set<string>(configured.map(({ address }) => address));
      const byClient = getOrCreate(named, host.name, () => new Map());
      const client = fields["client"].replace(/:\d+$/, "");
      // Keep only the peers named in every acceptance, because the server may have sent several and the client received
      // only one.
      const earlier = byClient.get(client) ?? peers;
      byClient.set(client, new Set([...peers].filter((each) => earlier.has(each))));
    },
    onStep(host, { event }) {
      if (event.kind !== "peers_resolved") return;
      for (const peers of named.get(host.name)?.values() ?? [])
        for (const address of peers)
          if (!event.peers.some((peer) => peer.address === address)) peers.delete(address);
    },
    onClientReport(client, report) {
      const add = (sets: Map<string, Set<string>>, address: string): void =>
        void sets.set(client.name, (sets.get(client.name) ?? new Set<string>()).add(address));
      // The client reports departed servers one at a time, so check the departures only when a report of another type
      // follows.
      if (report.type !== "membership") checkDepartures(client);
      else if (report.change === "left" && report.server.address !== null)
        add(departed, report.server.address);
      if (report.type === "accepted") add(accepting, report.host);
      if (report.type === "progress" && isNetworkHealthy) checkProgress(client, report);
    },
  };
}
