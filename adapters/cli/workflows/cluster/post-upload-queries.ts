/** Queries that the concise terminal format makes after an upload. They affect its summary, and never the exit status. */
import { setTimeout } from "node:timers/promises";
import { servedImageOf } from "../../../../kernel/client/survey/release-history.ts";
import { withTunnelTime } from "../../session/cluster-access.ts";
import { asHostname } from "../../../../kernel/client/survey/survey.ts";
import type { ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import {
  isJsonObject,
  machineIdFieldOf,
  stringFieldOf,
} from "../../../../kernel/boundary/status/status-page-parser.ts";
import type { ServerName } from "../../../../kernel/boundary/upload-events.ts";
import type { ClusterOptions } from "../../args/options.ts";
import type { SurveyedServerAccess } from "./access-denials.ts";
import { surveyCluster } from "../read/read-image.ts";
import { createStatusClient } from "./status-client.ts";

const SURVEY_DEADLINE_MS = 10_000;
/**
 * Timeout for host name lookups. It is short because names are only cosmetic, and behind a bastion these requests never
 * succeed.
 */
const HOSTNAME_TIMEOUT_MS = 1_000;
const REVERT_TIMEOUT_MS = 10_000;
const REVERT_POLL_INTERVAL_MS = 250;

export type FailedUpload = { readonly cluster: string; readonly path: VPath; readonly image: ImageId };

/**
 * Finds out which version each server is serving.
 * @param awaitsRevert  a canary has failed, so wait briefly until the canary servers are serving the previous version again
 */
export async function surveyAfterFailure(
  { port, clusters }: Pick<ClusterOptions, "port" | "clusters">,
  { cluster, path, image }: FailedUpload,
  awaitsRevert: boolean,
): Promise<readonly SurveyedServerAccess[]> {
  const entryPoints = clusters.find(({ name }) => name === cluster)?.entryPoints ?? [];
  const revertDeadline = performance.now() + REVERT_TIMEOUT_MS;
  for (;;) {
    const servers = await surveyCluster(path, {
      port,
      entryPoints,
      deadlineMs: withTunnelTime(SURVEY_DEADLINE_MS),
    });
    const hasPrevious = servers.some(({ versions }) => versions?.some((version) => version.image !== image));
    const isReverting =
      awaitsRevert && hasPrevious && servers.some((server) => servedImageOf(server) === image);
    if (!isReverting || performance.now() >= revertDeadline) return servers;
    await setTimeout(REVERT_POLL_INTERVAL_MS);
  }
}

/**
 * Finds better names than an upload has reported. A server that has the version is asked for its own host name, if it is known only by an
 * IP address or a domain name. A server that is missing may be down, so its name is taken from the peer list of another.
 */
export async function lookUpHostnames(
  { holders, missing }: Readonly<Record<"holders" | "missing", readonly ServerName[]>>,
  port: number,
): Promise<readonly ServerName[]> {
  const pages = createStatusClient(port, { pageMs: HOSTNAME_TIMEOUT_MS });
  const fetchOwnName = async ({ machine, address, hostname }: ServerName): Promise<readonly ServerName[]> => {
    if (address === null || hostname?.includes(".") === false) return [];
    const page = await pages.get(address, "/status/");
    // Check the machine ID, because through a tunnel or a load balancer the address may lead to another server.
    if (page === null || machineIdFieldOf(page) !== machine) return [];
    return [{ machine, address, hostname: stringFieldOf(page, "hostname") }];
  };
  const fetchListedNames = async (): Promise<readonly ServerName[]> => {
    const unnamed = missing.filter(({ hostname }) => hostname === null);
    const witness = holders[0]?.address ?? null;
    const peers = unnamed.length === 0 || witness === null ? null : await pages.get(witness, "/peers/");
    return unnamed.flatMap(({ machine, address }) => {
      const peer = peers?.[machine ?? ""];
      const hostname = isJsonObject(peer) ? asHostname(stringFieldOf(peer, "name")) : null;
      return hostname === null ? [] : { machine, address, hostname };
    });
  };
  return (await Promise.all([...holders.map(fetchOwnName), fetchListedNames()])).flat();
}
