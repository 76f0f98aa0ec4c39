/** Lets the mount process find out whether the upload of an interrupted commit reached the servers. */
import { setTimeout } from "node:timers/promises";
import { isOnHalf } from "../../../kernel/client/settle.ts";
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import type { SentNotes } from "../../mount/sent.ts";
import { type AskOptions, createVersionQuestion } from "../steps/ask-version.ts";
import { survey } from "../steps/read.ts";

const ASK_MS = 1_000;
/** How long to poll. A server that has received every block will have committed the image by then. */
const WATCH_MS = 120_000;
const SILENT = { kind: "silent" } as const;

/**
 * Polls the cluster and records when an uploaded image is live on at least half of the servers. The next commit cannot
 * always find that out itself, because another upload may have replaced the image by then.
 *
 * @param base the version on which the changes are based
 */
export async function noteArrival(
  path: VPath,
  options: AskOptions,
  sent: SentNotes,
  base: ImageId,
  gone: AbortSignal,
): Promise<void> {
  if (!sent.hasAttempts(base)) return;
  const { poll: ask } = createVersionQuestion(path, options);
  for (const until = performance.now() + WATCH_MS; performance.now() < until; ) {
    if (gone.aborted || !sent.hasAttempts(base)) return;
    const answer = await ask().catch(() => SILENT); // Ignore key errors here, because the next commit reports them.
    if (answer.kind === "version" && sent.has(base, answer.version.image)) {
      const { image } = answer.version;
      const all = await survey(path, { ...options, deadlineMs: WATCH_MS }).catch(() => []);
      if (isOnHalf(all, image)) return sent.markArrived(base, image);
    }
    await setTimeout(ASK_MS, undefined, { signal: gone }).catch(() => {});
  }
}
