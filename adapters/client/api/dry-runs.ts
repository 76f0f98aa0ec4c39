/** The library's dry runs. Where a command warns that the real run would fail, a call rejects, because a program may drop warnings. */
import type { DeploymentOutcome } from "../../../kernel/client/deployment/outcome.ts";
import type { DirectoryUpload } from "../../../kernel/client/deployment/request.ts";
import { SOURCE_EMPTY } from "../../../kernel/client/upload/uploader.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import { errorResult } from "../../../kernel/core/base/result.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { DeploymentCommand } from "../deployment/command.ts";
import { previewDeployment, previewReleaseChanges } from "../deployment/preview.ts";
import { DeploymentSession } from "../deployment/session.ts";
import { buildIndex, scanDirectoryIndex } from "../local/local-index.ts";
import { formatReadError } from "../read/read-errors.ts";
import type { EntryChange } from "../read/version-diff.ts";
import { printWarning, type Reporter } from "../report/reporter.ts";
import { type ExecutableOptions, markIndex, planUploadExecutables } from "../upload/plan-executables.ts";
import type { Call } from "./call.ts";
import type * as api from "./declarations.d.ts";
import { CiruelaError, unwrap } from "./error.ts";
import { changesOf } from "./reads.ts";
import { describePredictedEmptying } from "../deployment/empty-messages.ts";

/** Returns the result of a call that has deployed nothing. */
export function unchanged(path: VPath, image: string): api.Deployment {
  return { path, image, deployed: false, servers: [], missing: [], sentBytes: 0 };
}

export function previewOf(
  oldImage: string | null,
  changes: readonly EntryChange[] | null,
  excluded: readonly string[] = [],
): api.Preview {
  return { oldImage, changes: changes && changesOf(changes), excluded };
}

export async function previewSource(
  call: Call,
  command: DeploymentCommand & ExecutableOptions,
  upload: DirectoryUpload,
): Promise<api.Deployment> {
  const excluded: string[] = [];
  const reporter: Reporter = {
    ...call.reporter,
    data(_, object) {
      if (object?.type === "excluded" && "path" in object) excluded.push(String(object.path));
    },
  };
  const keys = keysIfUsable(call);
  const marker = unwrap(await planUploadExecutables([upload], command, reporter));
  const session = new DeploymentSession(command, keys, reporter);
  const scanned = unwrap(
    await scanDirectoryIndex(upload.source, reporter, session.storage, {
      signal: command.access.signal,
      copyOutsideLinks: command.copyOutsideLinks,
      blockSize: command.blockSize,
      cache: command.cache,
    }),
  );
  return previewUpload(
    call,
    command,
    upload,
    await markIndex(marker, upload.source, scanned),
    { keys, session },
    excluded,
  );
}

/** The dry run of a deployment needs no key, so that a job without secrets can make one. */
function keysIfUsable(call: Call): readonly SigningKey[] {
  try {
    return call.signingKeys();
  } catch (error) {
    if (!(error instanceof CiruelaError)) throw error;
    printWarning(call.reporter, {
      reason: "unusable_key",
      message: `the upload would fail: ${error.message}`,
    });
    return [];
  }
}

/** Completes the dry run of a promotion, rollback, stop or retry. */
export async function previewPlan(
  call: Call,
  path: VPath,
  command: DeploymentCommand,
  planned: Exclude<DeploymentOutcome, { kind: "uploaded" | "refused" | "ambiguous" | "not_live" | "halted" }>,
): Promise<api.Deployment> {
  if (planned.kind === "unchanged")
    return { ...unchanged(path, planned.image), preview: previewOf(planned.image, []) };
  if (planned.kind === "build_planned") {
    assert(command.intent === "promote", "only a promotion finds its build on the servers");
    const upload = { source: command.origin.label as RootName, path, mode: command.mode, oldImage: null };
    const keys = call.signingKeys();
    const session = new DeploymentSession(command, keys, call.reporter);
    return previewUpload(call, command, upload, await buildIndex(planned.build), { keys, session });
  }
  const { plan, trees } = planned;
  const { from, changes } = await previewReleaseChanges({ ...call.settings, path }, planned);
  const { image } = trees ? await buildIndex(trees[1]) : plan.target;
  const preview = previewOf(
    plan.action === "restore" ? null : plan.from,
    from && changes.ok ? changes.value : null,
  );
  return { ...unchanged(path, image), preview };
}

async function previewUpload(
  { reporter, settings }: Call,
  command: DeploymentCommand,
  upload: DirectoryUpload,
  build: PackedIndex,
  host: Parameters<typeof previewDeployment>[3],
  excluded?: readonly string[],
): Promise<api.Deployment> {
  const [{ path, oldImage }, [cluster]] = [upload, command.clusters];
  assert(cluster !== undefined, "a call has one cluster");
  const { hasResponded, failure, emptying, old, index, changes } = await previewDeployment(
    command,
    { path, cluster, upload },
    build,
    host,
    reporter,
  );
  if (!hasResponded) {
    const error = errorResult("unreachable", cluster.entryPoints.join(" "));
    throw new CiruelaError(error.code, formatReadError(path, error, settings.access.diagnostics));
  }
  const wouldFail = (code: string, cause: string): CiruelaError =>
    new CiruelaError(code, `${path}: the upload would fail: ${cause}`);
  if (emptying === "dangling_links") throw wouldFail(SOURCE_EMPTY, describePredictedEmptying(emptying));
  if (emptying !== null)
    throw wouldFail(SOURCE_EMPTY, "the source has no files, but the current version does: add --allow-empty");
  if (oldImage !== null && old !== null && old.image !== oldImage)
    throw wouldFail("superseded", `the current version is ${old.image}, but --old-image expects ${oldImage}`);
  if (failure !== null) throw wouldFail(failure.code, failure.detail);
  return { ...unchanged(path, index.image), preview: previewOf(old?.image ?? null, changes, excluded) };
}
