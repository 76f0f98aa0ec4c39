/** Queries that the concise terminal format makes after an upload. They affect its summary, and never the exit status. */
import { setTimeout } from "node:timers/promises";
import { shownBy } from "../../../kernel/client/releases.ts";
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import { machineIn, textIn } from "../../../kernel/page.ts";
import type { ServerName } from "../../../kernel/report.ts";
import type { ClusterOptions } from "../words/options.ts";
import type { Seen } from "./denials.ts";
import { survey } from "./read.ts";
import { createServerPages } from "./server-pages.ts";

const SURVEY_DEADLINE_MS = 10_000;
/** Short, because a name is only cosmetic, and behind a bastion these requests never succeed. */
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
): Promise<readonly Seen[]> {
  const entryPoints = clusters.find(({ name }) => name === cluster)?.entryPoints ?? [];
  const revertDeadline = performance.now() + REVERT_TIMEOUT_MS;
  for (;;) {
    const servers = await survey(path, { port, entryPoints, deadlineMs: SURVEY_DEADLINE_MS });
    const hasPrevious = servers.some(({ versions }) => versions?.some((version) => version.image !== image));
    const isReverting = awaitsRevert && hasPrevious && servers.some((server) => shownBy(server) === image);
    if (!isReverting || performance.now() >= revertDeadline) return servers;
    await setTimeout(REVERT_POLL_INTERVAL_MS);
  }
}

/** Fetches the host names of servers that are known only by their entry in `peers.txt`, which is an IP address or a domain name. */
export async function lookUpHostnames(
  servers: readonly ServerName[],
  port: number,
): Promise<readonly ServerName[]> {
  const pages = createServerPages(port, { pageMs: HOSTNAME_TIMEOUT_MS });
  const lookUp = async ({ machine, address, hostname }: ServerName): Promise<readonly ServerName[]> => {
    if (address === null || hostname?.includes(".") === false) return [];
    const page = await pages.get(address, "/status/");
    // Through a tunnel or a load balancer, the address may lead to another server.
    return page === null || machineIn(page) !== machine
      ? []
      : [{ machine, address, hostname: textIn(page, "hostname") }];
  };
  return (await Promise.all(servers.map(lookUp))).flat();
}
