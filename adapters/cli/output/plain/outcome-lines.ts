/**
 * The last lines of plain output: one for each upload, with its outcome and the cause of a failure.
 *
 * The frozen lines of `messages.ts` call every failure a network error, so these are the ones that a reader of a log
 * relies on. They must not contain the phrases that scripts search for, such as `rejected by` or `fetched from`.
 */
import { pluralise } from "../../../plural.ts";
import { EXIT } from "../../session/exit-status.ts";
import { describeOutcome } from "../../../client/report/outcome/describe-outcome.ts";
import { type CommandOutcome, hasConflictError, isAuthenticationError } from "../terminal/command-summary.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import type { UploadStatus } from "../../../client/report/upload-state.ts";
import { formatUploadName } from "../../../client/report/notices/upload-messages.ts";

/** Returns no lines if the command was interrupted, or if an error message has already stated the outcome. */
export function formatOutcomeLines(
  run: Omit<CommandOutcome, "contextOf" | "hasScanned" | "connectionFailures">,
): readonly string[] {
  const { status, uploads, errors } = run;
  if (run.isInterrupted) return [];
  if (uploads.length === 0) {
    const denial =
      run.isDeployment && errors.every(isAuthenticationError) ? run.diagnostics.describeAuthFailure() : null;
    return status === EXIT.ok || denial === null ? [] : [`error: nothing was deployed: ${denial}`];
  }
  const hasSeveralClusters = uploads.some(({ cluster }) => cluster !== uploads[0]?.cluster);
  const labelOf = (upload: UploadStatus): string =>
    hasSeveralClusters ? formatUploadName(upload) : printable(upload.path);
  const linesOf = (ok: boolean): readonly string[] =>
    uploads.flatMap((upload) => (upload.finished?.ok === ok ? describeOutcome(upload, labelOf(upload)) : []));
  const [successes, failures] = [linesOf(true), linesOf(false)];
  if (status === EXIT.ok) return successes;
  if (failures.length === 0 || hasConflictError(errors)) return [];
  const total =
    uploads.length === 1 ? "" : ` ${failures.length} of ${pluralise(uploads.length, "deployment")} failed.`;
  return [
    ...successes,
    ...failures.map((text, at) => `error: ${text}${at === failures.length - 1 ? total : ""}`),
  ];
}
