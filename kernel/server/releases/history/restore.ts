/**
 * Restores a previous image of a path from its retained tree, so that a rollback downloads nothing from other servers.
 */
import { retainedAt } from "../../state/releases/history.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import type { Version } from "../../../reconciliation/version.ts";
import { spareStagesAt } from "../../maintenance/gc/tree-recycling.ts";
import type { ImageId, VPath } from "../../../core/model/ids.ts";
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
  if (request.kind === "prepare_stage") return { ...request, kept: retained, hidden };
  return { ...request, comeback: { kept: retained, hidden } };
}
