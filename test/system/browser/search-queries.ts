/** The searches that the documentation site must answer. */
import { loadAllCommands } from "../../../adapters/cli/args/command-line.ts";
import { buildHelpModel } from "../../../adapters/cli/args/help-model.ts";
import { TARGET_KEYS } from "../../../adapters/client/project/project-file.ts";
import {
  CHANGE_REASONS,
  COMMAND_REASONS,
  READ_REASONS,
  SOURCE_REASONS,
  UPLOAD_OUTCOME_TEXTS,
  UPLOAD_REASONS,
  VOTERS_REASONS,
} from "../../../adapters/client/report/reason-codes.ts";
import { WARNING_REASONS } from "../../../adapters/client/report/warning-codes.ts";
import { defineServerCommand } from "../../../adapters/daemon/config/command-line/server-options.ts";
import { DIRECTORY_OPTIONS } from "../../../adapters/daemon/config/directory-file.ts";
import { SERVER_OPTIONS } from "../../../adapters/daemon/config/server-file.ts";
import { PROBLEM_CODES } from "../../../kernel/boundary/status/problem-codes/catalog.ts";
import { PROBLEMS } from "../../../kernel/boundary/status/problem-catalog.ts";
import { DISK_ERROR_EXPLANATIONS } from "../../../kernel/storage/io/error-messages.ts";
import { LOG_EVENT_MEANINGS } from "../../../packaging/manual/log-event-meanings.ts";
import { COMMANDS } from "../../../sim/cli/dispatch.ts";
import { INVARIANTS } from "../../../sim/invariants/violation.ts";

/** A query, and the page that it must find. */
export type SearchQuery = readonly [query: string, page: string];

// biome-ignore format: a table
export const PAGE_QUERIES: readonly SearchQuery[] = [
  ["How do I reload nginx when the files change?", "docs/rollouts.md"],
  ["Can I run the servers on Kubernetes?", "docs/containers.md"],
  ["Which alerts should I set up in Prometheus?", "docs/monitoring.md"],
  ["How do I leave .git out of a deployment?", "docs/deploy.md"],
  ["How can I see who deployed the current version?", "docs/teams.md"],
  ["playground", "docs/playground.md"],
  // An option, a configuration key, an unfinished word and a typing error
  ["--rollback-on-failure", "docs/versions.md"],
  ["keep-versions", "docs/versions.md"],
  ["troublesh", "docs/troubleshooting.md"],
  ["kuberentes", "docs/containers.md"],
  ["Which ports must I open?", "docs/install.md#platforms"],
  ["How much memory does a server need?", "docs/performance.md#size-a-server"],
  ["When may a new server receive traffic?", "docs/cluster.md#add-a-server"],
  ["Does removing a server from peers.txt lock it out?", "docs/cluster.md#retire-a-server"],
  ["Can I unpack a backup over a server's data?", "docs/recovery.md#back-up-and-restore"],
  ["What must I change before I return to 1.0.0-alpha.2?", "docs/migrate.md#downgrades"],
  ["What do I do about a stolen deploy key?", "docs/security.md#revoke-a-deploy-key"],
  ["Why does edit hang although sync works?", "docs/troubleshooting.md#conditional-changes-are-blocked"],
  ["How does a CI job get its key?", "docs/deploy.md#deploy-from-ci"],
  ["How do I keep the job green while one server is down?", "docs/deploy.md#if-a-server-is-down"],
  ["Which of two overlapping jobs wins?", "docs/versions.md#concurrent-deployments"],
  ["Does a failed smoke test undo the deployment?", "docs/versions.md#going-live"],
  ["What happens if I run rollback twice?", "docs/versions.md#ambiguous-rollbacks"],
  ["Can I get a deleted path back?", "docs/versions.md#deletion"],
  ["How long is an approval valid?", "docs/reference/records.md#policies"],
  ["How do I stop open tabs from losing their scripts?", "docs/web-application.md#set-it-up"],
  ["How do I remove a secret that I have deployed?", "docs/troubleshooting.md#you-deployed-a-secret"],
  ["How do I read two files from the same version?", "docs/applications.md#read-one-consistent-version"],
  ["May I repeat an update that timed out?", "docs/library.md#handle-errors"],
  ["Why can my flags change only once a second?", "docs/reference/modification-times.md#more-than-one-version-per-second"],
];

