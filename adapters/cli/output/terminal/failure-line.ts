/** The one error of a failed upload in the concise format: its cause, what is live, and what to do next. */
import {
  chooseHookRecovery,
  type Outcome,
  isChangeUndecided,
} from "../../../../kernel/client/outcome/derive-outcome.ts";
import { hookFailuresOf } from "../../../../kernel/client/outcome/failures.ts";
import { describeCause, UNEXPLAINED_CANCELLATION } from "../../../client/report/outcome/describe-cause.ts";
import { describeOutcome, describeRestoration } from "../../../client/report/outcome/describe-outcome.ts";
import { shortId } from "../../../client/report/text-formatting.ts";
import type { UploadStatus } from "../../../client/report/upload-state.ts";

export function describeFailure(upload: UploadStatus, label: string, outcome: Outcome): string {
  const found = describeCause(upload, outcome, true);
  const isStopped = found === UNEXPLAINED_CANCELLATION && upload.finished?.offer?.canary === undefined;
  const cause = isStopped ? "another command stopped it or rolled it back" : found;
  const remedy = describeRemedy(upload, outcome, found === UNEXPLAINED_CANCELLATION);
  return `Error: ${describeOutcome(upload, label, outcome, cause)}${remedy === null ? "" : ` ${remedy}`}`;
}

/** Returns null if the lines above the error have the remedy, as they do for a server's reason code or a deadline. */
function describeRemedy(upload: UploadStatus, outcome: Outcome, mayBeStopped: boolean): string | null {
  if (describeRestoration(upload, outcome) !== null) return null; // The outcome ends with its own remedy.
  const [failure] = hookFailuresOf(upload);
  if (failure === undefined) {
    if (mayBeStopped || outcome.state === "superseded")
      return "Check `ciruela history` before you run the command again.";
    return isChangeUndecided(upload, outcome)
      ? "The outcome is unknown, so check the files before you run the command again."
      : null;
  }
  if (upload.assetsOf !== undefined && failure.event === "check")
    return "Fix the cause and run the command again; if the hook objects to the files that are live, add --drop-retained.";
  return {
    retry: "Fix the cause, which may lie outside this version, and then run `ciruela release retry`.",
    rollback: `Fix the cause, or run \`ciruela rollback --from ${shortId(outcome.image)}\` with the same hosts or target.`,
    repeat: "Fix the cause and run the command again.",
  }[chooseHookRecovery(upload, outcome)];
}
