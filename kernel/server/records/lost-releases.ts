/**
 * Reports a release that this server has served, and that a change to an older version has replaced.
 *
 * The log cannot show that a version went live, but its retained tree does. That tree is exempt from all limits, even with
 * `keep-versions: 0`, so the problem survives a restart and further changes, and its command can restore the release.
 */
import type { ProblemSubject } from "../../boundary/status/problem-catalog.ts";
import { type Problem, problemOf } from "../../boundary/status/problem-codes/catalog.ts";
import { quoteShellArgument } from "../../core/base/shell-quote.ts";
import { compareVPath, keyOf, type VPath } from "../../core/model/ids.ts";
import { releaseIdOf } from "../../core/model/release.ts";
import { type Bypass, findBypass } from "../../reconciliation/bypassed-release.ts";
import { getEntry } from "../../reconciliation/catalog.ts";
import type { VersionRank } from "../../reconciliation/version.ts";
import { policyOf } from "./policy-history.ts";
import { replaceProblems } from "../state/monitoring/problems.ts";
import type { NodeState } from "../state/node-state.ts";
import { retainedAt, type RetainedVersion } from "../state/releases/history.ts";
import { logAt } from "../state/replication/records.ts";

type LostRelease = Exclude<Bypass, { kind: "none" }> & { readonly retained: RetainedVersion };

const SUBJECT = "release of ";

/** Returns the newest of the candidates that was bypassed, or else the newest that may have been. */
export function findLostRelease(
  node: NodeState,
  path: VPath,
  live: VersionRank | null = getEntry(node.catalog, path).committed,
  candidates: readonly RetainedVersion[] = retainedAt(node.history, path),
): LostRelease | null {
  if (live === null) return null;
  let suspect: LostRelease | null = null;
  for (const retained of candidates) {
    if (retained.isTakenBack || retained.hasFailed === true || retained.canarySteps !== undefined) continue;
    const bypass = findBypass(logAt(node.records, path), path, retained.version, live);
    if (bypass.kind === "bypassed") return { ...bypass, retained };
    if (bypass.kind === "unknown") suspect ??= { ...bypass, retained };
  }
  return suspect;
}

/** Called once per gossip round. */
export function reportLostReleases(node: NodeState): void {
  const problems = new Map<ProblemSubject, Problem>();
  for (const path of [...node.history.retained.keys()].toSorted(compareVPath)) {
    const lost = findLostRelease(node, path);
    if (lost?.kind !== "bypassed") continue;
    const image = releaseIdOf(lost.retained.version);
    const stored = [
      getEntry(node.catalog, path).committed,
      ...retainedAt(node.history, path).map(({ version }) => version),
    ];
    const change = releaseIdOf(stored.find((each) => each?.image === lost.change) ?? { image: lost.change });
    const environment = policyOf(node, keyOf(path))?.environment ?? null;
    const option = environment === null ? "" : ` --environment ${environment}`;
    const command = `ciruela rollback -d ${quoteShellArgument(path)}${option} --to ${image}`;
    problems.set(`${SUBJECT}${path}`, problemOf("release_lost", { image, change, command }));
  }
  replaceProblems(node, SUBJECT, problems);
}
