/**
 * Restores a previous image of a path from its retained tree, so that a rollback downloads nothing from other servers.
 */
import { retainedAt } from "../../state/releases/history.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import type { Version } from "../../../reconciliation/version.ts";
import { spareStagesAt } from "../../maintenance/gc/tree-recycling.ts";
import { hookSettingsAt } from "../hooks/persistent-state.ts";
import type { ImageId, VPath } from "../../../core/model/ids.ts";
import { BLOCK_BYTES } from "../../../core/index/packed.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { DiskRequest } from "../../../storage/disk-requests.ts";

/** Returns the live or retained version of `image` at a path, or null if there is none. */
export function localVersionOf(node: NodeState, path: VPath, image: ImageId): Version | null {
  const { committed } = getEntry(node.catalog, path);
  const retained = retainedAt(node.history, path).find(({ version }) => version.image === image);
  return committed?.image === image ? committed : (retained?.version ?? null);
}

/** Adds the image's retained tree, if there is one, to a download's disk request. */
export function withRetainedTree(node: NodeState, path: VPath, request: DiskRequest): DiskRequest {
  if (request.kind !== "prepare_stage" && request.kind !== "ready_stage" && request.kind !== "commit")
    return request;
  const all = retainedAt(node.history, path);
  const retained = all.find(({ version }) => version.image === request.image)?.stage;
  if (retained === undefined) return request;
  const old = node.gc.oldTrees.filter((each) => each.path === path);
  const hidden = [...[...all, ...old].map(({ stage }) => stage), ...spareStagesAt(node, path)];
  if (request.kind === "prepare_stage")
    return {
      ...request,
      kept: retained,
      hidden,
      ...(mayLinkUnverified(node, path) ? { isKeptTrusted: true } : {}),
    };
  return { ...request, comeback: { kept: retained, hidden } };
}

/**
 * Returns true if a retained tree may be linked without verification. Never with a `check` hook, since a damaged file
 * would fail a valid version.
 */
function mayLinkUnverified(node: NodeState, path: VPath): boolean {
  return isLarge(node, path) && hookSettingsAt(node, path).check === null;
}

/** Returns true if the incoming image is too large to verify while the uploader waits. */
function isLarge({ downloads, config }: NodeState, path: VPath): boolean {
  const bytes = downloads.running.get(path)?.index?.totalBytes ?? 0;
  return bytes > config.limits.readAtOnceBlocks * BLOCK_BYTES;
}
