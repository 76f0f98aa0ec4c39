/** Runs all checks of `ciruela doctor` on the collected facts. The checks do no I/O. */
import { findSelfApprovals, type UserKey } from "../../../client/diagnosis/access-check.ts";
import { checkConfiguration } from "./config-drift.ts";
import { checkDisks } from "../../../client/diagnosis/directory-checks.ts";
import type { ClusterFacts } from "../../../client/diagnosis/cluster-facts.ts";
import { type CheckName, type CheckResult, namesOf, skipped } from "../../../client/diagnosis/findings.ts";
import { checkNames, checkTcp, checkTls, checkUdp, type TrustError } from "./network-checks.ts";
import { predictDeployment } from "../../../client/diagnosis/predict-deployment.ts";
import { findReportedProblems } from "./reported-problems.ts";
import { checkClocks, checkData, checkReleases, checkSpace } from "./server-checks.ts";
import {
  checkCanarySteps,
  checkTarget,
  type TargetSettings,
} from "../../../client/diagnosis/target-check.ts";
import { checkVoters } from "./voter-check.ts";

export type ClientFacts = {
  readonly keys: readonly UserKey[];
  /** True if the user has selected no key, so that `keys` are those from the default locations. */
  readonly usesDefaultKeys?: boolean;
  readonly release: string;
  readonly source: CheckResult;
  readonly target: TargetSettings | undefined;
  readonly trustErrors: readonly TrustError[];
};

/** @param destination the cluster as seen at the target's destination, if `cluster` covers every path */
export function runChecks(
  cluster: ClusterFacts,
  client: ClientFacts,
  destination = cluster,
): Readonly<Record<CheckName, CheckResult>> {
  const ifUp = (check: () => CheckResult): CheckResult =>
    cluster.up.length > 0 ? check() : skipped("no server could be examined");
  const { keys, target } = client;
  const replaces = (target?.source ?? null) !== null;
  const plan = {
    keys,
    target,
    replaces,
    confirm: target?.confirm ?? null,
    ...(target && { environment: target.environment ?? null }),
  };
  const [general, specific] = [predictDeployment(cluster, plan), predictDeployment(destination, plan)];
  const access = new Map(
    [...general.access.findings, ...specific.access.findings].map((each) => [each.message, each]),
  );
  const selfApprovals = findSelfApprovals(cluster, client.usesDefaultKeys === true ? keys : []);
  const results: Record<CheckName, CheckResult> = {
    source: client.source,
    dns: checkNames(cluster),
    tcp: checkTcp(cluster),
    udp: ifUp(() => checkUdp(cluster)),
    tls: checkTls(cluster, client.trustErrors),
    access: { ...general.access, findings: [...access.values(), ...selfApprovals] },
    clock: ifUp(() => checkClocks(cluster)),
    disk: ifUp(() => checkDisks(cluster)),
    space: ifUp(() => checkSpace(cluster)),
    version: ifUp(() => checkReleases(cluster, client.release)),
    config: ifUp(() => checkConfiguration(cluster, client.keys)),
    target: ifUp(() =>
      checkTarget(cluster, target, {
        ...specific.target,
        findings: [...specific.target.findings, ...checkCanarySteps(destination, target)],
      }),
    ),
    hooks: ifUp(() => general.hooks),
    data: ifUp(() => checkData(cluster)),
    voters: ifUp(() => checkVoters(cluster)),
    problems: ifUp(() =>
      cluster.up.some(({ status }) => status !== null)
        ? { findings: [], summary: "the servers report no other problems" }
        : skipped("your keys may not read the servers' problems"),
    ),
  };
  const unread = cluster.up.filter(({ survey }) => !survey.answered);
  for (const check of unread.length > 0 ? (["config", "data", "problems"] as const) : [])
    results[check] = withUnreadServers(results[check], unread, cluster.up);
  const hasFailed = (check: CheckName): boolean =>
    results[check].findings.some(({ status }) => status === "failed");
  for (const [check, finding] of findReportedProblems(cluster, hasFailed))
    results[check] = { ...results[check], findings: [...results[check].findings, finding] };
  return results;
}

/** A check that has seen only some servers says so, and one that has seen none must not pass. */
function withUnreadServers(
  result: CheckResult,
  unread: ClusterFacts["up"],
  up: ClusterFacts["up"],
): CheckResult {
  if (result.isSkipped) return result;
  const note = `${namesOf(unread)} could not be read`;
  if (unread.length === up.length && result.findings.length === 0) return skipped(note);
  return { ...result, summary: `${result.summary} (${note})` };
}
