/** The messages about what a deployment has replaced (`kernel/client/deployment/replaced-version.ts`). */
import type { ReplacementNotice } from "../../../kernel/client/deployment/outcome.ts";
import { pluralise } from "../../plural.ts";
import { jsonObject } from "../report/json-schema.ts";
import { printWarning } from "../report/reporter.ts";
import { printable } from "../report/text-formatting.ts";
import { describeAnnotations } from "../report/version-label.ts";
import type { PlaceContext } from "./command.ts";

export function printReplacementNotice(
  { command, reporter, where }: PlaceContext,
  notice: ReplacementNotice,
): void {
  const name = printable(command.clusters.length > 1 ? `${where.cluster}:${where.path}` : where.path);
  if (notice.kind === "files_removed")
    return reporter.note(
      `${name}: removed ${pluralise(notice.count, "file")} that the source does not have.`,
      jsonObject("removed", { ...where, files: notice.count }),
    );
  const [own, later] = [
    describeAnnotations({ meta: notice.own.meta ?? {} }),
    describeAnnotations(notice.later),
  ];
  const text =
    command.dryRun === true
      ? `${own} would replace the later ${later}`
      : `${own} has replaced the later ${later}; if that is a mistake, deploy the later commit again`;
  printWarning(reporter, { reason: notice.kind, message: `${name}: ${text}`, ...where });
}
