/** Names the cause of a failed upload in one phrase, without the rejections that are only its consequences. */
import { blocksDownloads } from "../../../../kernel/boundary/status/problem-symptoms.ts";
import { hookFailuresOf, unexplainedRejectionsOf } from "../../../../kernel/client/outcome/failures.ts";
import { type Outcome, consequencesOf } from "../../../../kernel/client/outcome/derive-outcome.ts";
import { isSameServer } from "../../../../kernel/client/outcome/server-identity.ts";
import { formatServerName } from "../notices/server-descriptions.ts";
import { formatFirstListHint } from "../notices/voter-messages.ts";
import { UPLOAD_OUTCOME_TEXTS, uploadReasonMeaningOf } from "../reason-codes.ts";
import { groupBy, joinWithAnd } from "../format.ts";
import { serverNamesOf } from "../server-names.ts";
import { printable } from "../text-formatting.ts";
import { outstandingServersOf, type UploadStatus } from "../upload-state.ts";
import { describeHookFailure, groupHookFailures } from "./failure-causes.ts";

export const UNEXPLAINED_CANCELLATION = "it was stopped, or it failed on a canary server";

/** @param isConcise true to merge the failures of one hook. Plain output and JSON keep their released phrases. */
export function describeCause(upload: UploadStatus, outcome: Outcome, isConcise = false): string {
  const { state } = outcome;
  const why = upload.finished?.why ?? "rejected";
  const rejections = describeRejections(upload, consequencesOf(outcome), isConcise);
  const causes = rejections.length > 0 ? rejections : describeProblems(upload);
  if (state === "superseded") return rejections.join("; ") || "the servers accepted a newer version";
  if (state === "cancelled") return causes.join("; ") || UNEXPLAINED_CANCELLATION;
  const proxyFailure = upload.diagnostics.describeProxyFailure();
  const proxy = proxyFailure === null ? "" : `: ${proxyFailure}`;
  const wasAccepted = upload.accepted.length > 0;
  const refusal = causes.join("; ") || UPLOAD_OUTCOME_TEXTS[why === "hook" ? why : "rejected"];
  const texts: Readonly<Record<typeof why, string>> = {
    ...UPLOAD_OUTCOME_TEXTS,
    received: refusal,
    rejected: refusal,
    hook: refusal,
    deadline: [...causes, describeDeadline(upload)].join("; ") + (wasAccepted ? "" : proxy),
    unreachable: wasAccepted
      ? `the connection to the servers was lost${proxy}`
      : (upload.denial ?? `no server is reachable${proxy}`),
    // The source of a rollback or a promotion is a version on the servers, which cannot change.
    source: "the source changed during the upload, or one of its files is damaged or unreadable",
    may_not_read: describeKeyRefusal(upload) ?? UPLOAD_OUTCOME_TEXTS.may_not_read,
    no_majority: UPLOAD_OUTCOME_TEXTS.no_majority + formatFirstListHint(upload.finished),
  };
  return texts[why];
}

/** Explains an upload that has failed because some servers refuse the user's keys. Returns null for any other upload. */
export function describeKeyRefusal(upload: UploadStatus): string | null {
  if (upload.finished?.why !== "may_not_read") return null;
  const refusing = outstandingServersOf(upload).filter(({ refusesKeys }) => refusesKeys);
  if (refusing.length === 0) return null;
  const others = upload.holders.filter((holder) => !refusing.some((each) => isSameServer(holder, each)));
  const [state, them] =
    refusing.length === 1 ? ["is running, but accepts", "it"] : ["are running, but accept", "them"];
  const bypass = others.length === 0 ? "" : `, or use --confirm ${others.length} to succeed without ${them}`;
  return `${serverNamesOf(upload).list(refusing)} ${state} none of your keys: add your public key there${bypass}`;
}

/** Returns one phrase for each failed hook, and for each reason code that is not merely a consequence of one. */
function describeRejections(
  upload: UploadStatus,
  ignored: readonly string[],
  isConcise: boolean,
): readonly string[] {
  const names = serverNamesOf(upload);
  const failures = hookFailuresOf(upload);
  const hooks = isConcise
    ? groupHookFailures(failures)
    : [...groupBy(failures, ({ event, how }) => `${event} ${how}`).values()];
  const rejections = unexplainedRejectionsOf(upload).filter(({ reason }) => !ignored.includes(reason));
  const reasons = groupBy(rejections, ({ reason }) => reason);
  return [
    ...hooks.map((group) => `the ${describeHookFailure(group, names)}`),
    ...[...reasons].map(([reason, group]) => {
      // A server's own explanation is more specific than the meaning of its reason code.
      const [meaning = uploadReasonMeaningOf(reason) ?? "the version was rejected"] = group.flatMap(
        ({ server, detail }) =>
          detail === undefined ? [] : `${formatServerName(server)}: ${printable(detail)}`,
      );
      return `${meaning} (${printable(reason)} from ${names.list(group.map(({ server }) => server))})`;
    }),
  ];
}

function describeDeadline(upload: UploadStatus): string {
  const names = serverNamesOf(upload);
  const awaited = outstandingServersOf(upload).filter(({ refusal }) => refusal === null);
  const parts = [...groupBy(awaited, ({ cause }) => cause === "unreachable")].map(([isDown, servers]) => {
    const verb = isDown ? `${servers.length === 1 ? "was" : "were"} unreachable` : "had not confirmed it";
    return `${names.list(servers)} ${verb}`;
  });
  return `the deadline passed ${parts.length === 0 ? "before enough servers had confirmed it" : `while ${joinWithAnd(parts)}`}`;
}

/** Returns the first problem that keeps a server from storing the version, which may never have reached this client. */
function describeProblems(upload: UploadStatus): readonly string[] {
  for (const server of upload.survey) {
    const problem = server.problems.find(blocksDownloads);
    if (problem !== undefined && !upload.receipts.has(server.machine ?? ""))
      return [
        `${serverNamesOf(upload).of(server)} reports ${printable(`${problem.about}: ${problem.what}`)}`,
      ];
  }
  return [];
}
