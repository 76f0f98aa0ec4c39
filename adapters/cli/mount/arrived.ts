/** After a commit that was interrupted: the process of the mount watches whether its upload reaches the servers. */
import { setTimeout } from "node:timers/promises";
import { isOnHalf } from "../../../kernel/client/settle.ts";
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import type { SentNotes } from "../../mount/sent.ts";
import { type AskOptions, createVersionQuestion } from "../steps/ask-version.ts";
import { survey } from "../steps/read.ts";

const ASK_MS = 1_000;
/** Servers that have all of it are done by then. */
const WATCH_MS = 120_000;
const SILENT = { kind: "silent" } as const;

/**
 * Where another upload follows soon, servers may not have the image any more when the next commit asks for it.
 * @param base  the version that the changes were made in
 */
export async function noteArrival(
  path: VPath,
  options: AskOptions,
  sent: SentNotes,
  base: ImageId,
  gone: AbortSignal,
): Promise<void> {
  if (!sent.isOpen(base)) return;
  const { ask } = createVersionQuestion(path, options);
  for (const until = performance.now() + WATCH_MS; performance.now() < until; ) {
    if (gone.aborted || !sent.isOpen(base)) return;
    const answer = await ask().catch(() => SILENT); // a key is refused: the next commit says so
    if (answer.kind === "version" && sent.has(base, answer.version.image)) {
      const { image } = answer.version;
      const all = await survey(path, { ...options, deadlineMs: WATCH_MS }).catch(() => []);
      if (isOnHalf(all, image)) return sent.arrived(base, image);
    }
    await setTimeout(ASK_MS, undefined, { signal: gone }).catch(() => {});
  }
}
