/** Finds the cluster key that `ciruela init` pins, so that a client without `known_clusters` cannot deploy to another cluster. */
import { errorResult, okResult, type Result } from "../../../kernel/core/base/result.ts";
import { ClusterAccess } from "../../client/connection/cluster-access.ts";
import { createStatusClient } from "../../client/connection/status-client.ts";
import type { TlsNoticeMessage } from "../../client/report/notices/tls-notices.ts";
import { printWarning, type Reporter } from "../../client/report/reporter.ts";
import { findGivenFingerprints, type InitCommand } from "./init-project.ts";

/** Returns null if no host responds with TLS. Reports its errors itself. */
export async function chooseFingerprint(
  command: InitCommand,
  reporter: Reporter,
): Promise<Result<string | null, "usage" | "other_cluster">> {
  const given = findGivenFingerprints(command);
  if (!given.ok || given.value !== null) return given;
  const closing = new AbortController();
  const access = new ClusterAccess(command.port, closing.signal);
  let isRefused = false;
  const notify = ({ reason, message, host }: TlsNoticeMessage): void => {
    if (reason === "new_cluster") printWarning(reporter, { reason, message, host });
    if (reason !== "unknown_cluster" && reason !== "other_cluster_key") return;
    isRefused = true;
    reporter.error(reason, message, { host });
  };
  // The handshake alone reveals the cluster key, so none of the user's keys is loaded.
  const identity = { files: [], variables: [], keys: [], warn() {} };
  const route = { port: command.port, proxy: command.proxy ?? undefined };
  const trust = { cluster: null, isClusterFromProject: false, isOneCluster: true, notify };
  const configured = access.configure({ ...identity, ...route, ...trust }, process.env);
  if (!configured.ok) {
    reporter.error(configured.code, configured.detail);
    return configured;
  }
  await access.logInToProxy();
  const { resolve } = createStatusClient(access);
  const addresses = (await Promise.all(command.hosts.map(resolve))).flat();
  const sessions = await Promise.all(
    addresses.map(async (each) => access.dialler?.open(each, undefined).catch(() => null)),
  );
  closing.abort();
  if (isRefused) return errorResult("other_cluster", "");
  const [key = null] = sessions.flatMap((each) => (each?.proved?.by === "cluster" ? each.proved.key : []));
  return okResult(key);
}
