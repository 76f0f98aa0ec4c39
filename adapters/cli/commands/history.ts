/** `ciruela history`: lists the current and retained versions of a path, or its whole log. */
import { servedImageOf } from "../../../kernel/client/survey/release-history.ts";
import type { SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { isAddingAssets } from "../../../kernel/client/deployment/build-ids.ts";
import { printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";
import { defineCommand, type ParsedCommand } from "../command.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { withTrustedKeys } from "../session/load-credentials.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { formatServerNames } from "../../client/report/notices/server-descriptions.ts";
import { renderHistory } from "../output/terminal/history-table.ts";
import { mergeTimeline } from "../workflows/cluster/merge-timeline.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { parseReadArguments, surveyArgumentParser } from "../args/path-arguments.ts";
import {
  DIR_OPTION,
  flag,
  PLAIN_OPTION,
  readOptions,
  type ReadOptions,
  type OptionValues,
} from "../args/options.ts";
import { printable } from "../../client/report/text-formatting.ts";
import { groupByFailureCause, withDenials } from "../../client/connection/access-denials.ts";
import type { TrustPolicy } from "../../client/trust/trusted-keys.ts";
import { formatSignedBy, formatSignature } from "../../client/read/version-history.ts";
import { formatChangeTotals } from "../output/entry-changes.ts";
import { VERSION_STATUSES, failWithReason } from "../output/failures.ts";
import { type VersionEntry, listVersions } from "../../client/read/list-versions.ts";
import {
  type ClusterSelection,
  describeRemoval,
  formatAnnotations,
  formatPathCommand,
  recordJsonOf,
} from "../../client/report/notices/record-messages.ts";

const OPTIONS = {
  ...readOptions("60s"),
  dir: DIR_OPTION,
  log: flag(
    "--all",
    "list every deployment, rollback, deletion and approval in the log, even if its files have gone; PATH may then be a base directory, such as /site",
  ),
  verify: flag("--verify", "list the log as --all does, and check each signature on this machine"),
  plain: PLAIN_OPTION,
};
type HistoryCommand = ParsedCommand<typeof OPTIONS, typeof parse>;

export default defineCommand({
  options: OPTIONS,
  common: ["--dir", "--all", "--json"],
  examples: [
    "ciruela history -d /site/current web1",
    "ciruela history -d /site --all --verify web1",
    "ciruela history -d /site/current --json web1",
  ],
  remarks: [
    "A terminal gets a table of what happened, newest first: each deployment, failure and rollback, who signed it, and whether the servers still have its files. A run of changes to files is one row.",
    "With `--plain` or `--json`, or in a pipe, each line describes one version that the servers keep: when it was signed and by which key, what changed since the previous version, and how many servers have it.",
    "The `keep-versions` setting in server.yaml controls how many earlier versions a server keeps, and `keep-log` how many entries its log has. docs/reference/records.md explains what the log proves.",
  ],
  statuses: VERSION_STATUSES,
  parse,
  run: withTrustedKeys<HistoryCommand>(async (command, reporter, trust) =>
    command.log || command.verify
      ? (await import("../output/log-listing.ts")).printLog(command, reporter, trust)
      : history(command, reporter, trust),
  ),
});

function parse(values: OptionValues<typeof OPTIONS>, hosts: readonly string[]) {
  if (!values.log && !values.verify) {
    const parsed = parseReadArguments(values, hosts);
    return !parsed.ok && parsed.code === "destination" && /^\/[^/]+\/?$/.test(values.dir)
      ? errorResult(parsed.code, `${parsed.detail}; or add --all to list the log of a base directory`)
      : parsed;
  }
  const parsed = surveyArgumentParser("/site")(values, hosts);
  return parsed.ok ? okResult({ ...parsed.value, path: parsed.value.path as VPath }) : parsed;
}

async function history(
  command: ReadOptions & { readonly path: VPath },
  reporter: Reporter,
  trust: TrustPolicy,
): Promise<number> {
  const { path } = command;
  // The log's signatures are not checked here, so `--trusted-keys` leaves only the kept versions.
  const needsLog = reporter.terminal !== undefined && !trust.mustBeSigned;
  const listing = needsLog ? (await import("../../client/records/read-log.ts")).listLog : null;
  const [log, found] = await Promise.all([
    listing?.({ ...command, verify: false }, trust) ?? null,
    listVersions(command, trust, reporter, (entry) => {
      if (reporter.terminal === undefined) printVersion(path, entry, reporter);
    }),
  ]);
  if (!found.ok) return failWithReason(reporter, found.code, found.detail);
  const [{ entries, arriving, responding }, silent] = [found.value, withDenials(found.value.silent)];
  const removal = entries.some(({ isPresent }) => isPresent) ? null : describeRemovalOn(command, responding);
  if (reporter.terminal === undefined) {
    for (const [cause, affected] of groupByFailureCause(silent))
      reporter.note(`note: ${formatServerNames(affected)} ${cause}, and may have other versions`);
    if (removal !== null) reporter.note(`note: ${printable(path)} ${removal}`);
  } else {
    const isUnnamed = arriving !== null && isAddingAssets(responding, arriving.image);
    const facts = {
      path,
      entries,
      events: mergeTimeline(path, found.value, log, reporter.terminal.builds),
      builds: reporter.terminal.builds,
      arriving: arriving?.image ?? null,
      isUnnamed,
      silent,
      removal,
      nowMs: Date.now(),
    };
    reporter.terminal.conclude(renderHistory(facts, reporter.terminal.columns()));
  }
  return SYSEXIT.ok;
}

/** Describes the removal of the path, the servers that have not applied it, and the command that restores the path. */
function describeRemovalOn(
  command: ClusterSelection & { readonly path: VPath },
  servers: readonly SurveyedServer[],
): string | null {
  const removal = describeRemoval(servers);
  if (removal === null) return null;
  const serving = servers.filter((server) => servedImageOf(server) !== null);
  const verb = serving.length === 1 ? "serves" : "serve";
  const exception = serving.length === 0 ? "" : `, but ${formatServerNames(serving)} still ${verb} it`;
  const rollback = printable(formatPathCommand(command, "rollback", command.path));
  return `${removal}${exception}. To restore it, run \`${rollback}\`.`;
}

function printVersion(path: VPath, version: VersionEntry, reporter: Reporter): void {
  const { changes: totals, original } = version;
  const [holderCount, total] = version.servers;
  const { image, isPresent, isTakenBack, afterFailed, timestamp, key, comment } = version;
  const first = version.first ?? version;
  const changesText = totals === null ? "" : `  ${formatChangeTotals(totals)}`;
  const serversText = `on ${holderCount} of ${total} servers`;
  const stateSuffix = isTakenBack ? "  taken back" : afterFailed ? "  `after` failed" : "";
  // Scripts match the first fields, and the last ones from the number of servers onwards, so the cause goes between.
  const cause = version.wasRejected ? "  (rejected by a `check` hook)" : "";
  const annotations = version.annotations === undefined ? "" : `  ${formatAnnotations(version.annotations)}`;
  const published = original === null ? "" : `  published ${formatSignature(first)}`;
  reporter.data(
    `${image}  ${isPresent ? "present" : "kept"}  ${formatSignedBy(version)}${changesText}${cause}${annotations}  ${serversText}${stateSuffix}${published}`,
    jsonObject("version of history", {
      path,
      image,
      present: isPresent,
      signed: new Date(timestamp).toISOString(),
      key: key === null ? null : printPublicKey(key),
      key_comment: comment,
      revoked: version.isRevoked,
      keys: version.signers.map((each) => printPublicKey(each.key)),
      servers: holderCount,
      taken_back: isTakenBack,
      rejected: version.wasRejected,
      after_failed: afterFailed,
      published: new Date(first.timestamp).toISOString(),
      published_key: first.key === null ? null : printPublicKey(first.key),
      published_key_comment: first.comment,
      ...totals,
      ...recordJsonOf(version.annotations),
    }),
  );
}
