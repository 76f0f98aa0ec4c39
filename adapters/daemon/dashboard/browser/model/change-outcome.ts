/**
 * Classifies the entries of the change log for display. The log has only `stored`, `removed` and `given_up`, so a rollback is inferred
 * from a path's history, and a rejection from the reason code.
 */
import type { ChangeEntry } from "./response-parser.ts";

/** Each label precedes the image ID of its entry, which for a rollback is the version that was restored. */
export type ChangeOutcome = "deployed" | "rolled back to" | "removed" | "rejected" | "aborted";
export type ClassifiedChange = ChangeEntry & { readonly outcome: ChangeOutcome };

/** The versions that a path has had since it was last removed. */
type PathHistory = {
  /** Maps each image ID to the order in which it was first deployed at this path. */
  readonly positions: Map<string, number>;
  current: number;
};

/**
 * A stored version is a rollback if it was first deployed before the version that it replaces. Returning to the later version
 * afterwards is an ordinary deployment.
 *
 * @param changes  newest first; the result has the same order
 */
export function classifyChanges(changes: readonly ChangeEntry[]): readonly ClassifiedChange[] {
  const histories = new Map<string, PathHistory>();

  function outcomeOf({ source, path, what, image, reason }: ChangeEntry): ChangeOutcome {
    const key = `${source} ${path}`;
    if (what === "given_up") return reason === "check_refused" ? "rejected" : "aborted";
    if (what === "removed") {
      histories.delete(key);
      return "removed";
    }
    const history = histories.get(key) ?? { positions: new Map<string, number>(), current: 0 };
    histories.set(key, history);
    const position = history.positions.get(image) ?? history.positions.size;
    history.positions.set(image, position);
    const isRollback = position < history.current;
    history.current = position;
    return isRollback ? "rolled back to" : "deployed";
  }

  return changes
    .toReversed()
    .map((change) => ({ ...change, outcome: outcomeOf(change) }))
    .toReversed();
}
