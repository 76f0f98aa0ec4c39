/**
 * Makes a kept version current again, as `rollback` and `release retry` do, without dropping the files that the current
 * version retains.
 *
 * The previous release usually has them all, and is only signed again. For an older one, the client downloads the files
 * that the current version does not have, and deploys that build with the current version's `retain` settings.
 */
import { join } from "node:path";
import {
  planRetainedRollback,
  classifyRestore,
  type RetainedRollback,
} from "../../../kernel/client/deployment/retain/retain-base.ts";
import { hasSameFile, preparedTreeOf } from "../../../kernel/client/deployment/retain/retain-plan.ts";
import type { PreparedTree, UploadJob } from "../../../kernel/client/upload/uploader.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { findFile, firstBlockOf, pathOf } from "../../../kernel/core/index/accessors.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import { selectEntries } from "../../../kernel/core/index/trees/select.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { ReadResult } from "../../../kernel/client/read/reader.ts";
import { ROLLBACK_WAIT_MS } from "../../../kernel/client/deployment/retain/two-steps.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { removeQuietly } from "../../disk/remove-directory.ts";
import { createTemporaryDirectory, isWriteError, runWithCleanup } from "../local/temporary-directory.ts";
import { type HistoryVersion, readVersionIndex, filterTrustedVersions } from "../read/version-history.ts";
import { printWarning, type Reporter } from "../report/reporter.ts";
import { printable } from "../report/text-formatting.ts";
import { copyFromVersion } from "../blocks/copy-version.ts";
import { type ReleaseState, type ResignCommand, resignVersion } from "./re-sign-version.ts";

const BLOCKS_FILE = "/blocks" as ByteString;

type ReadVersion = Extract<ReadResult, { ok: true }>;
export type RestorePlan =
  /** `obstacle` says why the retained files could not be considered. */
  | { readonly kind: "resign"; readonly obstacle?: string }
  | (RetainedRollback & {
      readonly kind: "deploy";
      readonly current: HistoryVersion;
      readonly live: ReadVersion;
      readonly kept: ReadVersion;
    });

export async function planRestore(
  command: ResignCommand,
  state: ReleaseState,
  target: HistoryVersion,
  job: Partial<UploadJob>,
): Promise<RestorePlan> {
  const method = classifyRestore(state, target, job);
  if (method.kind !== "compare")
    return { kind: "resign", ...(method.kind === "busy" && { obstacle: "another deployment is running" }) };
  const { current } = method;
  const reading = { ...command, deadlineMs: command.access.withTunnelTime(ROLLBACK_WAIT_MS) };
  const [live, kept] = await Promise.all([
    readVersionIndex(reading, current),
    readVersionIndex(reading, target),
  ]);
  if (!live.ok || !kept.ok)
    return { kind: "resign", obstacle: "the servers did not send the index of both versions" };
  const isTrusted = filterTrustedVersions([current], state.trust).length > 0;
  const plan = planRetainedRollback(
    { index: live.index, origin: current },
    kept.index,
    state.responding,
    Date.now(),
    isTrusted,
  );
  return plan === null ? { kind: "resign" } : { kind: "deploy", ...plan, current, live, kept };
}

/** Returns true on success. `job` is the upload that signs the target again. */
export async function restoreVersion(
  command: ResignCommand,
  state: ReleaseState,
  target: HistoryVersion,
  job: Partial<UploadJob>,
  reporter: Reporter,
  keys: readonly SigningKey[],
): Promise<boolean> {
  const { path } = command;
  const resign = (overrides = job): Promise<boolean> =>
    resignVersion(command, target.image, overrides, reporter, keys);
  const resignWithWarning = (cause: string, overrides = job): Promise<boolean> => {
    const message = `${printable(path)}: the version is restored as it was kept, with the retained files of that time, because ${cause}`;
    printWarning(reporter, { reason: "not_retained", message, path });
    return resign(overrides);
  };
  const plan = await planRestore(command, state, target, job);
  if (plan.kind === "resign")
    return plan.obstacle === undefined ? resign() : resignWithWarning(plan.obstacle);
  const { current, live, kept, build, policy, dropsRetained } = plan;
  if (dropsRetained) {
    const message = `${printable(path)}: no file of the current version is retained, because its key is revoked or untrusted, or its rollout has not passed`;
    printWarning(reporter, { reason: "not_retained", message, path });
  }
  const missing = selectEntries(build, (entry) => {
    const file = pathOf(build, entry);
    return findFile(build, file) >= 0 && !hasSameFile(build, live.index, file);
  });
  const directory = createTemporaryDirectory("ciruela-rollback-");
  if (!directory.ok) return resignWithWarning(directory.detail);
  const deploy = async (): Promise<boolean> => {
    const blocks = preparedTreeOf(kept.index, missing).runs.flatMap(({ block, count }) =>
      Array.from({ length: count }, (_, at) => block + at),
    );
    const version = { path, index: kept.index, text: kept.text, entryPoints: target.sources };
    const isCopied = await copyFromVersion(version, command, (copy) =>
      copy(join(directory.value, BLOCKS_FILE), blocks),
    ).catch((error: unknown) => (isWriteError(error) ? false : Promise.reject(error)));
    if (!isCopied) return resignWithWarning("the files of the kept version could not be downloaded");
    // The file holds the blocks in the order of `missing`, each at a multiple of the block size.
    const prepare = (tree: IndexBody): PreparedTree => ({
      tree,
      runs: preparedTreeOf(tree, missing).runs.map((run) => ({
        ...run,
        file: BLOCKS_FILE,
        offset: firstBlockOf(missing, findFile(missing, run.file)) * missing.blockBytes,
      })),
    });
    const { deployBuild } = await import("./retain.ts");
    const run = await deployBuild(
      { ...job, path, source: directory.value as RootName, mode: "replace", oldImage: current.image },
      {
        tree: build,
        prepare,
        scanned: null,
        isDerived: true,
      },
      { ...command, policy, dropsRetained, record: { ...command.record, base: target.image } },
      keys,
      {
        ...reporter,
        report: (report) =>
          report.type !== "scanned" &&
          reporter.report(report.type === "finished" ? { ...report, isSignedAgain: true } : report),
      },
    );
    if (run.mustResign === undefined) return run.succeeded;
    return resignWithWarning("its assets could not be deployed first", { ...job, oldImage: null });
  };
  return runWithCleanup(deploy, () => removeQuietly(directory.value));
}
