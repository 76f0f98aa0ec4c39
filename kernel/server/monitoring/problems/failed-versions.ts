/** Tracks the version that a path's problems concern, so that `removed-paths.ts` can tell when a removal has ended them. */
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import type { VPath } from "../../../core/model/ids.ts";
import { compareVersions, rankOf, type VersionRank } from "../../../reconciliation/version.ts";
import type { NodeState } from "../../state/node-state.ts";
import { hasUnsignedOfferProblem } from "./image-problems.ts";

/** Records the version that a path's problems concern. Must be called after they are reported. */
export function noteFailedVersion(node: NodeState, path: VPath, version: VersionRank): void {
  const { failedVersions } = node.problems;
  const before = failedVersions.get(path);
  if (hasVersionProblem(node, path) && (before === undefined || compareVersions(version, before) > 0))
    failedVersions.set(path, rankOf(version));
}

export function hasVersionProblem(node: NodeState, path: VPath): boolean {
  return (
    versionSubjectsOf(path).some((subject) => node.problems.list.has(subject)) ||
    hasUnsignedOfferProblem(node, path)
  );
}

function versionSubjectsOf(path: VPath): readonly ProblemSubject[] {
  return [`download ${path}`, `hooks of ${path}`, `start: ${path}`];
}
