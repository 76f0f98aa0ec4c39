/** Reports directories that cannot be written to, even while no upload is running. */
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import type { DiskSpace } from "../../../boundary/event.ts";
import type { NodeState } from "../../state/node-state.ts";
import { replaceProblems } from "../../state/monitoring/problems.ts";
import { clearRootProblem } from "../../monitoring/problems/image-problems.ts";
import { volumeNameOf } from "./free-space-monitor.ts";

export function reportWriteFailures(node: NodeState, volumes: readonly DiskSpace[]): void {
  const served = new Set(node.config.directories.map(({ root }) => root));
  const failures = new Map<ProblemSubject, Problem>();
  for (const { root, refusal } of volumes) {
    if (refusal === undefined || (root !== null && !served.has(root))) continue; // reported as a separate problem
    failures.set(
      `disk of ${volumeNameOf(root)}`,
      problemOf("disk_unwritable", { error: refusal.code, detail: refusal.detail }),
    );
    // Replace the equivalent startup problem, which would not be cleared when the directory becomes writable.
    if (root !== null) clearRootProblem(node, root);
  }
  replaceProblems(node, "disk of ", failures);
}
