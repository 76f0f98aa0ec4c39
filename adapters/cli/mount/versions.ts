/** Opens versions of a mounted path, and rebases the mounted tree onto a new version after a commit. */
import { setTimeout } from "node:timers/promises";
import type { ReadingCode } from "../../../kernel/client/reader.ts";
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import { refused, type Result } from "../../../kernel/result.ts";
import type { MountFolder } from "../../mount/folder.ts";
import { type KeptTimes, openKeptTimes } from "../../mount/kept-times.ts";
import { openVersion } from "../../mount/open-version.ts";
import type { Outdated } from "../../mount/tree/move-on.ts";
import type { Tree } from "../../mount/tree/tree.ts";
import type { Version } from "../../mount/version.ts";
import type { MountCommand } from "./command.ts";
import { NO_TRUST, type Trust } from "../steps/trust.ts";

const READ_MS = 60_000;
const SOON_MS = 10_000;

export type Versions = {
  readonly newest: () => Promise<Result<Version, ReadingCode>>;
  /** Opens a version by image ID. If the caller passes the index text, no server needs to be contacted. */
  readonly byImageId: (image: ImageId, text?: Uint8Array) => Promise<Result<Version, ReadingCode>>;
  /** File modification times, combined from the local cache and the servers. */
  readonly times: KeptTimes;
};

type Access = { readonly accessMs: number; readonly cacheBytes: number };

export function versionsOf(
  { port, features, clusters }: Pick<MountCommand, "port" | "features" | "clusters">,
  path: VPath,
  trust: Trust,
  { accessMs, cacheBytes }: Access,
): Versions {
  const entryPoints = clusters[0]?.entryPoints ?? [];
  const from = { port, features, entryPoints, deadlineMs: READ_MS };
  const options = { deadlineMs: accessMs, cacheBytes };
  const times = openKeptTimes(path, entryPoints);
  return {
    newest: () => openVersion(path, from, trust, { ...options, times: times.wanted }),
    byImageId: (image, text) =>
      openVersion(path, { ...from, version: image }, NO_TRUST, {
        ...options,
        times: true,
        ...(text === undefined ? {} : { text }),
      }),
    times,
  };
}

/** Opens the newest version with a short timeout, for callers that can continue without it. */
export async function newestSoon({ newest }: Versions): ReturnType<Versions["newest"]> {
  // Treat an exception, for example after ssh-agent has exited, as an unreachable cluster.
  const opening = newest().catch(() => refused("unreachable"));
  const opened = await Promise.race([opening, setTimeout(SOON_MS, null, { ref: false })]);
  if (opened !== null) return opened;
  void opening.then((late) => late.ok && late.value.close());
  return refused("deadline");
}

export type Settled = { readonly version: Version; readonly outdated: Outdated };

/**
 * Rebases the tree onto `image`, the deployed version that contains its changes. On failure, the tree is left
 * unchanged.
 *
 * @param noteOf reserves disk space for a version's mount record, and returns a function that activates the record
 */
export async function settleTree(
  tree: Tree,
  base: ImageId,
  image: ImageId,
  { uploadLog: sent }: MountFolder,
  versions: Versions,
  noteOf: (version: Version) => () => void,
): Promise<Settled> {
  const notes = await sent.read(base);
  const own = notes.find(({ images }) => images.includes(image));
  const opened = await versions.byImageId(image, own?.index.image === image ? own.text : undefined);
  if (!opened.ok) throw new Error(opened.code);
  const version = opened.value;
  const note = noteOf(version);
  const times = await versions.times.timesOf(version, Date.now());
  const outdated = tree.settle({ version, times }, own?.index ?? version.index);
  // Switch the record last, because the local changes must always be read together with the version they are based on.
  note();
  sent.clear();
  versions.times.store(version, tree.times);
  return { version, outdated };
}
