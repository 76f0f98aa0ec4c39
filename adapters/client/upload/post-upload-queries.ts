/** Queries that follow an upload. They affect its summary, and never the exit status. */
import { setTimeout } from "node:timers/promises";
import { asHostname } from "../../../kernel/client/survey/survey.ts";
import {
  isJsonObject,
  machineIdFieldOf,
  stringFieldOf,
} from "../../../kernel/boundary/status/status-page-parser.ts";
import type { ServerName } from "../../../kernel/boundary/upload-events.ts";
import { deriveOutcome } from "../report/outcome/derive-outcome.ts";
import type { Reporter } from "../report/reporter.ts";
import type { UploadStatus } from "../report/upload-state.ts";
import { surveyCluster } from "../read/read-image.ts";
import { createStatusClient } from "../connection/status-client.ts";
import type { UploadSettings } from "../settings.ts";
import { ClusterAccess } from "../connection/cluster-access.ts";

const SURVEY_DEADLINE_MS = 5_000;
/** Each survey contacts every server. The outcome of further failures rests on the reports of the upload alone. */
const SURVEYS_MAX = 8;
/**
 * Timeout for host name lookups. It is short because names are only cosmetic, and behind a bastion these requests never
 * succeed.
 */
const HOSTNAME_TIMEOUT_MS = 1_000;
const REVERT_TIMEOUT_MS = 10_000;
const REVERT_POLL_INTERVAL_MS = 250;

/** Records the final state of the servers in each failed upload. It waits briefly for a rollback that is in progress. */
export async function surveyFailedUploads(
  { uploads }: Reporter,
  { access, clusters = [] }: Pick<UploadSettings, "access"> & Partial<Pick<UploadSettings, "clusters">>,
): Promise<void> {
  const revertDeadline = performance.now() + REVERT_TIMEOUT_MS;
  const survey = async (upload: UploadStatus): Promise<void> => {
    const entryPoints = clusters.find(({ name }) => name === upload.cluster)?.entryPoints;
    if (entryPoints === undefined) return;
    const deadlineMs = access.withTunnelTime(SURVEY_DEADLINE_MS);
    upload.survey = await surveyCluster(upload.path, { access, entryPoints, deadlineMs });
    if (deriveOutcome(upload).isReverting && performance.now() < revertDeadline)
      await setTimeout(REVERT_POLL_INTERVAL_MS, upload, { signal: access.signal }).then(survey);
  };
  const failed = [...(uploads?.values() ?? [])].filter(
    ({ finished }) =>
      finished?.ok === false &&
      finished.offer !== undefined &&
      finished.why !== "unreachable" &&
      finished.why !== "may_not_read",
  );
  await Promise.all(failed.slice(0, SURVEYS_MAX).map(survey));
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
