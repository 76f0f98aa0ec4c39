/**
 * Predicts for `ciruela sync --dry-run` that the servers or the canary plan would reject an upload. A server that does
 * not report its deploy keys is assumed to accept the upload.
 */
import { DIAGNOSTICS_ROUTE, parseDiagnostics } from "../../../../kernel/boundary/status/diagnostics-page.ts";
import type { UploadJob } from "../../../../kernel/client/upload/uploader.ts";
import { keyOf, type VPath } from "../../../../kernel/core/model/ids.ts";
import type { SigningKey } from "../../../crypto/ssh-keys/private-keys.ts";
import type { CanaryStep } from "../../args/canary-steps.ts";
import type { ClusterOptions } from "../../args/options.ts";
import type { Reporter } from "../../output/reporter.ts";
import { printable } from "../../output/text-formatting.ts";
import type { SurveyedServerAccess } from "../cluster/access-denials.ts";
import { createStatusClient } from "../cluster/status-client.ts";
import { deployKeysOf, describeKeys } from "../doctor/access-check.ts";
import { fetchPage } from "../doctor/examine-cluster.ts";
import { planCanaryRollout } from "./canary.ts";

const QUERIED_SERVERS_MAX = 8;

/** The reason code and the message with which the upload would fail. */
export type PredictedFailure = { readonly code: string; readonly detail: string };

/** @param keys the user's keys, or none if they are unknown */
export async function predictAccessFailure(
  path: VPath,
  servers: readonly SurveyedServerAccess[],
  keys: readonly SigningKey[],
  port: number,
): Promise<PredictedFailure | null> {
  const directory = keyOf(path);
  const queried = servers
    .filter(
      ({ answered, denial, isConfigured }) =>
        isConfigured !== false && (answered || denial === "may_not_read"),
    )
    .slice(0, QUERIED_SERVERS_MAX);
  if (keys.length === 0 || queried.length === 0) return null;
  const pages = createStatusClient(port);
  const mayAccept = async (survey: SurveyedServerAccess): Promise<boolean> => {
    const diagnostics = parseDiagnostics(await fetchPage(survey, DIAGNOSTICS_ROUTE, pages));
    const accepted = deployKeysOf({ diagnostics, survey }, directory);
    return accepted === null || keys.some(({ publicKey }) => accepted.includes(publicKey));
  };
  if ((await Promise.all(queried.map(mayAccept))).includes(true)) return null;
  const remedy = "select another key with -i, or add yours to the directory's upload-keys on the servers";
  const detail = `${describeKeys(keys)} may not deploy to /${printable(directory)}: ${remedy}`;
  return { code: "signature_mismatch", detail };
}

/** Plans the rollout as the real command does. Discards the plan's notes, which describe a rollout that is starting. */
export async function predictCanaryFailure(
  command: ClusterOptions & { readonly canary: readonly CanaryStep[] | null },
  job: UploadJob,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<PredictedFailure | null> {
  if (command.canary === null) return null;
  const silent = { ...reporter, note() {} };
  const plan = await planCanaryRollout({ ...command, uploads: [job] }, command.canary, keys, silent);
  return plan.ok || plan.code === "unreachable" ? null : plan;
}
