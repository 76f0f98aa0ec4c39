/** Prints the result of `ciruela voters`, and chooses its exit status. */
import type {
  PolledServer,
  VotersConfig,
  VotersFailure,
  VotersResult,
  VotersView,
} from "../../../../kernel/client/voters/voters-client.ts";
import { SYSEXIT } from "../../session/exit-status.ts";
import { jsonObject, type NestedJsonFields } from "../json/json-schema.ts";
import { unreachableAdvice } from "../notices/auth-failures.ts";
import { VOTERS_REASONS } from "../reason-codes.ts";
import type { Reporter } from "../reporter.ts";
import { alignColumns, joinNames } from "../terminal/format.ts";
import { printable } from "../text-formatting.ts";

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

const EXIT_BY_FAILURE: Readonly<Record<VotersFailure["code"], number>> = {
  unknown_server: SYSEXIT.usage,
  ambiguous_server: SYSEXIT.usage,
  invalid_list: SYSEXIT.usage,
  not_served: SYSEXIT.noInput,
  unreachable: SYSEXIT.unreachable,
  server_error: SYSEXIT.unreachable,
  older_server: SYSEXIT.unreachable,
  no_majority: SYSEXIT.again,
  no_new_majority: SYSEXIT.again,
  server_not_ready: SYSEXIT.again,
  outdated: SYSEXIT.again,
  deadline: SYSEXIT.again,
  stopped: SYSEXIT.again,
  may_not_read: SYSEXIT.refused,
  not_master_key: SYSEXIT.refused,
  already_initialised: SYSEXIT.refused,
  not_initialised: SYSEXIT.refused,
  pinned: SYSEXIT.refused,
  below_voter_count: SYSEXIT.refused,
  duplicate_machine_id: SYSEXIT.refused,
};

export function printVotersResult(
  { path, action }: VotersConfig,
  { failure, view, isChanged }: VotersResult,
  reporter: Reporter,
): number {
  if (view !== null) printVoters(path, view, isChanged, reporter);
  if (failure === null) {
    if (action === "list") return SYSEXIT.ok;
    reporter.data(
      isChanged
        ? "The new list is in effect, and any former voters can be switched off."
        : "The list was already as requested.",
      null,
    );
    if (view?.mode === "manual")
      reporter.note(
        "note: the list is manual, so the servers replace a failed voter only if `voter-count` is set in server.yaml",
      );
    return SYSEXIT.ok;
  }
  const effect =
    isChanged === null
      ? "the list may still change, so keep all voters running"
      : isChanged
        ? "the list has changed, but keep the former voters running"
        : "the list was not changed";
  const message = `${printable(path)}: ${formatFailure(failure)}${action === "list" ? "" : `; ${effect}`}`;
  return reporter.fail(failure.code, message, EXIT_BY_FAILURE[failure.code], { path });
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

function formatFailure({ code, subject, servers = [] }: VotersFailure): string {
  const [meaning, remedy] = VOTERS_REASONS[code];
  const cause = subject === undefined ? meaning : `${printable(subject)}: ${meaning}`;
  if (code === "unreachable") return `${cause}: ${unreachableAdvice(remedy)}`;
  if (code === "unknown_server" || code === "ambiguous_server") {
    const choices = servers.map((server) => `${nameOf(server)} (${server.machine ?? "not identified"})`);
    return `${cause}: ${remedy}; the choices are ${joinNames(choices, NAMES_MAX)}`;
  }
  const details =
    code === "server_not_ready" ? formatUnreadyServers(servers) : joinNames(servers.map(nameOf));
  return `${cause}${details === "" ? "" : ` (${details})`}: ${remedy}`;
}

export function formatUnreadyServers(servers: readonly PolledServer[]): string {
  return servers.map((server) => `${nameOf(server)} ${STATE_TEXTS[server.state]}`).join(", ");
}

function nameOf({ name, hostname }: PolledServer): string {
  return printable(hostname ?? name);
}
