/** Describes servers as text and as JSON: their names, why a server is unreachable, and why it is missing an image. */
import { parseSubject, type ProblemKind } from "../../../../kernel/boundary/status/problem-catalog.ts";
import { formatConnectivityError } from "../../../../kernel/boundary/status/connectivity-errors.ts";
import type { OutstandingServer, ServerName, WaitCause } from "../../../../kernel/boundary/upload-events.ts";
import type {
  ReportedProblem,
  RelayObstacle,
  SurveyedServer,
} from "../../../../kernel/client/survey/survey.ts";
import { PROJECT_FILE_NAME } from "../../project/target.ts";
import type { NestedJsonFields } from "../json-schema.ts";
import { type Reporter, printWarning } from "../reporter.ts";
import { printable, truncatedList } from "../text-formatting.ts";
import { describeDenial, ConnectionDiagnostics } from "../../connection/diagnostics.ts";

/** Maximum number of problems printed for each server. The server's `/status/` endpoint lists them all. */
const PROBLEMS_MAX = 3;
const NAMES_MAX = 3;

/** Formats a server as `hostname (address)`, so that every line of output names it the same way. */
export function formatServerName({ address, hostname }: Pick<ServerName, "address" | "hostname">): string {
  if (hostname === null) return address ?? "an unnamed server";
  return address === null ? printable(hostname) : `${printable(hostname)} (${address})`;
}

/** Explains, as far as the client knows, why a server is missing an image and what to do. */
export function explainMissingServer(server: OutstandingServer, diagnostics: ConnectionDiagnostics): string {
  const { refusal, problems, share, cause } = server;
  const denial = diagnostics.authFailureAt(server.address);
  const silence =
    describeConnectivity(server) ??
    (cause === "unreachable" ? formatConnectivityError("unreachable", server.address) : "");
  const reasons = [
    refusal === null ? "" : `it rejected the version: ${printable(refusal)}`,
    denial === null ? silence : describeDenial(denial),
    formatServerProblems(problems),
  ].filter((each) => each !== "");
  const activity = describeActivity(server);
  if (activity !== null) reasons.unshift(activity);
  else if (share === 1 && refusal === null)
    reasons.unshift("it has all the new data, but has not confirmed the version yet");
  else if (share !== undefined && refusal === null) {
    const isFetching = share > 0 && reasons.length === 0 && cause !== "pending";
    reasons.push(
      `it has ${percentOf(share)}% of the new data${isFetching ? ", and is downloading the rest" : ""}`,
    );
  }
  const unknown = server.isUnread === true ? "; `ciruela status` may show why" : ", and reports no problem";
  return reasons.length === 0 ? `it has not confirmed the version${unknown}` : reasons.join("; ");
}

/**
 * Describes what the server is doing. Returns null if its download progress or connectivity already explains the wait.
 */
function describeActivity({ cause = "pending", share = 0, waitsFor = [] }: OutstandingServer): string | null {
  const texts: Readonly<Record<WaitCause, string | null>> = {
    no_response: "it has not responded to the upload request",
    no_source: `it has ${percentOf(share)}% of the new data, and no source for the rest`,
    check: "its `check` hook is running",
    after: "it has the version, but its `after` hook has not finished",
    canary: `it is waiting for the canary servers (${truncatedList(waitsFor.map(printable), NAMES_MAX)})`,
    unconfirmed: "it has sent a receipt, but has not confirmed the version to this client",
    unreachable: null,
    fetching: null,
    pending: null,
  };
  return texts[cause];
}

function percentOf(share: number): number {
  return Math.floor(100 * share);
}

export function missingServerToJson(server: OutstandingServer): NestedJsonFields<"missing"> {
  const { machine, address, hostname, peerName = null, refusal, problems, share, cause } = server;
  return {
    machine_id: machine,
    address,
    hostname: hostname ?? peerName,
    ...(refusal === null ? {} : { reason: refusal }),
    ...(cause === undefined ? {} : { cause }),
    ...(share === undefined ? {} : { percent: percentOf(share) }),
    ...connectivityToJson(server),
    ...(problems.length === 0 ? {} : { problems }),
  };
}

export function serverToJson(server: SurveyedServer) {
  const { address, hostname, machine } = server;
  return { address, hostname, machine_id: machine, ...relayToJson(server) };
}

export function relayToJson({ relayedBy }: Pick<SurveyedServer, "relayedBy">): {
  readonly relayed_by?: string;
} {
  return relayedBy === undefined ? {} : { relayed_by: relayedBy };
}

const RELAY_OBSTACLES: Readonly<Record<RelayObstacle, string>> = {
  relay_too_old:
    "if you connect through a bastion, upgrade the reachable server: it is too old to relay requests",
  target_too_old: "it is running, but is too old to accept relayed requests over TLS: upgrade it",
  target_closed:
    "it requires TLS, but the relay was contacted without it: specify the cluster key with --cluster",
};

