/** Opens versions of a mounted path, and rebases the mounted tree onto a new version after a commit. */
import { setTimeout } from "node:timers/promises";
import type { ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import type { Address, ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { errorResult, type Result } from "../../../kernel/core/base/result.ts";
import type { MountStateDirectory } from "../../mount/lifecycle/state-directory.ts";
import { type MtimeCache, openMtimeCache } from "../../mount/tree/versions/mtime-cache.ts";
import { openVersion } from "../../client/blocks/open-version.ts";
import type { StaleEntries } from "../../mount/tree/versions/switch-version.ts";
import type { OverlayTree } from "../../mount/tree/overlay-tree.ts";
import type { VersionReader } from "../../client/blocks/version-reader.ts";
import type { MountCommand } from "./options.ts";
import { NO_TRUST, type TrustPolicy } from "../../client/trust/trusted-keys.ts";

const READ_TIMEOUT_MS = 60_000;
const SHORT_READ_TIMEOUT_MS = 10_000;

export type MountVersionSource = {
  /** @param preferred the server to try first */
  readonly newest: (preferred?: Address) => Promise<Result<VersionReader, ReadErrorCode>>;
  /** Opens a version by image ID. If the caller passes the index text, no server needs to be contacted. */
  readonly byImageId: (image: ImageId, text?: Uint8Array) => Promise<Result<VersionReader, ReadErrorCode>>;
  /** File modification times, combined from the local cache and the servers. */
  readonly times: MtimeCache;
};

type BlockAccessOptions = { readonly accessMs: number; readonly cacheBytes: number };

export function createMountVersionSource(
  { access, features, clusters }: Pick<MountCommand, "access" | "features" | "clusters">,
  path: VPath,
  trust: TrustPolicy,
  { accessMs, cacheBytes }: BlockAccessOptions,
): MountVersionSource {
  const entryPoints = clusters[0]?.entryPoints ?? [];
  const from = { access, features, entryPoints, deadlineMs: READ_TIMEOUT_MS };
  const options = { deadlineMs: accessMs, cacheBytes };
  const times = openMtimeCache(path, entryPoints);
  return {
    newest: (preferred) =>
      openVersion(
        path,
        preferred === undefined ? from : { ...from, entryPoints: [preferred, ...entryPoints] },
        trust,
        { ...options, times: times.wanted },
      ),
    byImageId: (image, text) =>
      openVersion(path, { ...from, version: image }, NO_TRUST, { ...options, times: true, text }),
    times,
  };
}

/** Opens the newest version with a short timeout, for callers that can continue without it. */
export async function openNewestWithTimeout({
  newest,
}: MountVersionSource): ReturnType<MountVersionSource["newest"]> {
  // Treat an exception, for example after ssh-agent has exited, as an unreachable cluster.
  const opening = newest().catch(() => errorResult("unreachable"));
  const opened = await Promise.race([opening, setTimeout(SHORT_READ_TIMEOUT_MS, null, { ref: false })]);
  if (opened !== null) return opened;
  void opening.then((late) => late.ok && late.value.close());
  return errorResult("deadline");
}

export type RebaseResult = { readonly version: VersionReader; readonly outdated: StaleEntries };

/**
 * Rebases the tree onto `image`, the deployed version that contains its changes. On failure, the tree is left
 * unchanged.
 *
 * @param prepareRecord reserves disk space for a version's mount record, and returns a function that activates the record
 */
export async function rebaseTree(
  tree: OverlayTree,
  base: ImageId,
  image: ImageId,
  { uploadLog }: MountStateDirectory,
  versions: MountVersionSource,
  prepareRecord: (version: VersionReader) => () => void,
): Promise<RebaseResult> {
  const sentRecords = await uploadLog.read(base);
  const sentRecord = sentRecords.find(({ images }) => images.includes(image));
  const opened = await versions.byImageId(
    image,
    sentRecord?.index.image === image ? sentRecord.text : undefined,
  );
  if (!opened.ok) throw new Error(opened.code);
  const version = opened.value;
  const writeRecord = prepareRecord(version);
  const times = await versions.times.timesOf(version, Date.now());
  const outdated = tree.settle({ version, times }, sentRecord?.index ?? version.index);
  // Write the new version to the mount record last, because the local changes must always be read together with the
  // version they are based on.
  writeRecord();
  uploadLog.clear();
  versions.times.store(version, tree.times);
  return { version, outdated };
}
