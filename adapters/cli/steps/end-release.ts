/**
 * The way back from a canary release is signed in advance, and listings show that signature. A host that has kept it could turn a
 * complete release back. So the version is signed once more, just after the way back: a newer upload still wins.
 */
import { RELEASE_END_MS } from "../../../kernel/client/releases.ts";
import { isConflict } from "../../../kernel/client/settle.ts";
import type { UploaderState, UploadJob } from "../../../kernel/client/uploader.ts";
import type { Report } from "../../../kernel/report.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import { AgentRefused, type SigningKey } from "../../keys/private.ts";
import { jsonObject } from "../output/objects.ts";
import { printable } from "../output/text.ts";
import type { Voice } from "../output/voice.ts";
import type { ClusterOptions } from "../words/options.ts";
import { type Ended, upload } from "./upload.ts";

const DEADLINE_MS = 30_000; // as long as an upload waits for all servers
/** One server has the signature on its disk, and passes it on: so long the others are waited for. */
const OTHERS_MS = 1_000;

/**
 * The uploads that end the releases which are complete. They have no plan, so that all servers would take the version at once: none is
 * made while a server of the steps has not reported, whatever the rules of an early success say.
 */
export function lastUploadsOf(transfers: Readonly<UploaderState["transfers"]>): readonly UploadJob[] {
  return transfers.flatMap(({ job: { path }, source, signed, done, finished }) => {
    const plan = signed?.canary;
    const image = source.index?.image;
    if (signed === null || image === undefined || finished?.ok !== true || !plan?.retreat) return [];
    if (!plan.steps.flat().every((machine) => done.has(machine))) return [];
    const when = { signedAt: signed.timestamp + RELEASE_END_MS, newest: signed.timestamp };
    // A version that has come meanwhile stays, also one that takes this back.
    return [
      { source: "" as RootName, known: image, path, mode: "replace", oldImage: image, ...when } as const,
    ];
  });
}

/** The servers have the version whatever happens here, so that a failure is a warning. */
export async function endReleases(
  { transfers = [] }: Ended,
  options: ClusterOptions,
  keys: readonly SigningKey[],
  voice: Voice,
): Promise<void> {
  // No early success: receipts come at once, since the servers have the image, and say nothing of this signature.
  const brief = { ...options, confirm: null, earlyMs: DEADLINE_MS, deadlineMs: DEADLINE_MS };
  for (const job of lastUploadsOf(transfers)) {
    let isOver = false;
    const stop = new AbortController();
    const heard = (report: Report): void => {
      if (report.type === "accepted") setTimeout(() => stop.abort(), OTHERS_MS).unref();
      isOver ||= report.type === "accepted" || (report.type === "rejected" && isConflict(report.reason));
    };
    await upload([job], brief, DEADLINE_MS, keys, heard, { stop: stop.signal }).catch((error: unknown) => {
      if (!(error instanceof AgentRefused)) throw error;
    });
    if (isOver) continue;
    const what = `${printable(job.path)}: the rollout finished, but the version could not be re-signed, so its pre-signed rollback is still valid`;
    const message = `warning: ${what}; deploy the same version again without --canary`;
    voice.note(message, jsonObject("warning", { reason: "way_back_valid", message, path: job.path }));
  }
}
