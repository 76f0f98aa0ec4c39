/**
 * The `after` hook: runs once for each version that was committed and is still live.
 *
 *   pending (persisted before the version becomes visible) -> hook runs -> result reported
 */
import { assert } from "../assert.ts";
import { getEntry } from "../catalog/catalog.ts";
import { rareAt } from "../catalog/rare.ts";
import { directoryAt } from "../config.ts";
import { type HookEnd, NO_REPORT } from "../hook-report.ts";
import type { ImageId, VPath } from "../ids.ts";
import { type NodeState, trace } from "../node/state.ts";
import { NO_MARK } from "../wire/hook-file.ts";
import type { Handler } from "./handler.ts";
import { isSame, keepReport, putMark, remember, reportOf } from "./owed.ts";
import type { Due } from "./state.ts";
import { tellHooks } from "./telling.ts";
import { tellTrouble, wordsOf } from "./trouble.ts";

export const AFTER: Handler<"after"> = {
  // If the tree was missing at startup, the hook stays pending. The commit that restores the tree queues it again.
  targetOf: ({ catalog }, due) =>
    isSame(getEntry(catalog, due.path).committed, due) && !rareAt(catalog.sparse, due.path).isMissing
      ? { image: due.image, old: due.old, stage: null }
      : null,
  onFinish: afterEnded,
};

function afterEnded(node: NodeState, due: Due<"after">, end: HookEnd | null): void {
  const { path, image, timestamp } = due;
  const isDone = end === null || end.kind === "ok";
  const failed = isDone ? null : { timestamp, image, why: wordsOf(end) };
  if (end !== null) {
    const before = reportOf(node, path, image) ?? NO_REPORT;
    const { how, output } = isDone ? { how: "", output: "" } : end;
    keepReport(node, path, due, { ...before, after: isDone ? "done" : "failed", how, output });
    if (!isDone) trace(node, "hook_failed", { hook: "after", path, image, how, output });
  }
  const { owed, refused } = node.hooks.persisted.get(path) ?? NO_MARK;
  const mark = { owed: owed.filter((each) => !isSame(due, each)), refused, failed };
  const directory = directoryAt(node.config, path);
  assert(directory !== undefined, "the hooks of a removed directory were discarded");
  remember(node, path, mark);
  tellTrouble(node, path);
  putMark(node, { path, image, stage: null }, mark, directory);
  // Report a failure without waiting for the disk, because a rollback may replace the version before the write
  // completes.
  if (failed !== null) tellEnd(node, path, image);
}

export function tellEnd(node: NodeState, path: VPath, image: ImageId): void {
  if (getEntry(node.catalog, path).committed?.image === image) tellHooks(node, path, image);
}
