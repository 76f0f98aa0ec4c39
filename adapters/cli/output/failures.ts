/** Reports the errors of the client's operations, and chooses their exit statuses. */
import type { FailedRead } from "../../../kernel/client/update/read-base.ts";
import { DEFAULT_STATUSES, SYSEXIT, type SysexitReason, SYSEXIT_BY_REASON } from "../session/exit-status.ts";
import type { ReadSettings } from "../../client/settings.ts";
import type { Reporter, ErrorDetails } from "../../client/report/reporter.ts";
import { formatReadError } from "../../client/read/read-errors.ts";
import type { ReplaceResult } from "../../../kernel/client/update/replace.ts";
import { isConflict } from "../../../kernel/client/upload/replace-outcome.ts";

/** Reports an error, and returns the sysexits(3) status of its reason code. */
export function failWithReason(
  reporter: Reporter,
  code: SysexitReason,
  message: string,
  details?: ErrorDetails,
): number {
  return reporter.fail(code, message, SYSEXIT_BY_REASON[code], details);
}

/** Reports why an image could not be read. */
export function failRead(
  { access }: Pick<ReadSettings, "access">,
  reporter: Reporter,
  where: string,
  result: FailedRead,
): number {
  return failWithReason(reporter, result.code, formatReadError(where, result, access.diagnostics));
}

/** Returns the exit status of `ciruela patch` or `ciruela mount commit` after an upload. */
export function replaceExitStatusOf({ outcome, sourceFailed, finished, refusals }: ReplaceResult): number {
  if (outcome.kind === "made") return SYSEXIT.ok;
  if (sourceFailed) return SYSEXIT.local;
  if (!refusals.every(isConflict) || finished?.why === "may_not_read") return SYSEXIT.refused;
  return finished?.why === "unreachable" ? SYSEXIT.unreachable : SYSEXIT.again;
}

/** Exit status descriptions for `ciruela history` and `ciruela diff`. */
export const VERSION_STATUSES = {
  ...DEFAULT_STATUSES,
  [SYSEXIT.ok]: "the versions were read",
  [SYSEXIT.data]: "a server sent invalid data, or a version is not signed by a key in `--trusted-keys`",
  [SYSEXIT.noInput]: "no server has the requested version",
  [SYSEXIT.again]:
    "the deadline passed, servers that may have the version are unreachable, or a version was deleted while it was being read; try again",
};
