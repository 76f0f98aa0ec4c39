/**
 * Messages of the concise format for operations that activate a version which the servers already have: rollback, stop
 * and redeploy.
 */
import { unreachable } from "../../../kernel/core/base/assert.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import { printable, shortId } from "./text-formatting.ts";
import { keyName, relativeTime } from "./format.ts";
import { describeVersion, type LabelledVersion } from "./version-label.ts";

export type SignedVersion = LabelledVersion & {
  readonly timestamp: number;
  readonly key: PublicKey | null;
  readonly comment: string | null;
};

/** The version that an operation leaves, with its commit and message. */
type LeftVersion = { readonly from: ImageId; readonly fromLabel?: string | null };

/**
 * A rollback, stop or redeployment. `target` is the version that the path serves afterwards, and `isReversible` is true if
 * `from` was healthy, so that the user may want it back.
 */
export type ReleaseOperation = { readonly path: VPath; readonly target: SignedVersion } & (
  | (LeftVersion & { readonly kind: "rollback"; readonly isReversible: boolean })
  /** `cancel` is a rollback from a version that has not gone live, so that the same files stay. */
  | (LeftVersion & { readonly kind: "stop" | "cancel" })
  | { readonly kind: "redeploy" }
);

export function describeStart(operation: ReleaseOperation, nowMs: number): string {
  return `${phrasesOf(operation, nowMs).doing}.`;
}

/** Describes what a dry run would have done. `changes` summarises the files that would change. */
export function describeDryRun(operation: ReleaseOperation, changes: string | null, nowMs: number): string {
  const summary = changes === null ? "" : `: ${changes}`;
  return `Dry run: would ${phrasesOf(operation, nowMs).verb}${summary}. Nothing was changed.`;
}

/** Returns the start of the success message, such as "Rolled back /site/current to 19076ed6". */
export function describeSuccess(operation: ReleaseOperation): string {
  return phrasesOf(operation, 0).done;
}

/** Returns follow-up advice to print before the success message. */
export function followUpAdvice(operation: ReleaseOperation): readonly string[] {
  if (operation.kind !== "rollback" || !operation.isReversible) return [];
  return [`Note: to undo this rollback, use --to ${shortId(operation.from)}.`];
}

export function describeCancellation(pending: string): string {
  return `${pending} has not gone live, so this rollback only cancels it; to go further back, use --to with an ID from \`ciruela history\``;
}

function phrasesOf(
  operation: ReleaseOperation,
  nowMs: number,
): Readonly<Record<"verb" | "doing" | "done", string>> {
  const { image, timestamp, key, comment } = operation.target;
  const [path, id] = [printable(operation.path), shortId(image)];
  const label = describeVersion(operation.target);
  const from =
    "from" in operation
      ? `${shortId(operation.from)}${operation.fromLabel ? ` (${operation.fromLabel})` : ""}`
      : "";
  const target = `${id} (${label === null ? "" : `${label}, `}deployed ${relativeTime(timestamp, nowMs)} by ${keyName(key, comment)})`;
  switch (operation.kind) {
    case "rollback": {
      const change = `${path} from ${from} to ${target}`;
      return {
        verb: `roll back ${change}`,
        doing: `Rolling back ${change}`,
        done: `Rolled back ${path} to ${id}`,
      };
    }
    case "cancel": {
      const deployment = operation.from === image ? "the unfinished deployment" : `the deployment of ${from}`;
      return {
        verb: `cancel ${deployment} and keep ${path} at ${target}`,
        doing: `Cancelling ${deployment} and keeping ${path} at ${target}`,
        done: `Cancelled ${deployment}; ${path} stays at ${id}`,
      };
    }
    case "stop": {
      const rollout = operation.from === image ? "the unfinished deployment" : `the rollout of ${from}`;
      return {
        verb: `stop ${rollout} and keep ${path} at ${target}`,
        doing: `Stopping ${rollout} and keeping ${path} at ${target}`,
        done: `Stopped ${rollout} and returned ${path} to ${id}`,
      };
    }
    case "redeploy":
      return {
        verb: `redeploy ${target} to ${path}`,
        doing: `Redeploying ${target} to ${path}`,
        done: `Deployed ${id} to ${path}`,
      };
    default:
      return unreachable(operation);
  }
}
