/**
 * Formats messages about which servers an upload is waiting for and why, and about servers that join or leave the
 * cluster.
 */
import { PAIR_SIZE } from "../../../../kernel/core/model/confirm-requirement.ts";
import { unreachable } from "../../../../kernel/core/base/assert.ts";
import {
  type MajorityNotice,
  type OutstandingServer,
  WAIT_CAUSES,
  type WaitCause,
} from "../../../../kernel/boundary/upload-events.ts";
import { explainMissingServer, formatServerName } from "./server-descriptions.ts";
import { printable, truncatedList } from "../text-formatting.ts";
import { clusterLabelOf } from "../../input/hosts.ts";
import { formatUploadName } from "./upload-messages.ts";
import { ConnectionDiagnostics } from "../../connection/diagnostics.ts";
import type { ReportOf } from "../report-types.ts";

type WaitingReport = ReportOf<"waiting">;

/** Short labels for the reasons why an upload is waiting for a server, as shown in the terminal's status line. */
export const WAIT_CAUSE_LABELS: Readonly<Record<WaitCause, string>> = {
  unreachable: "unreachable",
  no_response: "awaiting response",
  fetching: "fetching",
  no_source: "no source",
  check: "running check",
  canary: "waiting for canaries",
  after: "running after",
  unconfirmed: "not confirmed",
  pending: "waiting for",
};

/** If an upload waits for more than this many servers for the same reason, they are summarised on one line. */
const DETAILED_SERVERS_MAX = 3;
const NAMES_MAX = 10;

export function formatWaitingLines(
  report: WaitingReport,
  servers: readonly OutstandingServer[],
  diagnostics: ConnectionDiagnostics,
): readonly string[] {
  const lines = WAIT_CAUSES.flatMap((cause) => {
    const group = servers.filter((server) => server.cause === cause);
    if (group.length <= DETAILED_SERVERS_MAX)
      return group.map(
        (server) => `waiting for ${formatServerName(server)}: ${explainMissingServer(server, diagnostics)}`,
      );
    const names = truncatedList(group.map(formatServerName), NAMES_MAX);
    const label = cause === "pending" ? "no receipt yet" : WAIT_CAUSE_LABELS[cause];
    return [`waiting for ${group.length} servers (${label}): ${names}`];
  });
  if (report.shortfall !== null) lines.push(formatServerShortfall(report.shortfall));
  if (report.majority !== undefined)
    lines.push(formatMajorityNotice(report.majority), ...advisePairSetting(report.majority));
  return lines.map((line) => `${formatUploadName(report)}: ${line}`);
}

export function formatMajorityNotice(notice: MajorityNotice): string {
  switch (notice.kind) {
    case "suggested":
      return "use --confirm majority to succeed without the servers that are down";
    case "short":
      return `no majority: ${notice.confirmed} of ${notice.total} servers confirmed; start another server, or use --confirm ${notice.confirmed}`;
    case "uncounted":
      return "cannot count a majority, because no server has reported its whole peer list; check `ciruela status`, or use --confirm N";
    default:
      return unreachable(notice);
  }
}

/** Suggests `--confirm auto` if `majority` is waiting for the second server of a pair. */
export function advisePairSetting(notice: MajorityNotice | undefined): readonly string[] {
  return notice?.kind === "short" && notice.total === PAIR_SIZE
    ? [
        "a majority of two servers is both: use --confirm auto, or `confirm: auto` in ciruela.yaml, to succeed while one is down",
      ]
    : [];
}

export function formatServerShortfall({
  required,
  confirmed,
}: NonNullable<WaitingReport["shortfall"]>): string {
  return `waiting for more servers: --confirm requires ${required}, but only ${confirmed} are known; add a server, or lower --confirm`;
}

export function formatMembershipChange(
  { cluster, change, server }: ReportOf<"membership">,
  name: string = formatServerName(server),
): string {
  const description =
    change === "left"
      ? "is no longer in the peer list of any server; no longer waiting for it"
      : "has joined the cluster; waiting for it too";
  const label = printable(clusterLabelOf(cluster));
  // One DNS name may stand for every server.
  return `${label}: ${name === label ? (server.address ?? name) : name} ${description}`;
}

/**
 * Creates a filter that reports each unreachable server only once per command, instead of once for every uploaded path.
 */
export function createOutageFilter(): (report: WaitingReport) => readonly OutstandingServer[] {
  const reported = new Set<string>();
  return ({ cluster, changed }) =>
    changed.filter(({ address, hostname, cause }) => {
      const key = `${cluster} ${address ?? hostname}`;
      if (cause !== "unreachable") reported.delete(key);
      else if (reported.has(key)) return false;
      else reported.add(key);
      return true;
    });
}