const UNLISTED_HOST_TEXT = `does not respond, and is in no server's peers.txt; if it was retired, remove it from \`hosts\` in ${PROJECT_FILE_NAME} or from the command line`;

/**
 * Describes a server's connectivity problem as its peers see it, with a remedy. Returns null if no problem is known.
 */
export function describeConnectivity({
  address,
  silence,
  isUnlisted,
}: Pick<OutstandingServer, "address" | "silence" | "isUnlisted">): string | null {
  if (isUnlisted === true) return UNLISTED_HOST_TEXT;
  if (silence === null) return null;
  const { since, name, contact, by, cause, isGone, relayObstacle } = silence;
  if (cause !== undefined) return printable(cause);
  const lastSeen =
    by !== null
      ? `${printable(by)} receives no gossip from it`
      : since === null
        ? "no running server has seen it"
        : `last seen ${printable(since)}`;
  const description = formatConnectivityError(contact, address, contact === "udp_only" ? "" : lastSeen);
  if (relayObstacle === "relay_too_old") return `${description}; ${RELAY_OBSTACLES[relayObstacle]}`;
  if (relayObstacle !== undefined) return `cannot be reached directly; ${RELAY_OBSTACLES[relayObstacle]}`;
  return isGone
    ? `${description}; if it no longer exists, remove ${printable(name)} from peers.txt`
    : description;
}

export function connectivityToJson({
  silence,
}: Pick<SurveyedServer, "silence">): Pick<NestedJsonFields<"missing">, "since" | "listed_as"> {
  const isSilent = silence !== null && silence.contact !== "tcp_only";
  return isSilent ? { since: silence.since, listed_as: silence.name } : {};
}

/**
 * The problems that one cause repeats for every peer or every directory on a disk. Only the first of each kind is
 * printed.
 */
const REPEATED_KINDS: readonly ProblemKind[] = [
  "key of ADDRESS",
  "space in PLACE",
  "disk of PLACE",
  "frozen disk PLACE",
];

export function formatServerProblems(problems: readonly ReportedProblem[]): string {
  const kinds = problems.map(
    ({ about }) => REPEATED_KINDS.find((kind) => kind === parseSubject(about).kind) ?? about,
  );
  const selected = problems.filter((_, at) => kinds.indexOf(kinds[at] ?? "") === at).slice(0, PROBLEMS_MAX);
  const descriptions = selected.map(({ about, what }) => `${about}: ${what}`);
  const more = problems.length > selected.length ? [`and ${problems.length - selected.length} more`] : [];
  return printable([...descriptions, ...more].join("; "));
}

/**
 * Warns that the server list may be incomplete, because all responding servers are too old to report unreachable peers.
 */
export function noteIncompleteServerList(servers: readonly SurveyedServer[], reporter: Reporter): void {
  const responding = servers.filter(({ answered }) => answered);
  const older = responding.filter(({ reportsSilentPeers }) => !reportsSilentPeers);
  // Skip the warning if at least one responding server reports its unreachable peers.
  if (older.length === 0 || older.length < responding.length) return;
  const names = truncatedList(older.map(formatServerName), NAMES_MAX);
  const message = `${names}: this release does not report unreachable peers, so a server that has been down since the others started is not listed`;
  const hosts = older.map(({ address }) => address);
  printWarning(reporter, { reason: "silent_unknown", message, hosts }, "note");
}

/** Prints a note if only some servers support a protocol extension, because such a cluster is slower. */
export function noteFeatureDifferences(servers: readonly SurveyedServer[], reporter: Reporter): void {
  const responding = servers.filter(({ answered }) => answered);
  const names = [...new Set(responding.flatMap(({ features }) => features))].toSorted();
  const unsupported = names.flatMap((feature) => {
    const without = responding.filter(({ features }) => !features.includes(feature));
    return without.length === 0 ? [] : [{ feature, without }];
  });
  if (unsupported.length === 0) return;
  const descriptions = unsupported.map(
    ({ feature, without }) => `${formatServerNames(without)} without ${printable(feature)}`,
  );
  const message = `servers differ in features: ${descriptions.join("; ")}: run the same release on every server, without --disable-feature`;
  const features = Object.fromEntries(
    unsupported.map(({ feature, without }) => [feature, without.map(({ address }) => address)]),
  );
  printWarning(reporter, { reason: "features_differ", message, features }, "note");
}

export function formatServerNames(servers: readonly SurveyedServer[]): string {
  return truncatedList(servers.map(formatServerName), NAMES_MAX, ` and ${servers.length - NAMES_MAX} more`);
}
