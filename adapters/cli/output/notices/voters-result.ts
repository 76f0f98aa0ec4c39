/** Prints the result of `ciruela voters`, and chooses its exit status. */
import type {
  PolledServer,
  VotersConfig,
  VotersFailure,
  VotersResult,
  VotersView,
} from "../../../../kernel/client/voters/voters-client.ts";
import { majorityOf } from "../../../../kernel/core/model/votes.ts";
import { SYSEXIT } from "../../session/exit-status.ts";
import { jsonObject, type NestedJsonFields } from "../../../client/report/json-schema.ts";
import { voterRiskOf } from "../../../client/report/notices/voter-messages.ts";
import { VOTERS_REASONS } from "../../../client/report/reason-codes.ts";
import { type Reporter, printWarning } from "../../../client/report/reporter.ts";
import { alignColumns, joinNames } from "../../../client/report/format.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import { ConnectionDiagnostics } from "../../../client/connection/diagnostics.ts";
import type { ReadSettings } from "../../../client/settings.ts";
import { failWithReason } from "../failures.ts";

/** `firstView` precedes any change, and includes every peer of the host. */
export type VotersOutcome = VotersResult & { readonly firstView: VotersView | null };
type VotersRequest = Pick<VotersConfig, "path" | "action" | "add" | "remove">;

const NAMES_MAX = 12;

const STATE_TEXTS: Readonly<Record<PolledServer["state"], string>> = {
  ready: "is ready",
  fetching: "is still fetching versions",
  joining: "is still copying the voting records",
  new_database: "has a new or restored database",
  unreachable: "is unreachable",
  not_listed: "and the host do not list each other in peers.txt",
  not_served: "does not have the base directory",
  other_cluster: "belongs to another cluster",
  older_server: "runs an older release",
};

export function printVotersResult(
  request: VotersRequest & Pick<ReadSettings, "access">,
  outcome: VotersOutcome,
  reporter: Reporter,
): number {
  const { path, action } = request;
  const { failure, view, firstView, isChanged } = outcome;
  if (view !== null && firstView !== null) {
    printVoters(path, view, isChanged, reporter);
    if (failure === null && action !== "list") printSuccess(request, view, firstView, isChanged, reporter);
    if (view.isGuarded && failure?.code !== "no_majority") printRisk(path, view, firstView, reporter);
  }
  if (failure === null) return SYSEXIT.ok;
  const effect =
    isChanged === null
      ? "the list may still change, so keep all voters running"
      : isChanged
        ? "the list has changed, but keep the former voters running"
        : "the list was not changed";
  const message = `${printable(path)}: ${formatFailure(failure, request, view, request.access.diagnostics)}${action === "list" ? "" : `; ${effect}`}`;
  return failWithReason(reporter, failure.code, message, { path });
}

function printSuccess(
  { path, add, remove }: VotersRequest,
  { voters, mode }: VotersView,
  before: VotersView,
  isChanged: boolean | null,
  reporter: Reporter,
): void {
  const retirement = remove.length > 0 ? ", and any former voter can be switched off" : "";
  reporter.data(
    isChanged ? `The new list is in effect${retirement}.` : "The list was already as requested.",
    null,
  );
  if (mode === "manual")
    reporter.note(
      "note: the list is manual, so the servers replace a failed voter only if `voter-count` is set in server.yaml",
    );
  if (add.length === 0 || remove.length === 0 || voters.length >= before.voters.length) return;
  const message = printable(
    `${add.join(", ")} was already a voter, so the list has shrunk from ${before.voters.length} to ${voters.length}`,
  );
  printWarning(reporter, { reason: "voters_shrunk", message, path });
}

function printRisk(path: string, view: VotersView, before: VotersView, reporter: Reporter): void {
  const serverCount =
    before.peers.length + before.voters.filter(({ state }) => state !== "not_listed").length;
  const risk = voterRiskOf({ ...view, path }, missingVotersOf(view).map(nameOf), serverCount);
  if (risk === null) return;
  const message = `${risk.message}: ${risk.remedy}`;
  printWarning(reporter, { ...risk, message, path });
}

