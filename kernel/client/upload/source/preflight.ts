/**
 * Surveys the clusters before a large source is hashed, so that the user does not wait minutes for a foreseeable failure.
 *
 *   source walked -> large? -> survey -> refuse large blocks for an older server, or warn about free space -> hash
 *
 * Both checks use only what the responding servers report. Free space never fails an upload here, because a server may have
 * most of the data already. `offers/offer-upload.ts` and the servers guard against older servers that the survey has missed.
 */
import type { Event } from "../../../boundary/event.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { listWithRest } from "../../../boundary/status/problem-codes/definition.ts";
import { hasLargeBlocks } from "../../../core/index/block-size.ts";
import { keyOf } from "../../../core/model/ids.ts";
import { scanProgress } from "../../../storage/source/source-scan.ts";
import { createSurvey, step, surveyResults, type SurveyState, wakeAt } from "../../survey/survey.ts";
import { emitReport } from "../effects.ts";
import type { OperationOf, UploaderState, UploadSource, UploadTransfer } from "../state.ts";

/** The reason code for a server without the `large-blocks` feature. */
export const LARGE_BLOCKS_UNSUPPORTED = "large_blocks_unsupported";

/** Hashing less than this takes about as long as the survey of a distant cluster. */
const UNHASHED_BYTES_MIN = 256 * 1024 * 1024;
const SURVEY_DEADLINE_MS = 3_000;
const NAMES_MAX = 3;

/** Advances the preflight of a source. Returns false while the source must wait for it, or if it has refused the source. */
export function passesPreflight(state: UploaderState, source: UploadSource): boolean {
  if (source.preflight === "done") return true;
  const progress =
    source.prepared === null ? scanProgress(source.scan) : { ...source.prepared, bytes: Infinity };
  if (progress === null) return true; // The source has yet to be walked.
  const { tree, bytes } = progress;
  const isLarge = hasLargeBlocks(tree);
  const needsSpace = tree.totalBytes - bytes >= UNHASHED_BYTES_MIN;
  const transfers = isLarge || needsSpace ? state.transfers.filter((each) => each.source === source) : [];
  const surveys = transfers.map((transfer) => ({ transfer, survey: advanceSurvey(state, transfer) }));
  if (!surveys.every(({ survey }) => survey.ended)) return false;
  source.preflight = "done";
  for (const { transfer, survey } of surveys) {
    if (isLarge && refuseOlderServers(state, transfer, survey)) return false;
    if (needsSpace) warnAboutSpace(state, transfer, survey, tree.totalBytes);
  }
  return true;
}

export function handlePreflightResponse(
  state: UploaderState,
  { survey, op }: OperationOf<"preflight">,
  event: Extract<Event, { kind: "resolved" | "http_got" }>,
): void {
  stepSurvey(state, survey, { ...event, op });
}

function advanceSurvey(state: UploaderState, { cluster, job }: UploadTransfer): SurveyState {
  const { entryPoints } = cluster.job;
  const deadlineMs = SURVEY_DEADLINE_MS + (state.config.tunnelMs ?? 0);
  const config = {
    path: null,
    entryPoints,
    deadlineMs,
    holdings: false,
    down: job.down ?? [],
    skipsUnheard: true,
  };
  const survey = (cluster.preflightSurvey ??= createSurvey(config, state.now));
  if (state.now.mono >= wakeAt(survey)) stepSurvey(state, survey, { kind: "wake" });
  return survey;
}

function stepSurvey(state: UploaderState, survey: SurveyState, event: Event): void {
  for (const effect of step(survey, event, state.now))
    if (effect.kind === "resolve" || effect.kind === "http_get")
      state.effects.push({
        ...effect,
        op: registerOperation(state, { kind: "preflight", survey, op: effect.op }),
      });
}

function serversOf(survey: SurveyState, { job }: UploadTransfer) {
  return surveyResults(survey, job.path).filter(
    ({ answered, isConfigured }) => answered && isConfigured !== false,
  );
}

function refuseOlderServers(state: UploaderState, transfer: UploadTransfer, survey: SurveyState): boolean {
  const older = serversOf(survey, transfer).filter(({ features }) => !features.includes("large-blocks"));
  if (older.length === 0) return false;
  const detail = listWithRest(
    older.slice(0, NAMES_MAX).map(({ address }) => address),
    older.length,
  );
  emitReport(state, { type: "error", code: LARGE_BLOCKS_UNSUPPORTED, detail, source: transfer.source.root });
  state.failed = true;
  return true;
}

/** Reports the server with the least free space, if that is less than the source's size. */
function warnAboutSpace(
  state: UploaderState,
  transfer: UploadTransfer,
  survey: SurveyState,
  bytes: number,
): void {
  const { job, cluster } = transfer;
  const short = serversOf(survey, transfer).flatMap(({ address: host }) => {
    const freeBytes = survey.servers.get(host)?.page?.freeBytes.get(keyOf(job.path)) ?? Infinity;
    return freeBytes < bytes ? [{ host, freeBytes }] : [];
  });
  const [least] = short.toSorted((a, b) => a.freeBytes - b.freeBytes);
  if (least === undefined) return;
  emitReport(state, {
    type: "low_space",
    cluster: cluster.job.name,
    path: job.path,
    ...least,
    servers: short.length,
    bytes,
  });
}
