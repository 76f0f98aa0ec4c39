/** Queries that follow an upload. They affect its summary, and never the exit status. */
import { asHostname } from "../../../kernel/client/survey/survey.ts";
import {
  isJsonObject,
  machineIdFieldOf,
  stringFieldOf,
} from "../../../kernel/boundary/status/status-page-parser.ts";
import type { ServerName } from "../../../kernel/boundary/upload-events.ts";
import { surveyFailures } from "../../../kernel/client/outcome/survey-failures.ts";
import type { Reporter } from "../report/reporter.ts";
import { surveyCluster } from "../read/read-image.ts";
import { createStatusClient } from "../connection/status-client.ts";
import type { UploadSettings } from "../settings.ts";
import { ClusterAccess } from "../connection/cluster-access.ts";
import { runUpdateRoutine } from "../update/run-routine.ts";
import { observeBuilds } from "../update/observe-builds.ts";

/**
 * Timeout for host name lookups. It is short because names are only cosmetic, and behind a bastion these requests never
 * succeed.
 */
const HOSTNAME_TIMEOUT_MS = 1_000;

/** Runs the kernel's `surveyFailures` for the uploads that have been reported so far. */
export async function surveyFailedUploads(
  reporter: Reporter,
  { access, clusters = [] }: Pick<UploadSettings, "access"> & Partial<Pick<UploadSettings, "clusters">>,
): Promise<void> {
  await runUpdateRoutine(surveyFailures([...(reporter.uploads?.values() ?? [])], clusters), {
    signal: access.signal,
    branch: ({ place, routine }, signal) =>
      runUpdateRoutine(
        routine,
        observeBuilds(reporter, {
          signal,
          survey: ({ entryPoints, deadlineMs }) =>
            surveyCluster(place.path, { access, entryPoints, deadlineMs: access.withTunnelTime(deadlineMs) }),
        }),
      ).then(() => null),
  });
}

/**
 * Finds better names than an upload has reported. A server that has the version is asked for its own host name, if it is known only by an
 * IP address or a domain name. A server that is missing may be down, so its name is taken from the peer list of another.
 */
export async function lookUpHostnames(
  { holders, missing }: Readonly<Record<"holders" | "missing", readonly ServerName[]>>,
  access: ClusterAccess,
): Promise<readonly ServerName[]> {
  const pages = createStatusClient(access, { pageMs: HOSTNAME_TIMEOUT_MS });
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
