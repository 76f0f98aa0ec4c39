/** `ciruela doctor`: checks everything that a deployment depends on, and prints a remedy for each fault. */
import { setTimeout } from "node:timers/promises";
import { pluralise } from "../../plural.ts";
import {
  accessOptions,
  ALL_PATHS_OPTION,
  flag,
  optional,
  parseDurationOption,
  withDefault,
} from "../args/options.ts";
import { defineCommand } from "../command.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { DEFAULT_STATUSES, SYSEXIT } from "../session/exit-status.ts";
import { setUpReadAccess, withoutKeyBanner, requireSigningKeys } from "../session/load-credentials.ts";
import { type CheckName, type CheckResult, CHECKS } from "../../client/diagnosis/findings.ts";
import type { TrustError } from "../workflows/doctor/network-checks.ts";
import { surveyArgumentParser } from "../args/path-arguments.ts";

const OPTIONS = {
  ...accessOptions("check the access of"),
  deadlineMs: withDefault(
    "15s",
    "-t, --deadline <DUR>",
    "stop waiting for servers that do not respond after this time",
    parseDurationOption,
  ),
  dir: optional(
    "-d, --dir <PATH>",
    "check deployments to this path, such as /site/current (default: the target's destination; with HOST, every base directory)",
  ),
  all: ALL_PATHS_OPTION,
  strict: flag("--strict", "treat warnings as failures"),
};

/** Servers that have just started or reloaded need a few gossip rounds to find each other and to catch up. */
const SETTLE_MS = 3_000;
const TRANSIENT_CHECKS: readonly CheckName[] = ["udp", "data", "voters"];
const FINDINGS_PER_CHECK_MAX = 10;
const LABELS = { ok: "ok", skipped: "skip", warning: "WARN", failed: "FAIL" } as const;
const NAME_COLUMNS = Math.max(...CHECKS.map(({ length }) => length));

const { [SYSEXIT.unreachable]: _, [SYSEXIT.refused]: __, ...OTHER_STATUSES } = DEFAULT_STATUSES;

export default defineCommand({
  options: OPTIONS,
  common: ["--dir", "--strict", "--json"],
  examples: [
    "ciruela doctor    # the cluster in ciruela.yaml",
    "ciruela doctor -d /site/current web1",
    "ciruela doctor --strict --json web1",
  ],
  remarks: [
    "The client examines every server of the cluster, and changes nothing on them. It checks the target's source and settings, name resolution, the TCP and UDP ports, TLS, whether your key may deploy, clocks, base directories, free space, releases, hooks, differences in configuration and data, the voters, and the problems that the servers report.",
    "Each check prints one line, or one line and a remedy for each fault. A warning is something that works but is probably not intended, such as a hook that only some servers have.",
  ],
  statuses: {
    ...OTHER_STATUSES,
    [SYSEXIT.ok]: "no check failed",
    [SYSEXIT.different]: "a check failed, or there was a warning with --strict",
  },
  parse: surveyArgumentParser("/site/current"),
  async run(command, context) {
    const { reporter } = context;
    const keys = await requireSigningKeys(command, withoutKeyBanner(reporter));
    if (keys === null) return context.exits.keys;
    // The TLS layer reports an untrusted server as an error. Collect those errors, because they are findings here.
    const trustErrors: TrustError[] = [];
    const refused = await setUpReadAccess(command, context, keys, true, (each) => trustErrors.push(each));
    if (refused !== null) return refused;
    const { examineCluster } = await import("../../client/diagnosis/examine-cluster.ts");
    const { runChecks } = await import("../workflows/doctor/run-checks.ts");
    const { checkSource } = await import("../workflows/doctor/source-check.ts");
    const { explainPairSetting } = await import("../workflows/doctor/pair-note.ts");
    const target = command.project;
    const usesDefaultKeys = command.identityFiles.length + command.identityVariables.length === 0;
    const client = {
      keys,
      usesDefaultKeys,
      release: context.version,
      source: checkSource(target),
      target,
      trustErrors,
    };
    const ownPath = command.path === null ? (target?.ownDestination ?? null) : null;
    const examine = async () => {
      const atDestination = ownPath === null ? undefined : await examineCluster(ownPath, command, false);
      const cluster = await examineCluster(command.path, command);
      const pairNote = explainPairSetting(atDestination ?? cluster, target);
      return { results: runChecks(cluster, client, atDestination), pairNote };
    };
    const first = await examine();
    const isUnsettled = TRANSIENT_CHECKS.some((check) => first.results[check].findings.length > 0);
    const { results, pairNote } = isUnsettled ? await setTimeout(SETTLE_MS).then(examine) : first;
    for (const check of CHECKS) printCheck(check, results[check], reporter);
    if (pairNote !== null) reporter.note(pairNote);
    const destination = command.project?.destination ?? null;
    if (destination !== null)
      reporter.note(
        `note: only the target's destination, ${destination}, was checked: use --all to check every path`,
      );
    const findings = CHECKS.flatMap((check) => results[check].findings);
    const failures = findings.filter(({ status }) => status === "failed").length;
    const counts = `${pluralise(failures, "failure")} and ${pluralise(findings.length - failures, "warning")}`;
    const proxyFailure = command.access.diagnostics.describeProxyFailure();
    const cause = proxyFailure === null ? "" : `: ${proxyFailure}`;
    reporter.data(findings.length === 0 ? "All checks passed." : `Found ${counts}${cause}.`, null);
    return (command.strict ? findings.length : failures) > 0 ? SYSEXIT.different : SYSEXIT.ok;
  },
});

function printCheck(
  check: CheckName,
  { findings, summary, isSkipped }: CheckResult,
  reporter: Reporter,
): void {
  const prefixOf = (status: keyof typeof LABELS): string =>
    `${LABELS[status].padEnd(4)}  ${check.padEnd(NAME_COLUMNS)}  `;
  if (findings.length === 0) {
    const status = isSkipped === true ? "skipped" : "ok";
    const fields = { check, status, message: summary, remedy: null, servers: [] };
    return reporter.data(prefixOf(status) + summary, jsonObject("check", fields));
  }
  const indent = " ".repeat(prefixOf("ok").length);
  const sorted = findings.toSorted((a, b) => Number(b.status === "failed") - Number(a.status === "failed"));
  for (const [at, finding] of sorted.entries()) {
    const isShown = at < FINDINGS_PER_CHECK_MAX;
    reporter.data(
      isShown ? prefixOf(finding.status) + finding.message : null,
      jsonObject("check", { check, ...finding }),
    );
    if (isShown) reporter.data(`${indent}Fix: ${finding.remedy}`, null);
  }
  const hidden = findings.length - FINDINGS_PER_CHECK_MAX;
  if (hidden > 0) reporter.data(`${indent}and ${hidden} more, which --json lists`, null);
}
