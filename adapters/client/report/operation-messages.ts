/**
 * Messages of the concise format for operations that activate a version which the servers already have: rollback, stop
 * and redeploy.
 */
import { unreachable } from "../../../kernel/core/base/assert.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import { printable, shortId } from "./text-formatting.ts";
import { keyName, relativeTime } from "./format.ts";

export type SignedVersion = {
  readonly image: ImageId;
  readonly timestamp: number;
  readonly key: PublicKey | null;
  readonly comment: string | null;
};

/** A rollback, stop or redeployment. `target` is the version that the path serves afterwards. */
export type ReleaseOperation = { readonly path: VPath; readonly target: SignedVersion } & (
  | {
      readonly kind: "rollback";
      readonly from: ImageId;
      /** True if a second rollback without `--to` would undo this one. */
      readonly isReversible: boolean;
      /** True if `from` has not gone live, so that the rollback only cancels it. */
      readonly isTargetLive: boolean;
    }
  | { readonly kind: "stop"; readonly from: ImageId }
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
export function describeSuccess(operation: ReleaseOperation, deployed: ImageId): string {
  return phrasesOf(operation, 0).done + describeDerivedImage(operation.target.image, deployed);
}

/** Returns the text that follows the ID or prefix `shown`, if its build is live as another image. */
export function describeDerivedImage(shown: string, live: string): string {
  return live.startsWith(shown) ? "" : ` (served as ${shortId(live)})`;
}

/** Returns follow-up advice to print before the success message. */
export function followUpAdvice(operation: ReleaseOperation): readonly string[] {
  if (operation.kind !== "rollback") return [];
  if (operation.isTargetLive) return [`Note: ${describeCancellation(shortId(operation.from))}.`];
  if (!operation.isReversible) return [];
  return [
    `Note: a second rollback would restore ${shortId(operation.from)}. To go further back, use --to with an ID from \`ciruela history\`.`,
  ];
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
  const target = `${id} (deployed ${relativeTime(timestamp, nowMs)} by ${keyName(key, comment)})`;
  switch (operation.kind) {
    case "rollback": {
      const change = `${path} from ${shortId(operation.from)} to ${target}`;
      return {
        verb: `roll back ${change}`,
        doing: `Rolling back ${change}`,
        done: `Rolled back ${path} to ${id}`,
      };
    }
    case "stop": {
      const rollout =
        operation.from === image ? "the unfinished deployment" : `the rollout of ${shortId(operation.from)}`;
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
