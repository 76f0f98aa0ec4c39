/** Ends `ciruela setup` with the access that the user may believe to have removed, here and in the project's other clusters. */
import { basename } from "node:path";
import { findPendingEdit } from "../../../kernel/client/setup/plan/final-state.ts";
import type { Plan } from "../../../kernel/client/setup/plan/plan-setup.ts";
import { findSiblingDirectories } from "./directory/cluster-directory.ts";
import { warn } from "./progress.ts";
import type { Session } from "./session.ts";

export function printWarnings({ warnings }: Plan, { reporter }: Session): void {
  for (const { reason, message } of warnings) warn(reporter, reason, message);
}

export function warnAboutRemainingAccess(plan: Plan, session: Session): void {
  const { reporter, directory, formats, isAppliedByOthers, unrevoked } = session;
  printWarnings(plan, session);
  // Where CI applies the commits, every directory differs from its applied.json, and only a revocation is worth a reminder.
  if (directory === null || (isAppliedByOthers && unrevoked === null)) return;
  for (const sibling of findSiblingDirectories(directory)) {
    const pending = findPendingEdit(sibling, formats);
    if (pending !== null)
      warn(
        reporter,
        "edit_not_applied",
        `${sibling.path} has ${pending === "revocation" ? "a revocation" : "an edit"} that this checkout has not applied: run \`ciruela setup --target ${basename(sibling.path)}\`, unless CI applies it`,
      );
  }
}
