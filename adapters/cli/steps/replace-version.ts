/**
 * Uploads what takes the place of one version of a directory, and of no other. Servers take whichever of several such uploads
 * comes first, so the client watches on what they agree.
 */
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import type { Report } from "../../../kernel/report.ts";
import {
  isConflict,
  isContested,
  type Outcome,
  outcomeOf,
  type Settled,
} from "../../../kernel/client/settle.ts";
import type { UploadJob } from "../../../kernel/client/uploader.ts";
import type { Storage } from "../../port.ts";
import type { SigningKey } from "../../keys/private.ts";
import { SYSEXIT } from "../exit.ts";
import { createFacts, type Facts, learn } from "../output/facts.ts";
import { arrivingSentence } from "../output/origin.ts";
import type { Voice } from "../output/voice.ts";
import type { ClusterOptions } from "../words/options.ts";
import { type Ended, upload } from "./upload.ts";
import { whoWins } from "./who-wins.ts";

const SETTLE_MS = 30_000; // after the upload has ended, for servers to agree

type Finished = Extract<Report, { type: "finished" }>;

export type ReplaceOptions = {
  readonly voice: Voice;
  /** How often the change may be made again. */
  readonly left: number;
  /** A newer version that the servers were downloading when the change was made. */
  readonly arriving: ImageId | null;
  readonly storage?: (disk: Storage) => Storage;
  /** A report as the user sees it. */
  readonly shown: (report: Report) => Report;
};

/** With the exit status, and the image if it could be computed; or the image that was uploaded first. */
export type Replaced =
  | { readonly status: number; readonly image: ImageId | null }
  | Extract<Outcome, { readonly by: ImageId }>;

export async function replaceVersion(
  command: ClusterOptions & { readonly path: VPath },
  source: Omit<UploadJob, "path" | "mode"> & { readonly oldImage: ImageId },
  keys: readonly SigningKey[],
  { voice, left, arriving, storage, shown }: ReplaceOptions,
): Promise<Replaced> {
  const { oldImage } = source;
  const job: UploadJob = { ...source, path: command.path, mode: "replace" };
  let ours: ImageId | null = null;
  let finished: Finished | null = null;
  const facts = createFacts();
  const startedAt = performance.now();
  const refusals: string[] = [];
  let settleMs = Math.min(SETTLE_MS, command.deadlineMs);
  const stop = new AbortController();
  const done = new AbortController();
  const uploading = upload(
    [job],
    command,
    voice.progressMs,
    keys,
    (report) => {
      learn(facts, report);
      if (report.type === "scanned") ours = report.image;
      if (report.type === "rejected" || report.type === "aborted") refusals.push(report.reason);
      if (report.type === "slow_clock" && report.isDoubted === true) settleMs = 0; // it loses to the present version
      if (report.type === "error") refusals.push(report.code);
      // The end of the upload is reported when the servers have agreed on an image.
      if (report.type === "finished") finished = report;
      else voice.report(shown(report));
    },
    // The index goes to one server, which gives it to the others.
    { connections: 1, stop: stop.signal, ...(storage === undefined ? {} : { storage }) },
  );
  const watching = whoWins(command, oldImage, () => ours, done.signal);
  const tellEnd = (won: boolean): void => {
    const end = finished ?? (won ? endSeen(facts, performance.now() - startedAt) : null);
    if (end !== null) voice.report(won ? { ...end, ok: true, why: "received" } : end);
  };
  const mustSay = command.confirm !== null;
  const first = await Promise.race([uploading, watching]);
  const ended = "succeeded" in first ? first : mustSay && first.kind === "ours" ? await uploading : null;
  const seen = "succeeded" in first ? await afterUpload(first, refusals, watching, done, settleMs) : first;
  const outcome = outcomeOf(ended?.succeeded === true, seen, mustSay, left);
  done.abort();
  stop.abort();
  await uploading;
  const won = outcome.kind === "made";
  tellEnd(won);
  if (won && ours === oldImage) voice.note("warning: nothing was changed: the image is the same as before");
  if ("by" in outcome) return outcome;
  if (!won && arriving !== null && isContested(refusals))
    voice.trouble("arriving", arrivingSentence(command.path, arriving));
  return {
    status: won ? SYSEXIT.ok : exitOf(ended?.sourceFailed === true, finished, refusals),
    image: ours,
  };
}

/** The end of an upload that was stopped because the servers have the image, while it still waited for others. */
function endSeen({ uploads }: Facts, elapsedMs: number): Finished | null {
  const [upload] = uploads.values();
  if (upload === undefined) return null;
  const { accepted, waitingFor } = upload;
  const received = upload.received.length > 0 ? upload.received : accepted; // its receipt may still arrive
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

/** The image on which the servers agree. The client waits for it only when another change was refused or accepted. */
async function afterUpload(
  { succeeded, sourceFailed }: Ended,
  refusals: readonly string[],
  watching: Promise<Settled>,
  done: AbortController,
  settleMs: number,
): Promise<Settled> {
  if (succeeded || sourceFailed || !isContested(refusals)) return { kind: "open" };
  const timer = setTimeout(() => done.abort(), settleMs);
  try {
    return await watching;
  } finally {
    clearTimeout(timer);
  }
}

function exitOf(sourceFailed: boolean, finished: Finished | null, refusals: readonly string[]): number {
  if (sourceFailed) return SYSEXIT.local;
  if (!refusals.every(isConflict) || finished?.why === "may_not_read") return SYSEXIT.refused;
  return finished?.why === "unreachable" ? SYSEXIT.unreachable : SYSEXIT.again;
}
