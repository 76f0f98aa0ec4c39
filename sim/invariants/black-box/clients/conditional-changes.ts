/**
 * Checks the guarantee of conditional changes across the whole cluster, after the servers have converged.
 *
 * Every change leaves its own file in the tree, so a version shows which changes it descends from, and no search for an
 * order is needed. An upload without the guarantee counts as unconditional: it may replace any earlier signature.
 */
import { countChangeFiles } from "../../../world/disk/content/change-files.ts";
import { changedEntries, type Content } from "../../../world/disk/content/generated-trees.ts";
import { Violation } from "../../violation.ts";

/** What a client told its user. `refused` means that the change is not in the result, and `unknown` that it may be. */
export type ChangeEnding = "made" | "refused" | "unknown";

export type ObservedChange = {
  readonly client: string;
  /** The content number. Changes with the same number make the same edit. */
  readonly number: number;
  /** True if an equal change by another client must not count as this one. */
  readonly isExclusive: boolean;
  /** False if any of its uploads went without the guarantee. */
  readonly isGuarded: boolean;
  readonly ending: ChangeEnding;
  /** The simulated time at which the client exited. */
  readonly endedAt: number;
  /** The timestamp of the first signature of its last upload, or 0 if it signed nothing. */
  readonly timestamp: number;
};

/** A signature that some server has accepted. */
export type AcceptedSignature = {
  readonly client: string;
  readonly content: Content;
  readonly timestamp: number;
  /** The simulated time at which it was made. */
  readonly signedAt: number;
  readonly isGuarded: boolean;
};

/** Everything that happened to one path. */
export type ChangeHistory = {
  readonly path: string;
  readonly changes: readonly ObservedChange[];
  readonly signatures: readonly AcceptedSignature[];
  /** The tree that each server has at the end. */
  readonly results: readonly { readonly host: string; readonly content: Content }[];
};

export function checkConditionalChanges({ path, changes, signatures, results }: ChangeHistory): void {
  const made = changes.filter(({ ending, isGuarded }) => ending === "made" && isGuarded);
  /** Returns true if the tree descends from an unconditional upload that was entitled to replace the change. */
  const isOverwritten = ({ timestamp }: ObservedChange, tree: Content): boolean =>
    signatures.some(
      (each) =>
        !each.isGuarded && each.timestamp >= timestamp && changedEntries(each.content, tree).size === 0,
    );
  /** Returns one of the acknowledged changes that the tree should contain, but does not. */
  const findMissing = (
    acknowledged: readonly ObservedChange[],
    tree: Content,
  ): ObservedChange | undefined => {
    const required = acknowledged.filter((change) => !isOverwritten(change, tree));
    return required.find(({ number }) => {
      const exclusive = required.filter((each) => each.number === number && each.isExclusive);
      return countChangeFiles(tree, number) < Math.max(1, exclusive.length);
    });
  };
  for (const { host, content } of results) {
    const lost = findMissing(made, content);
    if (lost !== undefined)
      throw new Violation(
        "change_lost",
        `the change of ${lost.client} succeeded, but is missing from ${path} on ${host}`,
      );
    for (const { client, number } of changes) {
      const equal = changes.filter((each) => each.number === number);
      const allowed = equal.filter(({ ending }) => ending !== "refused").length;
      const count = countChangeFiles(content, number);
      if (count <= allowed || equal.some(({ isGuarded }) => !isGuarded)) continue;
      const what = allowed === 0 ? "was refused, but is in" : `was applied ${count} times to`;
      throw new Violation("refusal_took_effect", `the change of ${client} ${what} ${path} on ${host}`);
    }
  }
  for (const { client, content, signedAt } of signatures.filter(({ isGuarded }) => isGuarded)) {
    const skipped = findMissing(
      made.filter(({ endedAt }) => endedAt < signedAt),
      content,
    );
    if (skipped !== undefined)
      throw new Violation(
        "order_broken",
        `${client} signed ${path} after the change of ${skipped.client} had succeeded, and a server accepted that version without it`,
      );
  }
}
