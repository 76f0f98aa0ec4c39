/** Implements `ciruela promote --dry-run`: verifies the source's version, and previews it as `sync --dry-run` does. */
import { errorResult, okResult, type Result } from "../../../../kernel/core/base/result.ts";
import type { RootName } from "../../../../kernel/storage/io/syscall-types.ts";
import type { SigningKey } from "../../../crypto/ssh-keys/private-keys.ts";
import { formatReadError } from "../../../client/read/read-errors.ts";
import { readVersionIndex } from "../../../client/read/version-history.ts";
import type { ClientErrorCode } from "../../../client/report/reason-codes.ts";
import type { Reporter } from "../../../client/report/reporter.ts";
import {
  type PromoteCommand,
  type PromotionSource,
  resolvePromotion,
} from "../../../client/upload/promote.ts";
import type { ClusterOptions } from "../../args/options.ts";
import { previewUpload } from "./dry-run.ts";

export async function previewPromotion(
  source: PromotionSource,
  command: PromoteCommand & ClusterOptions,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<Result<{ readonly succeeded: true }, ClientErrorCode>> {
  const resolved = await resolvePromotion(source, keys, reporter);
  if (!resolved.ok) return resolved;
  const read = await readVersionIndex(source, resolved.value.version);
  if (!read.ok) return errorResult(read.code, formatReadError(source.path, read, source.access.diagnostics));
  const job = { source: source.label as RootName, path: command.path, mode: command.mode, oldImage: null };
  const settings = { ...command, allowEmpty: true };
  for (const cluster of command.clusters)
    if (!(await previewUpload(settings, job, cluster, read.index, { keys, isUnusable: false }, reporter)))
      return errorResult(
        "unreachable",
        `no response from ${cluster.entryPoints.join(" ")}: check the host and port`,
      );
  return okResult({ succeeded: true });
}
