/** The library's `patch`: supplies edits and content from memory to `../patch/apply-patch.ts`. */
import type { BaseVersion } from "../../../kernel/client/update/read-base.ts";
import { okResult } from "../../../kernel/core/base/result.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { unlessAborted } from "../../runtime/unless-aborted.ts";
import { applyPatch, formatEdit } from "../patch/apply-patch.ts";
import { changesBetween } from "../read/version-diff.ts";
import { type ContentEdit, editsArgument, encodeContent } from "./arguments.ts";
import type { Call } from "./call.ts";
import type * as api from "./declarations.d.ts";
import { previewOf, unchanged } from "./dry-runs.ts";
import { CiruelaError } from "./error.ts";
import { openSnapshot } from "./snapshot.ts";
import { namedFilesOf, stageFiles } from "./staged-files.ts";
import { warnAboutNamedFiles } from "../local/rewritten-warnings.ts";

export async function patchFiles(
  call: Call,
  path: VPath,
  given: readonly ContentEdit[] | api.EditFunction,
  { withoutMajority = false, oldImage, dryRun = false }: api.PatchOptions,
  queuedMs: number,
): Promise<api.Update> {
  const redoMs = call.uploadSettings.deadlineMs - queuedMs;
  const redoUntil = performance.now() + redoMs;
  const settings = {
    ...call.uploadSettings,
    path,
    withoutMajority,
    dryRun,
    oldImage: oldImage?.toLowerCase() ?? null,
    redo: Infinity,
    redoMs,
    dependsOnBase: true, // Two programs that rename the same file must not both succeed.
    skipsUnchanged: true,
  };
  let attempts = 0;
  let edits: readonly ContentEdit[] = [];
  /** The signing time of the last version that was gone. If it is still current, its files are lost, and a retry cannot help. */
  let goneAt: number | null | undefined;
  const result = await applyPatch(settings, call.reporter, call.signingKeys(), {
    async editsFor(base) {
      call.mayHaveSent = false; // Every earlier attempt is known to have lost.
      attempts += 1;
      const computed = typeof given === "function" ? await computeEdits(call, path, base, given) : given;
      if (computed instanceof CiruelaError) {
        const { timestamp } = base.provenance;
        if (computed.code !== "gone" || timestamp === goneAt || performance.now() >= redoUntil)
          throw computed;
        goneAt = timestamp;
        return "retry";
      }
      edits = computed;
      return okResult(edits);
    },
    describeEdit: (edit) => formatEdit(edits[edit] as ContentEdit),
    async stage({ puts }, directory) {
      call.stagedDirectory = directory;
      const files = puts.map(
        (put) => [put.path, encodeContent(edits[put.edit]?.content), put.executable] as const,
      );
      if (attempts === 1) warnAboutNamedFiles(call.reporter, namedFilesOf(files), dryRun);
      stageFiles(directory, files);
      return okResult(null);
    },
  });
  if (result.kind === "planned") {
    const { index, patchedIndex } = result;
    const preview = dryRun && { preview: previewOf(index.image, changesBetween(index, patchedIndex)) };
    return { ...unchanged(path, patchedIndex.image), ...preview, attempts };
  }
  const known = result.isApplied === true ? "applied" : undefined;
  if (result.kind !== "uploaded")
    throw new CiruelaError(result.code, result.message, { outcome: known ?? "not_applied" });
  if (result.upload.outcome.kind !== "made") throw await call.uploadError(known);
  return { ...call.deployment(path), attempts };
}

/** Runs the caller's function. A failed download is returned even if the function has caught it, so that no default replaces real data. */
async function computeEdits(
  call: Call,
  path: VPath,
  base: BaseVersion,
  compute: api.EditFunction,
): Promise<readonly ContentEdit[] | CiruelaError> {
  const { signal } = call.settings.access;
  const snapshot = openSnapshot(call, path, base);
  const [settled] =
    (await unlessAborted(Promise.allSettled([(async () => compute(snapshot.current))()]), signal)) ?? [];
  const failure = snapshot.close();
  if (failure !== null) return failure;
  if (settled?.status === "rejected") call.failWith(settled.reason);
  if (settled?.status !== "fulfilled") throw signal.reason;
  return editsArgument(settled.value).map((edit) =>
    edit.kind === "put"
      ? { ...edit, content: encodeContent(edit.content, snapshot.originals.get(edit.path)) }
      : edit,
  );
}
