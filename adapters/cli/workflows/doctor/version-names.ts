/** Names the versions in the findings of `ciruela doctor` for a person, as `status` does. */
import { historyPagePath } from "../../../../kernel/boundary/status/status-page-parser.ts";
import { type ListedVersion, parseListedVersions } from "../../../../kernel/client/survey/survey.ts";
import type { ClusterAccess } from "../../../client/connection/cluster-access.ts";
import { createStatusClient } from "../../../client/connection/status-client.ts";
import type { ClusterFacts } from "../../../client/diagnosis/cluster-facts.ts";
import {
  type CheckName,
  type CheckResult,
  CHECKS,
  type Finding,
} from "../../../client/diagnosis/findings.ts";
import { nameImagesIn } from "../../../client/report/version-label.ts";
import { parseSubject } from "../../../../kernel/boundary/status/problem-catalog.ts";
import type { VPath } from "../../../../kernel/core/model/ids.ts";

/** Each path costs a request, and `doctor` prints only its first findings. */
const PATHS_MAX = 10;

export async function withVersionNames(
  results: Readonly<Record<CheckName, CheckResult>>,
  up: ClusterFacts["up"],
  access: ClusterAccess,
): Promise<Readonly<Record<CheckName, CheckResult>>> {
  const pages = createStatusClient(access);
  const named = { ...results };
  const histories = new Map<string, readonly ListedVersion[]>();
  for (const check of CHECKS) {
    const findings: Finding[] = [];
    for (const finding of results[check].findings) {
      const { problem, message, servers } = finding;
      const { kind, name: subject } = parseSubject(problem?.about ?? "");
      const path = problem?.fields.image !== undefined && kind?.endsWith("PATH") ? (subject as VPath) : null;
      const reporter = up.find(({ name }) => servers.includes(name))?.survey;
      if (problem === undefined || path === null || reporter === undefined) findings.push(finding);
      else {
        if (!histories.has(path) && histories.size < PATHS_MAX)
          histories.set(
            path,
            parseListedVersions((await pages.getFrom(reporter, historyPagePath(path))) ?? {}, path),
          );
        findings.push({ ...finding, message: nameImagesIn(message, problem, histories.get(path) ?? []) });
      }
    }
    named[check] = { ...results[check], findings };
  }
  return named;
}
