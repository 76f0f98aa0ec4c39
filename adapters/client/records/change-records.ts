/** Deletes a path, and approves images. */
import {
  approveImages,
  deletePath,
  type PathServers,
  type RecordOutcome,
} from "../../../kernel/client/records/commands.ts";
import type { SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import { errorResult, okResult, type OkResult } from "../../../kernel/core/base/result.ts";
import { type ImageId, parentOf, type VPath } from "../../../kernel/core/model/ids.ts";
import { needsApproval } from "../../../kernel/core/model/record-reasons.ts";
import { ROLLOUT_SURVEY_TIMEOUT_MS } from "../../../kernel/client/survey/release-plan.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { pluralise } from "../../plural.ts";
import { surveyCluster } from "../read/read-image.ts";
import { formatApproveCommand } from "../report/notices/record-messages.ts";
import type { ClientErrorCode } from "../report/reason-codes.ts";
import { printWarning, type Reporter } from "../report/reporter.ts";
import { createServerNames } from "../report/server-names.ts";
import { printable, shortId } from "../report/text-formatting.ts";
import { locally } from "../update/run-routine.ts";
import {
  describeRecordFailure,
  describeRefusals,
  type RecordCommand,
  type RecordError,
  recordSettingsOf,
  runRecordRoutine,
} from "./record-tasks.ts";
import { servedImageOf } from "../../../kernel/client/survey/release-history.ts";
import { joinWithAnd } from "../report/format.ts";
import { nameImage } from "../report/version-label.ts";

export const OLDER_SERVERS_EFFECT =
  ", and would keep serving the path, so nothing was changed: upgrade first, or add --allow-older-servers";

type RecordResult<Value> = OkResult<Value> | (RecordError & { readonly isApplied?: true });

export type DeleteCommand = RecordCommand & {
  readonly deadlineMs: number;
  readonly allowOlderServers: boolean;
  /** If true, a path without a version is no error. */
  readonly ifExists: boolean;
  /** If true, a version is named by its build and commit, as a person sees it in `status`. */
  readonly namesBuilds?: boolean;
  /** Returns false to delete nothing. `subject` names the path, its version and the number of servers. */
  readonly confirm?: (subject: string, image: ImageId) => boolean | Promise<boolean>;
};

/** `image` is null if there was nothing to delete. `subject` names the path and its version. */
export type Deletion = Pick<RecordOutcome, "confirmed" | "unconfirmed"> & {
  readonly image: ImageId | null;
  readonly subject?: string;
};

export async function deleteFromCluster(
  command: DeleteCommand,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<RecordResult<Deletion>> {
  const { path, deadlineMs, confirm: isConfirmed } = command;
  const where = printable(path);
  let subject = where;
  const ask = async (image: ImageId, { responding, silent }: PathServers): Promise<boolean> => {
    const versions = responding.flatMap((server) => server.versions ?? []);
    // In a conflict, the servers serve several versions, and all of them are deleted.
    const served = new Set([image, ...responding.flatMap((server) => servedImageOf(server) ?? [])]);
    const names = new Set(Array.from(served, (each) => nameImage(each, versions)));
    subject = command.namesBuilds
      ? `${joinWithAnd([...names])} at ${where}`
      : `${where} (version ${shortId(image)})`;
    const holders = pluralise(
      responding.filter(({ holdings, rules }) => holdings.length > 0 || rules?.mayHaveFiles).length,
      "server",
    );
    const later =
      silent.length === 0 ? "" : `, and later from the unreachable ${listServers(silent)} if supported there`;
    return isConfirmed?.(`${subject} from ${holders}${later}`, image) ?? true;
  };
  const result = await runRecordRoutine(
    command,
    deletePath({
      ...recordSettingsOf(command, keys),
      deadlineMs,
      allowsOlderServers: command.allowOlderServers,
      confirm: (image, servers) => locally(() => ask(image, servers)),
    }),
  );
  if (result.kind === "declined") return errorResult("declined", `${where}: nothing was deleted`);
  if (result.kind === "slow_clock")
    return errorResult(
      "clock_behind",
      `${where}: its version was signed ${Math.round(result.behindMs / 1_000)} s ahead of this machine's clock, so nothing was deleted: synchronise the clocks`,
    );
  if (result.kind === "unidentified")
    return errorResult(
      "nothing_there",
      `${where} has no version, but ${listServers(result.servers)} may still have files there: run \`ciruela doctor\`, and remove them by hand`,
    );
  if (result.kind === "nothing_there") {
    const { deletedAt, silent } = result;
    if (deletedAt !== null) return okResult({ image: null, confirmed: [], unconfirmed: silent });
    if (silent.length > 0)
      return errorResult(
        "servers_silent",
        `${where}: no server that responded has this path, but ${listServers(silent)} did not respond: try again later`,
      );
    const enclosing = await findEnclosingPath(command);
    if (enclosing !== null)
      return errorResult(
        "nothing_there",
        `${where} is inside the deployed path ${printable(enclosing)}, so nothing was deleted: to delete a file, use \`ciruela patch --remove\``,
      );
    return command.ifExists
      ? okResult({ image: null, confirmed: [], unconfirmed: [] })
      : errorResult(
          "nothing_there",
          `${where}: no server has this path: check it with \`ciruela status --all\`, or add --if-exists`,
        );
  }
  if (result.kind !== "stored") {
    const error = describeRecordFailure(command, result, OLDER_SERVERS_EFFECT);
    return needsApproval(error.code)
      ? { ...error, detail: `${error.detail}, as in: ${formatApproveCommand(command, path, [])}` }
      : error;
  }
  const { refusals, lagging, replacedBy } = result;
  const partly = (code: ClientErrorCode, detail: string): RecordResult<Deletion> => ({
    ...errorResult(code, `${where}: ${detail}`),
    isApplied: true,
  });
  if (refusals.length > 0)
    return partly(
      refusals[0]?.reason as ClientErrorCode,
      `deleted on only some servers, and ${describeRefusals(refusals)}`,
    );
  if (replacedBy !== null)
    return partly(
      "superseded",
      `version ${shortId(replacedBy)} was deployed after the deletion, and is live`,
    );
  if (lagging.length > 0)
    return partly(
      "deadline",
      `the deletion is recorded, but ${listServers(lagging)} had not applied it by the deadline: see \`ciruela status\``,
    );
  const older = result.unconfirmed.filter(({ answered }) => answered);
  if (older.length > 0)
    printWarning(reporter, {
      reason: "older_servers",
      path,
      message: `${where}: remove the path by hand on ${listServers(older)}, which cannot apply a deletion before an upgrade`,
    });
  return okResult({ ...result, subject });
}

async function findEnclosingPath({ path, access, entryPoints }: RecordCommand): Promise<VPath | null> {
  const from = { access, entryPoints, deadlineMs: access.withTunnelTime(ROLLOUT_SURVEY_TIMEOUT_MS) };
  for (let at: VPath | null = path; at !== null; at = parentOf(at)) {
    const servers = await surveyCluster(at, from);
    // Only a path at the configured depth has a history, so no shorter one can be deployed.
    if (servers.some(({ versions, holdings }) => versions !== null || holdings.length > 0))
      return (
        servers.flatMap(({ holdings }) => holdings).find((each) => path.startsWith(`${each.path}/`))?.path ??
        null
      );
  }
  return null;
}

/** @param images empty for the approval of a deletion */
export async function approveOnCluster(
  command: RecordCommand & { readonly validMs: number },
  images: readonly ImageId[],
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<RecordResult<RecordOutcome & { readonly expires: number }>> {
  const { path, validMs } = command;
  const result = await runRecordRoutine(
    command,
    approveImages(recordSettingsOf(command, keys), images.length === 0 ? [undefined] : images, validMs),
  );
  if (result.kind !== "stored")
    return describeRecordFailure(command, result, ", so nothing was approved: upgrade first");
  if (result.refusals.length > 0)
    printWarning(reporter, {
      reason: "partly_approved",
      path,
      message: `${printable(path)}: the approval was ${describeRefusals(result.refusals)}`,
    });
  return okResult({ ...result, expires: result.time + validMs });
}

export function listServers(servers: readonly SurveyedServer[]): string {
  return createServerNames(servers).list(servers);
}
