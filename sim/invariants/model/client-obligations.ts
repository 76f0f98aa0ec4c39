/** The reference model's deadlines for uploading clients. They count the running time of each server that polls them. */
import type { ClientSpec } from "../../runner/protocols/protocol-interface.ts";
import {
  type HasFault,
  type InspectedCluster,
  usesOnlyVerbs,
  committedImageAt,
} from "../white-box/checker.ts";
import { firstFaultAt, mayDelay, type Obligation } from "./expectations.ts";

/** Allows for a survey that began before an outage, the pause after it, and a second survey or a relayed poll. */
const CONFIRM_MS = 24_000;
/** A rollout or rollback first waits this long for servers that do not respond. */
const SURVEY_MS = 10_000;
export const OUTAGE_VERBS = ["crash", "start", "restart", "pause", "resume"] as const;

/** Returns true if every fault is an outage, so that a running server is reachable and the membership is fixed. */
export function hasOnlyOutages({ script }: InspectedCluster, has: HasFault): boolean {
  return (
    usesOnlyVerbs(script, ["upload", "read", "look", "run", ...OUTAGE_VERBS]) && !has("*", "swap", "clone")
  );
}

export function clientObligationsOf(cluster: InspectedCluster, has: HasFault): readonly Obligation[] {
  const { script, world, nodes, clients, signedBy } = cluster;
  const [calmUntil, onlyOutages] = [firstFaultAt(script), hasOnlyOutages(cluster, has)];
  const onlyCuts = usesOnlyVerbs(script, ["upload", "read", "cut", "secure", "run"]);
  const isRunning = (name: string): boolean => world.host(name)?.state() === "running";
  const mustSign = ({ name, upload }: ClientSpec): boolean =>
    signedBy(name) === null && !has(upload.client, "slow", "hang", "freeze", "pause");
  const isSurveying = ({ upload, canary, rollback }: ClientSpec): boolean =>
    (upload.canary !== undefined || upload.back === "previous") && (canary ?? rollback) === undefined;
  const haveImage = (servers: readonly string[], { name, upload }: ClientSpec): boolean =>
    servers.every((each) => committedImageAt(cluster, each, upload.path) === signedBy(name)?.image);

  function areConnected(a: string, b: string): boolean {
    const [one, other] = [world.host(a)?.station, world.host(b)?.station];
    if (one === undefined || other === undefined) return false;
    return world.network.connects(one, other, "large") && world.network.connects(one, other, "datagrams");
  }

  function deadline(
    withinMs: number,
    although: string,
    isDue: (client: ClientSpec, servers: readonly string[]) => boolean,
  ): Obligation {
    const open = (): readonly string[] =>
      [...clients.values()]
        .filter((each) => isRunning(each.name) && isDue(each, [...nodes.keys()]))
        .map(({ name }) => `sees ${name} still waiting, although ${although}`);
    return { code: "client_forgotten", withinMs, open };
  }

  return [
    deadline(4_000, "it needs no server to sign", (client) => mustSign(client) && !isSurveying(client)),
    deadline(
      SURVEY_MS + 4_000,
      "its survey has timed out",
      (client) => mustSign(client) && isSurveying(client),
    ),
    deadline(
      4_000,
      "nothing has failed",
      ({ upload }) =>
        world.timeline.now() < calmUntil && !mayDelay(script, upload) && typeof upload.confirm !== "number",
    ),
    deadline(
      CONFIRM_MS,
      "a reachable server can relay all confirmations",
      (client, servers) =>
        onlyCuts &&
        typeof client.upload.confirm === "string" &&
        client.upload.to.some((entry) => areConnected(client.name, entry)) &&
        new Set([...nodes.values()].map(({ security }) => JSON.stringify(security))).size === 1 &&
        servers.every((each) => servers.every((other) => areConnected(each, other))) &&
        haveImage(servers, client),
    ),
    deadline(
      CONFIRM_MS,
      "a majority has its image and the other servers are down",
      (client, servers) =>
        onlyOutages &&
        client.upload.confirm === "majority" &&
        client.upload.to.some(isRunning) &&
        2 * servers.filter(isRunning).length > nodes.size &&
        haveImage(servers.filter(isRunning), client),
    ),
  ];
}
