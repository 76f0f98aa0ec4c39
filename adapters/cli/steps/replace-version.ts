/**
 * Uploads a conditional replace, which succeeds only over one specific version.
 *
 * Each server accepts whichever competing upload reaches it first, so the client polls the cluster to see which version
 * the servers converge on.
 */
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import type { Report } from "../../../kernel/report.ts";
import { heard, isConflict, isContested, type Outcome, outcomeOf } from "../../../kernel/client/settle.ts";
import type { UploadJob } from "../../../kernel/client/uploader.ts";
import type { Storage } from "../../port.ts";
import type { SigningKey } from "../../keys/private.ts";
import { SYSEXIT } from "../exit.ts";
import { createFacts, type Facts, learn } from "../output/facts.ts";
import { arrivingSentence } from "../output/origin.ts";
import { followedSentence } from "../output/sentences.ts";
import type { Voice } from "../output/voice.ts";
import type { ClusterOptions } from "../words/options.ts";
import { upload } from "./upload.ts";
import { type Change, watchRace, withOurs } from "./who-wins.ts";

type Finished = Extract<Report, { type: "finished" }>;

export type ReplaceOptions = {
  readonly reporter: Voice;
  /** The number of `--redo` attempts that remain. */
  readonly redosLeft: number;
  /** A newer image that the servers were still downloading when the change was prepared, if any. */
  readonly arriving: ImageId | null;
  /** The change being uploaded, used to check whether a competing version already contains it. */
  readonly change?: Change;
  readonly storage?: (disk: Storage) => Storage;
  /** Rewrites a report before it is shown to the user. */
  readonly rewriteReport: (report: Report) => Report;
};

/**
 * The result of a conditional replace: an exit status with our image ID, if it was computed, or the competing image
 * that won.
 */
export type Replaced =
  | { readonly status: number; readonly image: ImageId | null }
  | Extract<Outcome, { readonly by: ImageId }>;

export async function replaceVersion(
  command: ClusterOptions & { readonly path: VPath },
  source: Omit<UploadJob, "path" | "mode"> & { readonly oldImage: ImageId },
  keys: readonly SigningKey[],
  { reporter: voice, redosLeft: left, arriving, change, storage, rewriteReport: shown }: ReplaceOptions,
): Promise<Replaced> {
  const { oldImage } = source;
  const job: UploadJob = { ...source, path: command.path, mode: "replace" };
  let finished: Finished | null = null;
  const facts = createFacts();
  const startedAt = performance.now();
  const race = watchRace(command, oldImage);
  const stop = new AbortController();
  const uploading = upload(
    [job],
    command,
    voice.progressMs,
    keys,
    (report) => {
      learn(facts, report);
      heard(race.contest, report);
      // Hold back the final report until the servers have converged on an image.
      if (report.type === "finished") finished = report;
      else voice.report(shown(report));
    },
    // Use one connection, so that the index is sent to a single server, which passes it to the others.
    { connections: 1, stop: stop.signal, ...(storage === undefined ? {} : { storage }) },
  );
  const first = await Promise.race([uploading, race.decided]);
  const ended = "succeeded" in first ? first : null;
  const found = "succeeded" in first ? await race.after(first) : first;
  race.stop();
  stop.abort();
  await uploading;
  const seen = change === undefined ? found : await withOurs(command, found, change);
  const outcome = outcomeOf(
    ended?.succeeded === true,
    seen,
    command.confirm !== null || race.contest.hasHookFailed,
    left,
  );
  const won = outcome.kind === "made";
  const { ours, refusals } = race.contest;
  const end = finished ?? (won ? endSeen(facts, performance.now() - startedAt) : null);
  if (end !== null) voice.report(won ? asReceived(end) : end);
  if (won && seen.kind === "superseded") voice.note(followedSentence(command.path, seen.by));
  if (won && ours === oldImage)
    voice.note("warning: nothing was changed: the result is identical to the current version");
  if ("by" in outcome) return outcome;
  if (!won && arriving !== null && isContested(refusals))
    voice.error("arriving", arrivingSentence(command.path, arriving));
  return {
    status: won ? SYSEXIT.ok : exitOf(ended?.sourceFailed === true, finished, refusals),
    image: ours,
  };
}

/**
 * Converts a final report into a success. Conflict rejections are dropped, because those servers ended up with the
 * change too.
 */
export function asReceived(end: Finished): Finished {
  const missing = end.missing?.filter(({ refusal }) => refusal === null || !isConflict(refusal));
  return { ...end, ok: true, why: "received", ...(missing === undefined ? {} : { missing }) };
}

/**
 * Synthesises the final report for an upload that was stopped early because polling showed that the servers have the
 * image.
 */
function endSeen({ uploads }: Facts, elapsedMs: number): Finished | null {
  const [upload] = uploads.values();
  if (upload === undefined) return null;
  const { accepted, waitingFor } = upload;
  const received = upload.received.length > 0 ? upload.received : accepted; // The receipts may not have arrived yet.
  return {
    ...upload,
    type: "finished",
    ok: true,
    why: "received",
    received,
    servers: received,
    known: Math.max(accepted.length, received.length + waitingFor.length),
    elapsedMs: Math.round(elapsedMs),
  };
}

function exitOf(sourceFailed: boolean, finished: Finished | null, refusals: readonly string[]): number {
  if (sourceFailed) return SYSEXIT.local;
  if (!refusals.every(isConflict) || finished?.why === "may_not_read") return SYSEXIT.refused;
  return finished?.why === "unreachable" ? SYSEXIT.unreachable : SYSEXIT.again;
}
