/** The messages with which commands and their dry runs report a change to the expiry of a path. */
import { type ExpiryWarning } from "../../../../kernel/client/survey/expiry-plan.ts";
import { unreachable } from "../../../../kernel/core/base/assert.ts";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import { type Reporter, printWarning } from "../reporter.ts";
import { printable, shortId } from "../text-formatting.ts";
import { formatUtcTime } from "./record-messages.ts";

export function printExpiryWarning(reporter: Reporter, path: VPath, warning: ExpiryWarning): void {
  const message = `${printable(path)}: ${describeWarning(warning)}`;
  printWarning(reporter, { reason: warning.kind, path, message });
}

function describeWarning(warning: ExpiryWarning): string {
  switch (warning.kind) {
    case "permanent_replaced":
      return `an expiring version replaces the permanent version ${shortId(warning.image)}, so the servers will remove the whole path; if that is a mistake, deploy without --expires, or run \`ciruela rollback\`, which needs \`keep-versions\` and works until seven days after the expiry`;
    case "expiry_cancelled":
      return `this change cancels the expiry at ${formatUtcTime(warning.expires)}, and makes the path permanent; to remove it, run \`ciruela delete\` or deploy it again with --expires`;
    case "cleanup_before_expiry":
      return `\`auto-clean\` may remove the path before it expires, from ${formatUtcTime(Date.now() + warning.keepRecentMs)} on; raise \`keep-recent\` on the servers, or shorten --expires`;
    default:
      return unreachable(warning);
  }
}
