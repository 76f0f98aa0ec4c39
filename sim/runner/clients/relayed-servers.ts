/**
 * Finds the servers that a survey must reach through a relay, when the client can reach only one server and that server
 * can reach them.
 */
import { isJsonObject, parseJsonPage } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { NetworkEndpoint } from "../../world/network/network.ts";
import { type ReadVerb, type Verb, hasAction } from "../../scenarios/script/script.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";

/** Minimum deadline for a relayed survey: one direct timeout, then a few relayed round trips. */
const SURVEY_MIN_MICROS = 10 * SECOND;
/** These verbs slow links beyond the relay's timeout, or change the addresses and keys that servers use. */
const UNPREDICTABLE_VERBS: readonly Verb["kind"][] = [
  "link",
  "rate",
  "flap",
  "peers",
  "names",
  "speak",
  "leave",
  "join",
  "keys",
];

/**
 * Returns the servers that are currently reachable only by relay. The caller intersects the results over the duration
 * of the survey.
 */
export function serversBehindRelay(
  cluster: SimulatedCluster,
  client: NetworkEndpoint,
  verb: ReadVerb,
): readonly string[] {
  const { script, world, nodes, checkedServers, hostile } = cluster;
  if (
    verb.wanted !== "servers" ||
    verb.key !== undefined ||
    verb.deadline < SURVEY_MIN_MICROS ||
    hostile.size > 0
  )
    return [];
  const servers = [...checkedServers.keys()].flatMap((name) => world.host(name)?.station ?? []);
  const [relay, second] = servers.filter((each) => world.network.connects(client, each, "connections"));
  if (relay === undefined || second !== undefined || !verb.from.includes(relay.name)) return [];
  if (hasAction(script, ...UNPREDICTABLE_VERBS)) return [];
  const isUsable = ({ name, state }: NetworkEndpoint): boolean =>
    state === "up" && checkedServers.get(name)?.isLegacy === false;
  if (!isUsable(relay) || !world.network.connects(client, relay, "large")) return [];
  const securityOf = ({ name }: NetworkEndpoint): string => JSON.stringify(nodes.get(name)?.security ?? null);
  const peers = Object.values(parseJsonPage(relay.handler.page("/peers/")) ?? {});
  return servers
    .filter(({ address }) => peers.some((peer) => isJsonObject(peer) && peer["addr"] === address))
    .filter(
      (each) =>
        isUsable(each) &&
        world.network.connects(relay, each, "large") &&
        securityOf(each) === securityOf(relay),
    )
    .map(({ name }) => name);
}
