/** `ciruela status`: shows which version each server has, and why a server is missing the newest one. */
import { existsSync } from "node:fs";
import { createStatusClient } from "../../client/connection/status-client.ts";
import { PROJECT_FILE_NAME } from "../../client/project/target.ts";
import type { CommitHold, SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import { affectsCurrentVersion, explains } from "../../../kernel/boundary/status/problem-symptoms.ts";
import { formatConnectivityError } from "../../../kernel/boundary/status/connectivity-errors.ts";
import {
  concernsUnlistedFiles,
  problemsRelevantTo,
} from "../../../kernel/boundary/status/problem-symptoms.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";
import { pluralise } from "../../plural.ts";
import { formatPathCommand } from "../../client/report/notices/record-messages.ts";
import { defineCommand } from "../command.ts";
import { DEFAULT_STATUSES, SYSEXIT } from "../session/exit-status.ts";
import { withTrustedKeys } from "../session/load-credentials.ts";
import { jsonObject, type JsonFields } from "../../client/report/json-schema.ts";
import {
  formatServerName,
  serverToJson,
  formatServerProblems,
  connectivityToJson,
  describeConnectivity,
  noteFeatureDifferences,
  noteIncompleteServerList,
} from "../../client/report/notices/server-descriptions.ts";
import { describeMissedRemovals } from "../../client/report/notices/missed-removals.ts";
import { findStalledDownloads } from "../output/notices/stalled-downloads.ts";
import { type Drift, renderStatus, signerKey } from "../output/terminal/status-table.ts";
import { formatUntrustedSigner } from "../../client/report/notices/version-provenance.ts";
import { printable, shortId } from "../../client/report/text-formatting.ts";
import { type Reporter, printWarning } from "../../client/report/reporter.ts";
import {
  ALL_PATHS_OPTION,
  hidden,
  optional,
  PLAIN_OPTION,
  readOptions,
  trustedKeysOption,
} from "../args/options.ts";
import type { SurveyedServerAccess } from "../../client/connection/access-denials.ts";
import { fetchInventory } from "../../client/read/fetch-inventory.ts";
import { surveyStatus } from "../../client/read/read-image.ts";
import { formatHostHint } from "../project/choose-target.ts";
import { describeDenial, reasonOfDenial } from "../../client/connection/diagnostics.ts";
import { failRead } from "../output/failures.ts";
import type { LiveVersionFacts } from "../workflows/cluster/fetch-status-details.ts";
import { surveyArgumentParser } from "../args/path-arguments.ts";
import {
  formatAnnotations,
  recordJsonOf,
  describeRemoval,
} from "../../client/report/notices/record-messages.ts";
import { findMissedRemovals } from "../../client/diagnosis/missed-removals.ts";
import type { VoterHealth } from "../workflows/cluster/voter-health.ts";

const OPTIONS = {
  ...readOptions("30s"),
  trustedKeys: hidden(trustedKeysOption("has no effect, because `status` does not verify signatures")),
  dir: optional(
    "-d, --dir <PATH>",
    "show only this path, such as /site/current, or this base directory, such as /site (default: the target's destination; with HOST, every path)",
  ),
  all: ALL_PATHS_OPTION,
  plain: PLAIN_OPTION,
};

export default defineCommand({
  options: OPTIONS,
  common: ["--dir", "--all", "--json"],
  examples: [
    "ciruela status --all",
    "ciruela status web1",
    "ciruela status -d /site/current web1",
    "ciruela status -d /site --json web1",
  ],
  remarks: [
    "The client queries every server of the cluster, and reports which version each server has, the state of that version and when the version was last signed. In a terminal, the output is a table with one row for each version. When piped or with --plain, the output has one line for each server and path, with full image IDs, and a warning on stderr reports each live version that was signed by a revoked key. The client looks up the signer, the commit and the message of the 500 newest versions; use --dir for an older one.",
    "The state `verifying` means that the server has yet to read the files of that version, as after the restore of a backup, so they may belong to another one. The state `unknown` means that the server lists no version, but may have files. The client shows only problems that can affect or delay a version; `doctor` also reports the others.",
    "The client also reports servers that replicate without being listed, and deploy keys that differ between servers. It compares the keys of up to 100 servers; `doctor` compares all. Neither finding changes the exit status.",
    "For each base directory that has voters, the client also names them, and warns if conditional changes are blocked or one more failure would block them. In the plain format, these lines go to stderr.",
  ],
  statuses: { ...DEFAULT_STATUSES, [SYSEXIT.ok]: "at least one server responded" },
  parse: surveyArgumentParser("/site"),
  run: withTrustedKeys(async (command, reporter) => {
    const destination = command.project?.destination ?? null;
    const surveyed = await surveyStatus(command.path, command);
    if (!surveyed.ok) {
      if (surveyed.code === "unreachable" && command.project === undefined && existsSync(PROJECT_FILE_NAME))
        reporter.note(`note: ${formatHostHint(surveyed.detail)}`);
      return failRead(command, reporter, command.path ?? "status", surveyed);
    }
    const servers = surveyed.value;
    const {
      createDiagnosticsSource,
      fetchClusterDetails,
      fetchDrift,
      fetchLiveVersionFacts,
      fetchVoterHealth,
    } = await import("../workflows/cluster/fetch-status-details.ts");
    const diagnosticsOf = createDiagnosticsSource(command.access);
    const voterHealth = fetchVoterHealth(servers, command.path, diagnosticsOf);
    // Only --dir limits the comparison, because the target's destination must not hide a missed revocation.
    const drift = fetchDrift(servers, destination === null ? command.path : null, diagnosticsOf);
    const missedRemovals = await findMissedRemovals(servers, createStatusClient(command.access).getFrom);
    if (reporter.terminal === undefined) {
      const newest = latestSignatureTimes(servers);
      const { annotations, revoked } = await fetchLiveVersionFacts(servers, command.access);
      for (const server of servers) printServer(server, newest, annotations, reporter);
      // The lines on stdout have a fixed format, so the annotations go to stderr.
      for (const [version, each] of annotations)
        reporter.note(`note: ${printable(version)}: ${formatAnnotations(each)}`);
      const removal = servers.every(({ holdings }) => holdings.length === 0)
        ? describeRemoval(servers)
        : null;
      if (removal !== null) reporter.note(`note: ${printable(command.path ?? "the path")} ${removal}`);
      for (const { message, remedy } of describeMissedRemovals(missedRemovals, servers))
        printWarning(reporter, { reason: "removal_missed", message: `${message}: ${remedy}` });
      warnAboutStalledDownloads(servers, reporter);
      warnAboutUnlistedFiles(servers, reporter);
      warnAboutRevokedVersions(command, revoked, reporter);
      warnAboutDrift(await drift, servers, reporter);
    } else {
      const details = await fetchClusterDetails(servers, command.access, reporter.terminal.builds);
      const facts = {
        ...details,
        servers,
        missedRemovals,
        drift: await drift,
        path: command.path,
        nowMs: Date.now(),
      };
      reporter.terminal.conclude(renderStatus(facts, reporter.terminal.columns()));
    }
    printVoters(await voterHealth, reporter);
    if (destination !== null) {
      const shown = new Set(servers.flatMap(({ holdings }) => holdings.map(({ path }) => path)));
      const { pathCount } = await fetchInventory(servers, [], command);
      if (pathCount > shown.size) noteHiddenPaths(pathCount - shown.size, destination, reporter);
    }
    noteIncompleteServerList(servers, reporter);
    noteFeatureDifferences(servers, reporter);
    return SYSEXIT.ok;
  }),
});

/** The lines on stdout show a stalled download as `downloading`, which scripts rely on. */
function warnAboutStalledDownloads(servers: readonly SurveyedServer[], reporter: Reporter): void {
  for (const stalled of findStalledDownloads(servers)) {
    const message = `${stalled.message}: ${stalled.remedy}`;
    printWarning(reporter, { reason: "download_stalled", ...stalled, message });
  }
}

/** Warns about files that have no line on stdout. A server that lists no version already shows them as `unknown`. */
function warnAboutUnlistedFiles(servers: readonly SurveyedServer[], reporter: Reporter): void {
  for (const server of servers.filter(({ holdings }) => holdings.length > 0))
    for (const problem of server.problems.filter(concernsUnlistedFiles)) {
      const message = `${formatServerName(server)}: ${formatServerProblems([problem])}`;
      printWarning(reporter, { reason: "path_state_unknown", message });
    }
}

/** The lines on stdout do not name the signer, so a revoked one gets a warning. */
function warnAboutRevokedVersions(
  settings: Parameters<typeof formatPathCommand>[0],
  revoked: LiveVersionFacts["revoked"],
  reporter: Reporter,
): void {
  for (const { path, image, signer } of revoked) {
    const rollback = formatPathCommand(settings, "rollback", path);
    const message = `${printable(path)}: the live version ${shortId(image)} was signed by ${formatUntrustedSigner(signer)} and may be forged: deploy a trusted copy to this path or, if it has an earlier version, run \`${rollback}\``;
    const key = signer.key === null ? null : printPublicKey(signer.key);
    printWarning(reporter, {
      reason: "revoked_live",
      message,
      path,
      image,
      key,
      key_comment: signer.comment,
    });
  }
}

function warnAboutDrift(
  { keys, unlisted, note }: Drift,
  servers: readonly SurveyedServer[],
  reporter: Reporter,
): void {
  const problems = servers.flatMap((server) =>
    server.problems
      .filter((problem) => explains(problem, "drift"))
      .map((problem) => `${formatServerName(server)}: ${formatServerProblems([problem])}`),
  );
  for (const message of problems) printWarning(reporter, { reason: "configuration_problem", message });
  for (const { message, remedy } of keys)
    printWarning(reporter, { reason: "deploy_keys_differ", message: `${message}: ${remedy}` });
  for (const { message, remedy } of unlisted)
    printWarning(reporter, { reason: "server_unlisted", message: `${message}: ${remedy}` });
  if (note !== null && problems.length > 0) reporter.note(`note: ${note}`);
}

/** The plain format uses stderr, because scripts expect every line on stdout to describe a server. */
function printVoters(voters: readonly VoterHealth[], reporter: Reporter): void {
  const { terminal } = reporter;
  for (const { list, summary, risk } of voters) {
    if (terminal === undefined) reporter.note(`note: voters of ${summary}`, jsonObject("voters", list));
    // A healthy automatic list needs no attention, and would displace the verdict from the last line.
    else if (
      list.mode !== "automatic" ||
      list.voters.some(({ state }) => state !== "voting") ||
      risk !== null
    )
      terminal.conclude([`Voters of ${summary}.`]);
    if (risk === null) continue;
    const message = `${risk.message}: ${risk.remedy}`;
    if (terminal === undefined) printWarning(reporter, { ...risk, message, path: list.path });
    else terminal.conclude([`Warning: ${message}.`]);
  }
}

/** Counts the paths that the target's destination hides, because the user did not ask for that filter. */
function noteHiddenPaths(hiddenCount: number, destination: VPath, reporter: Reporter): void {
  const count = `${pluralise(hiddenCount, "other path")} ${hiddenCount === 1 ? "is" : "are"} not shown`;
  const message = `${count}, because the target selects ${printable(destination)}: use --all to show every path`;
  if (reporter.terminal === undefined) printWarning(reporter, { reason: "paths_hidden", message }, "note");
  else reporter.terminal.conclude([`Note: ${message}.`]);
}

/**
 * Prints one line for each image on a server, or a single line if it has none. Lines for outdated images include the
 * reasons.
 */
function printServer(
  server: SurveyedServerAccess,
  newest: ReadonlyMap<string, string>,
  annotations: LiveVersionFacts["annotations"],
  reporter: Reporter,
): void {
  const { answered, holdings, problems, denial, relayedBy } = server;
  const serverFields = serverToJson(server);
  const relayed = relayedBy === undefined ? "" : `  (relayed by ${relayedBy})`;
  const printLine = (
    line: string,
    fields: Omit<JsonFields<"server of status">, keyof typeof serverFields>,
  ): void => reporter.data(line + relayed, jsonObject("server of status", { ...serverFields, ...fields }));
  const name = formatServerName(server);
  const connectivityProblem = server.isHeard ? null : describeConnectivity(server);
  const formatReasons = (all: SurveyedServer["problems"]): string => {
    const why = [connectivityProblem ?? "", formatServerProblems(all)]
      .filter((each) => each !== "")
      .join("; ");
    return why === "" ? "" : `  (${why})`;
  };
  const reasonsOf = (all: SurveyedServer["problems"]) => (all.length === 0 ? {} : { problems: all });
  const isUnconfigured = server.isConfigured === false;
  if (denial !== null && !isUnconfigured)
    return printLine(`${name}  refused  ${describeDenial(denial)}`, {
      state: "refused",
      reason: reasonOfDenial(denial),
    });
  if (!answered && denial === null) {
    const line = `${name}  unreachable  ${describeConnectivity(server) ?? formatConnectivityError("unreachable", server.address)}`;
    return printLine(line, { state: "unreachable", ...connectivityToJson(server) });
  }
  if (holdings.length === 0) {
    const state = !isUnconfigured && problems.some(concernsUnlistedFiles) ? "unknown" : "absent";
    const line = `${name}  ${state}${isUnconfigured ? "  (the server is not configured for this path)" : formatReasons(problems)}`;
    const fields = isUnconfigured ? { configured: false } : reasonsOf(problems);
    return printLine(line, { state, ...fields });
  }
  for (const holding of holdings) {
    const { path, image, since, hold } = holding;
    const state = holding.state === "complete" && holding.isVerifying ? "verifying" : holding.state;
    const isOutdated = state !== "complete" || since < (newest.get(path) ?? "");
    const relevantProblems = isOutdated
      ? problemsRelevantTo(problems, path)
      : problems.filter((each) => affectsCurrentVersion(each, path));
    const signed = since === "" ? "not signed" : `signed ${printable(since)}`;
    printLine(
      `${name}  ${printable(path)}  ${image}  ${state}  ${signed}${describeHold(hold)}${formatReasons(relevantProblems)}`,
      {
        path,
        image,
        state,
        since, // Older name of `signed`, kept for compatibility.
        signed: since === "" ? null : since,
        ...(hold && {
          waits: { check: hold.isChecked, servers: hold.waitsFor, step: hold.step, steps: hold.steps },
        }),
        ...reasonsOf(relevantProblems),
        ...recordJsonOf(annotations.get(signerKey({ path, image }))),
      },
    );
  }
}

/**
 * Explains why a downloaded version is not live yet: its check hook is running, or it is waiting for canary servers.
 */
function describeHold(hold: CommitHold | undefined): string {
  if (hold === undefined) return "";
  const { waitsFor, step, steps, isChecked } = hold;
  if (isChecked) return "  (the check hook is running)";
  const which = step === null ? "" : `, step ${step} of ${steps}`;
  return `  (canary rollout${which}: waiting for ${printable(waitsFor.join(", "))})`;
}

/** Returns, for each path, the latest signature time that any server reports. */
function latestSignatureTimes(servers: readonly SurveyedServer[]): ReadonlyMap<string, string> {
  const newest = new Map<string, string>();
  for (const { path, since } of servers.flatMap(({ holdings }) => holdings))
    if (since > (newest.get(path) ?? "")) newest.set(path, since);
  return newest;
}
