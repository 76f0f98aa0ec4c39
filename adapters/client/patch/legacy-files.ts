/** Supplies the files of a patch that 0.6.12 servers cannot take from their previous version. */
import type { BaseVersion } from "../../../kernel/client/update/read-base.ts";
import type { EditResult } from "../../../kernel/core/index/trees/edit.ts";
import { KIND_EXECUTABLE } from "../../../kernel/core/index/packed.ts";
import {
  type LegacyFileRequest,
  legacyRequestsOf,
} from "../../../kernel/core/index/blocks/legacy-requests.ts";
import { errorResult, type ErrorResult } from "../../../kernel/core/base/result.ts";
import { READ_REASONS, formatReasonText } from "../report/reason-codes.ts";
import { isWriteError, formatTemporaryFileError } from "../local/temporary-directory.ts";
import { type BlockCopier, copyFromVersion } from "../blocks/copy-version.ts";
import { areAllServersLegacy } from "../upload/legacy-servers.ts";
import { createPathStager, UnstageablePath } from "../local/staged-paths.ts";
import { kindOf, pathOf } from "../../../kernel/core/index/accessors.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { setExecutable } from "../../disk/portable/file-modes.ts";
import type { UploadSettings } from "../settings.ts";

/**
 * Stages renamed, copied and newly executable files, because 0.6.12 servers request them from the client. Returns null
 * on success.
 */
export async function stageForLegacyServers(
  command: UploadSettings & { readonly path: VPath },
  { index, text, entryPoints }: BaseVersion,
  { base, runs }: EditResult,
  directory: string,
): Promise<ErrorResult<"unreachable" | "local_disk"> | null> {
  const { path } = command;
  const files = legacyRequestsOf(base, index, runs);
  const before = { path, index, text, entryPoints };
  if (files.length === 0 || !(await areAllServersLegacy(before, command))) return null;
  try {
    const isRead = await copyFromVersion(before, command, (copy) =>
      stageRequestedFiles(base, files, directory, copy),
    );
    if (isRead) return null;
    return errorResult("unreachable", `${path}: unreachable: ${formatReasonText(READ_REASONS.unreachable)}`);
  } catch (error) {
    if (error instanceof UnstageablePath) return errorResult("local_disk", error.message);
    if (isWriteError(error)) return errorResult("local_disk", formatTemporaryFileError(error));
    throw error;
  }
}

/**
 * Stages the unchanged files that 0.6.12 servers will request from the client even though their previous version
 * contains them. Throws `UnstageablePath` if the local file system cannot hold one of them.
 */
async function stageRequestedFiles(
  tree: IndexBody,
  files: readonly LegacyFileRequest[],
  directory: string,
  copy: BlockCopier,
): Promise<void> {
  const stagePath = createPathStager(directory);
  for (const { entry, blocks } of files) {
    const target = stagePath(pathOf(tree, entry));
    await copy(
      target,
      blocks.map(({ before }) => before),
    );
    setExecutable(target, kindOf(tree, entry) === KIND_EXECUTABLE);
  }
}
