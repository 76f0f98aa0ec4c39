/** The options with which `sync` and `promote` undo their own deployment. */
import { errorResult, okResult, type Result } from "../../../kernel/core/base/result.ts";
import { flag, optional, type OptionValues } from "./options.ts";

export const UNDO_OPTIONS = {
  rollbackOnFailure: flag(
    "--rollback-on-failure",
    "if a hook fails or a server rejects the version, return to the previous one wherever it went live",
  ),
  test: optional(
    "--test <COMMAND>",
    "with --rollback-on-failure, run COMMAND in a shell once the servers have the version, and return to the previous one if it fails",
  ),
};

export const TEST_REMARK =
  "The command of --test runs on this machine, within the deadline, and without the deploy key in its environment. Its output goes to stderr. If it fails, the client cancels this command's build, unless the same files were live before or a later change builds on them. If the deadline or a signal ends it, the build stays live, and the client prints the command that removes it.";

export function parseTest({
  test,
  rollbackOnFailure,
}: OptionValues<typeof UNDO_OPTIONS>): Result<string | null, "see_help"> {
  if (test?.trim() === "")
    return errorResult("see_help", "--test is empty: give a command, or omit the option");
  return test === null || rollbackOnFailure
    ? okResult(test)
    : errorResult("see_help", "--test decides whether to roll back, so it needs --rollback-on-failure");
}
