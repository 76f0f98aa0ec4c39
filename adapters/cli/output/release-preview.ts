/** Prints the dry run of `ciruela rollback` and `ciruela release`. */
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { EXIT } from "../session/exit-status.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { describeDryRun } from "../../client/report/operation-messages.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import type { ResignPlan } from "../../client/upload/re-sign-version.ts";

/**
 * Prints what a command would do, and returns the exit status.
 *
 * @param summary a summary of the files that would change
 */
export function printDryRun(
  reporter: Reporter,
  { message, operation }: ResignPlan,
  change: { readonly path: VPath; readonly image: ImageId; readonly old_image: ImageId },
  summary: string | null = null,
): number {
  const line = `${message}${summary === null ? "" : `: ${summary}`}; nothing was changed`;
  if (reporter.terminal === undefined) reporter.note(line, jsonObject("dry_run of rollback", change));
  else reporter.terminal.conclude([describeDryRun(operation, summary, Date.now())]);
  return EXIT.ok;
}