/** Queries that must find one particular section or entry. */
// biome-ignore format: a table
export const SECTION_QUERIES: readonly SearchQuery[] = [
  ["server lost its database", "docs/recovery.md#recover-from-a-lost-database"],
  ["how much RAM does a server need", "docs/performance.md#memory-ram"],
  ["write my own adapter", "docs/dev/plug-ins.md#write-your-own-transport-adapter"],
  ["add an invariant", "docs/dev/plug-ins.md#add-an-invariant"],
  ["hunt --first", "docs/dev/simulator-commands.md#hunt.--first"],
  ["chaos test", "docs/dev/testing.md#chaos-test"],
  ["split brain", "docs/how-it-works.md#outages-and-partitions"],
  ["rejected by web1: signature_mismatch", "docs/reference/reasons.md#server-rejections.signature_mismatch"],
  ["rollback --dry-run", "docs/reference/cli.md#ciruela-rollback.--dry-run"],
  ["-i", "docs/reference/cli.md#shared-options.--identity"],
];

/** A name from the source code, and a pattern for the URL of its entry. */
export type EntryQuery = readonly [name: string, url: RegExp];

/** Returns every code, setting and option. The names come from the programs, so one that the manual omits is not found. */
export async function listEntryQueries(): Promise<readonly EntryQuery[]> {
  const describeClient = await loadAllCommands();
  const programs = [
    buildHelpModel((write) => describeClient("0", write)),
    buildHelpModel((write) => defineServerCommand("0", write)),
  ];
  const options = programs
    .flatMap((program) => [program, ...program.commands])
    .flatMap((command) => command.options.map(({ long }) => long));
  // If a product's option has the same name, its entries come first.
  const simulatorOptions = [...COMMANDS.values()]
    .flatMap((command) => command.options.map(({ written }) => written.replace(/ .*/, "")))
    .filter((name) => !options.includes(name));
  const reasons = [
    UPLOAD_REASONS,
    SOURCE_REASONS,
    READ_REASONS,
    CHANGE_REASONS,
    VOTERS_REASONS,
    COMMAND_REASONS,
    WARNING_REASONS,
    UPLOAD_OUTCOME_TEXTS,
  ].flatMap((table) => Object.keys(table));
  const groups: readonly (readonly [names: readonly string[], url: RegExp])[] = [
    [reasons, /reference\/(?:reasons\.html#|server\.html#disk-codes\.)/],
    [Object.keys(PROBLEM_CODES), /reference\/server\.html#problem-codes\./],
    [Object.keys(PROBLEMS), /reference\/server\.html#problems\./],
    [Object.keys(LOG_EVENT_MEANINGS), /reference\/server\.html#level-/],
    [Object.keys(DISK_ERROR_EXPLANATIONS), /reference\/(?:reasons\.html#|server\.html#disk-codes\.)/],
    [SERVER_OPTIONS, /reference\/configuration\.html#serveryaml\./],
    [DIRECTORY_OPTIONS, /reference\/configuration\.html#configsnameyaml\./],
    [TARGET_KEYS, /reference\/project-file\.html#keys\./],
    [["fingerprint", "servers", "private"], /reference\/setup\.html#/],
    [options, /reference\/cli\.html#/],
    [simulatorOptions, /dev\/simulator-commands\.html#/],
    [Object.keys(INVARIANTS), /dev\/oracle-codes\.html#/],
  ];
  return groups.flatMap(([names, url]) => Array.from(new Set(names), (name) => [name, url] as const));
}
