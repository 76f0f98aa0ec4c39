/** Runs the kernel's deployment routine (`kernel/client/deployment/run.ts`) with real servers, keys and files. It makes no decisions. */
import type { DeploymentOutcome, RefusedOutcome } from "../../../kernel/client/deployment/outcome.ts";
import { runDeployment } from "../../../kernel/client/deployment/run.ts";
import { type Result, okResult } from "../../../kernel/core/base/result.ts";
import { isSourceAtFault } from "../../../kernel/client/outcome/exit-status.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { withExecutableBits } from "../local/executable-bits.ts";
import type { ClientErrorCode } from "../report/reason-codes.ts";
import type { Reporter } from "../report/reporter.ts";
import { loadTrustPolicy } from "../trust/trusted-keys.ts";
import { planUploadExecutables } from "../upload/plan-executables.ts";
import { createRetainHint } from "../upload/retain-hint.ts";
import type { DeploymentCommand } from "./command.ts";
import { reportRecord } from "./deployment-record.ts";
import { describeRefusal } from "./refusals.ts";
import { DeploymentSession } from "./session.ts";

/** Fails if the command is refused. The reporter receives the errors of the uploads themselves. */
export async function deploy(
  command: DeploymentCommand,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<Result<Exclude<DeploymentOutcome, RefusedOutcome>, ClientErrorCode>> {
  const { intent, canary, retention, trustedKeys } = command;
  const trust =
    trustedKeys !== null &&
    (intent !== "deploy" || canary || retention) &&
    (await loadTrustPolicy(command, null, keys));
  if (trust && !trust.ok) return trust;
  const uploads = intent === "deploy" ? command.uploads : [];
  const marker = await planUploadExecutables(uploads, { executable: [], ...command }, reporter);
  if (!marker.ok) return marker;
  const hint = createRetainHint(retention ? [] : uploads, command, reporter);
  const session = new DeploymentSession(command, keys, reporter, (disk) =>
    hint.observe(withExecutableBits(disk, marker.value)),
  );
  const outcome = await session.run(runDeployment);
  hint.finish(
    outcome.kind === "uploaded" &&
      outcome.succeeded &&
      !outcome.transfers.some((each) => each.replacesRetained),
  );
  if (outcome.kind === "uploaded") reportRecord(outcome, reporter);
  if (outcome.kind !== "refused") return okResult(outcome);
  const { place, refusal } = outcome;
  const error = await describeRefusal(await session.contextOf(place), refusal);
  if (refusal.kind !== "guard" || refusal.finding.guard !== "empty") return error;
  const { source } = refusal.finding;
  reporter.error(error.code, error.detail, { source, cluster: place.cluster.name, path: place.path });
  return okResult({
    kind: "uploaded",
    succeeded: false,
    sourceFailed: isSourceAtFault(refusal),
    isUnswitched: true,
    transfers: [],
  });
}
