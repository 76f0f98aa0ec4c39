/** Runs the checks of `ciruela doctor`, and prints their results. */
import { setTimeout } from "node:timers/promises";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import { pluralise } from "../../../plural.ts";
import type { ClusterFacts } from "../../../client/diagnosis/cluster-facts.ts";
import { examineCluster, withAllUnauthorisedPaths } from "../../../client/diagnosis/examine-cluster.ts";
import {
  type CheckName,
  type CheckResult,
  CHECKS,
  type Finding,
} from "../../../client/diagnosis/findings.ts";
import { jsonObject } from "../../../client/report/json-schema.ts";
import type { Reporter } from "../../../client/report/reporter.ts";
import type { AccessOptions, GlobalOptions } from "../../args/options.ts";
import type { CommandContext } from "../../command.ts";
import { SYSEXIT } from "../../session/exit-status.ts";
import { requireSigningKeys, setUpReadAccess, withoutKeyBanner } from "../../session/load-credentials.ts";
import { explainManagedFiles } from "../cluster/drift.ts";
import type { TrustError } from "./network-checks.ts";
import { explainSlowHashing } from "./hashing-note.ts";
import { explainPairSetting } from "./pair-note.ts";
import { runChecks } from "./run-checks.ts";
import { checkSource } from "./source-check.ts";
import { withVersionNames } from "./version-names.ts";

type DoctorCommand = AccessOptions &
  GlobalOptions & {
    readonly entryPoints: readonly string[];
    readonly path: VPath | null;
    readonly deadlineMs: number;
    readonly strict: boolean;
  };

/** Servers that have just started or reloaded need a few gossip rounds to find each other and to catch up. */
const SETTLE_MS = 3_000;
const TRANSIENT_CHECKS: readonly CheckName[] = ["udp", "data", "voters"];
/** After a setup, the servers must also notice their new `peers.txt` and resolve it. */
const SETUP_TRANSIENT_CHECKS: readonly CheckName[] = [...TRANSIENT_CHECKS, "dns", "config"];
const SETUP_SETTLE_MS_MAX = 15_000;
const FINDINGS_PER_CHECK_MAX = 10;
const FINDINGS_PER_CODE_MAX = 3;
const LABELS = { ok: "ok", skipped: "skip", warning: "WARN", failed: "FAIL" } as const;
const NAME_COLUMNS = Math.max(...CHECKS.map(({ length }) => length));

/**
 * @param expected  the machine IDs of the servers that `ciruela setup` has just set up
 * @param uninstalled  the IP addresses of the servers that it has just removed, which the others remember for a minute
 */
export async function runDoctor(
  command: DoctorCommand,
  context: CommandContext,
  expected: readonly string[] = [],
  uninstalled: readonly string[] = [],
): Promise<number> {
  const { reporter } = context;
  const keys = await requireSigningKeys(command, withoutKeyBanner(reporter));
  if (keys === null) return context.exits.keys;
  // The TLS layer reports an untrusted server as an error. Collect those errors, because they are findings here.
  const trustErrors: TrustError[] = [];
  const refused = await setUpReadAccess(command, context, keys, true, (each) => trustErrors.push(each));
  if (refused !== null) return refused;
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
  const destination = target?.destination ?? null;
  const ownPath = command.path === null ? (target?.ownDestination ?? null) : null;
  const transient = expected.length > 0 ? SETUP_TRANSIENT_CHECKS : TRANSIENT_CHECKS;
  const examine = async () => {
    const atDestination = ownPath === null ? undefined : await examineCluster(ownPath, command, false);
    const atPath = withoutSenders(await examineCluster(command.path, command), uninstalled);
    const cluster = destination === null ? atPath : await withAllUnauthorisedPaths(atPath, command);
    const pairNote = explainPairSetting(atDestination ?? cluster, target);
    const results = runChecks(cluster, client, atDestination);
    const isIncomplete =
      cluster.up.length > 0 && expected.some((id) => !cluster.up.some(({ survey }) => survey.machine === id));
    // Waiting does not help a version that a revoked key has signed.
    const passing = runChecks(
      { ...cluster, unauthorisedPaths: [] },
      client,
      atDestination && { ...atDestination, unauthorisedPaths: [] },
    );
    const isUnsettled = isIncomplete || transient.some((check) => passing[check].findings.length > 0);
    return { results, pairNote, isUnsettled, up: cluster.up };
  };
  const retryUntil = performance.now() + (expected.length > 0 ? SETUP_SETTLE_MS_MAX : 0);
  let examined = await examine();
  while (examined.isUnsettled) {
    examined = await setTimeout(SETTLE_MS).then(examine);
    if (performance.now() >= retryUntil) break;
  }
  const { results, pairNote, up } = examined;
  const named =
    process.stdout.isTTY && !command.json ? await withVersionNames(results, up, command.access) : results;
  for (const check of CHECKS) printCheck(check, named[check], reporter);
  if (pairNote !== null) reporter.note(pairNote);
  const hashingNote = await explainSlowHashing(up);
  if (hashingNote !== null) reporter.note(hashingNote);
  if (destination !== null)
    reporter.note(
      `note: only the target's destination, ${destination}, was fully checked: use --all to check every path`,
    );
  const findings = CHECKS.flatMap((check) => results[check].findings);
  const messages = findings.flatMap(({ message, remedy }) => [message, remedy]);
  const setupNote = explainManagedFiles(up, messages);
  if (setupNote !== null) reporter.note(`note: ${setupNote}`);
  const failures = findings.filter(({ status }) => status === "failed").length;
  const counts = `${pluralise(failures, "failure")} and ${pluralise(findings.length - failures, "warning")}`;
  const proxyFailure = command.access.diagnostics.describeProxyFailure();
  const cause = proxyFailure === null ? "" : `: ${proxyFailure}`;
  reporter.data(findings.length === 0 ? "All checks passed." : `Found ${counts}${cause}.`, null);
  return (command.strict ? findings.length : failures) > 0 ? SYSEXIT.different : SYSEXIT.ok;
}

function withoutSenders(cluster: ClusterFacts, addresses: readonly string[]): ClusterFacts {
  const isKept = (sender: string): boolean => !addresses.includes(sender.replace(/:\d+$/, ""));
  const up = cluster.up.map((server) => {
    const senders = server.survey.unlistedSenders;
    return senders?.every(isKept) === false
      ? { ...server, survey: { ...server.survey, unlistedSenders: senders.filter(isKept) } }
      : server;
  });
  return { ...cluster, up };
}

/** One cause, such as a stale restore, can raise the same problem for many paths. It must not hide the other findings. */
function selectShown(findings: readonly Finding[]): readonly Finding[] {
  if (findings.length <= FINDINGS_PER_CHECK_MAX) return findings;
  const counts = new Map<string, number>();
  const distinct = findings.filter(({ problem }) => {
    if (problem === undefined) return true;
    const count = (counts.get(problem.code) ?? 0) + 1;
    counts.set(problem.code, count);
    return count <= FINDINGS_PER_CODE_MAX;
  });
  return distinct.slice(0, FINDINGS_PER_CHECK_MAX);
}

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
  const shown = selectShown(sorted);
  for (const finding of sorted) {
    const isShown = shown.includes(finding);
    reporter.data(
      isShown ? prefixOf(finding.status) + finding.message : null,
      jsonObject("check", { check, ...finding }),
    );
    if (isShown) reporter.data(`${indent}Fix: ${finding.remedy}`, null);
  }
  const hidden = findings.length - shown.length;
  if (hidden > 0) reporter.data(`${indent}and ${hidden} more, which --json lists`, null);
}