export function printResetWarning(path: string, view: VotersView, reporter: Reporter): void {
  const { voters, isGuarded } = view;
  const missing = missingVotersOf(view);
  const parts = [
    voters.length === 0
      ? "there are no voters yet"
      : `the current voters are ${voters.map((voter) => `${nameOf(voter)} (${voter.state})`).join(", ")}`,
    "a reset can lose conditional changes that only unavailable voters have",
  ];
  if (missing.some(({ state }) => state === "unreachable"))
    parts.push("if the unreachable voters are still running, the two groups can erase each other's changes");
  if (missing.some(({ state }) => state === "not_listed"))
    parts.push(
      "if this is a test copy, the original cluster is unaffected as long as neither lists the other in peers.txt",
    );
  if (!isGuarded) parts.push("the safe way is `ciruela voters init`");
  else if (voters.length - missing.length >= majorityOf(voters.length))
    parts.push("a majority is available, so the safe way is `ciruela voters add`, `remove` or `replace`");
  const message = `${printable(path)}: ${parts.join("; ")}`;
  printWarning(reporter, { reason: "voters_reset", message, path });
}

/** An older release is assumed to vote. A joining voter is about to, if it can copy the records of an active one. */
function missingVotersOf({ voters }: VotersView): readonly PolledServer[] {
  const inactive = voters.filter(({ state }) => !["ready", "fetching", "older_server"].includes(state));
  return inactive.filter(({ state }) => state !== "joining" || inactive.length === voters.length);
}

function printVoters(path: string, view: VotersView, changed: boolean | null, reporter: Reporter): void {
  const { cluster, epoch, mode, isGuarded } = view;
  const voters = view.voters.map(
    ({ machine, address, ...rest }): NestedJsonFields<"voter"> => ({
      ...rest,
      machine_id: machine,
      address: address ?? (machine === view.machine ? view.address : null),
    }),
  );
  reporter.data(
    null,
    jsonObject("voters", { path, cluster_id: cluster, epoch, mode, guarded: isGuarded, voters, changed }),
  );
  if (voters.length === 0) return reporter.data(`${printable(path)} has no voters yet.`, null);
  const rows = voters.map(({ name, hostname, address, machine_id: machine, state }) =>
    [hostname ?? name, address ?? "-", machine ?? "-", state].map(printable),
  );
  const heading = `Voters of ${path}: ${mode} list, epoch ${epoch}${cluster === null ? "" : `, cluster ID ${cluster}`}`;
  for (const line of [
    printable(heading),
    ...alignColumns([["SERVER", "ADDRESS", "MACHINE ID", "STATE"], ...rows]),
  ])
    reporter.data(line, null);
  if (!isGuarded) reporter.note("note: this list of two is not in use until you run `ciruela voters init`");
}

function formatFailure(
  { code, subject, servers = [] }: VotersFailure,
  { action, remove }: VotersRequest,
  view: VotersView | null,
  diagnostics: ConnectionDiagnostics,
): string {
  const [meaning, remedy] = VOTERS_REASONS[code];
  const cause = subject === undefined ? meaning : `${printable(subject)}: ${meaning}`;
  if (code === "unreachable") return `${cause}: ${diagnostics.unreachableAdvice(remedy)}`;
  if (code === "unknown_server" && action === "change" && view !== null) {
    if (subject !== undefined && remove.includes(subject))
      return `${printable(subject)} is not a voter, and may already have been removed; ${formatChoices(view.voters)}`;
    return `${cause}: ${remedy}; ${view.peers.length === 0 ? "every listed server is already a voter" : formatChoices(view.peers)}`;
  }
  if (code === "unknown_server" || code === "ambiguous_server")
    return `${cause}: ${remedy}; ${formatChoices(servers)}`;
  const details =
    code === "server_not_ready" ? formatUnreadyServers(servers) : joinNames(servers.map(nameOf));
  const mayOmit =
    action === "init" && view?.isGuarded === false && servers.some(({ state }) => state === "unreachable");
  return `${cause}${details === "" ? "" : ` (${details})`}: ${mayOmit ? "start it, or omit it and run `ciruela voters add` when it is back" : remedy}`;
}

function formatChoices(servers: readonly PolledServer[]): string {
  const choices = servers.map((server) => `${nameOf(server)} (${server.machine ?? "not identified"})`);
  return `the choices are ${joinNames(choices, NAMES_MAX)}`;
}

export function formatObstacle({ code, servers = [] }: VotersFailure): string {
  return code === "no_majority" || code === "no_new_majority"
    ? VOTERS_REASONS[code][0]
    : formatUnreadyServers(servers);
}

function formatUnreadyServers(servers: readonly PolledServer[]): string {
  return servers.map((server) => `${nameOf(server)} ${STATE_TEXTS[server.state]}`).join(", ");
}

function nameOf({ name, hostname }: PolledServer): string {
  return printable(hostname ?? name);
}
