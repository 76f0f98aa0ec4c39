/** Ends `ciruela setup` with the access that the user may believe to have removed, here and in the project's other clusters. */
import { basename } from "node:path";
import { findPendingEdit } from "../../../kernel/client/setup/plan/final-state.ts";
import type { Plan } from "../../../kernel/client/setup/plan/plan-setup.ts";
import { findSiblingDirectories } from "./directory/cluster-directory.ts";
import { warn } from "./progress.ts";
import type { Session } from "./session.ts";

export function warnAboutRemainingAccess(
  { warnings }: Plan,
  { reporter, directory, formats }: Session,
): void {
  for (const { reason, message } of warnings) warn(reporter, reason, message);
  for (const sibling of directory === null ? [] : findSiblingDirectories(directory)) {
    const pending = findPendingEdit(sibling, formats);
    if (pending !== null)
      warn(
        reporter,
        "edit_not_applied",
        `${sibling.path} has ${pending === "revocation" ? "a revocation" : "an edit"} that this checkout has not applied: run \`ciruela setup --target ${basename(sibling.path)}\`, unless CI applies it`,
      );
  }
}
