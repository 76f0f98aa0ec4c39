/**
 * Drafts the upload record of a conditional change while it is being reserved, on the entry server and on each voter.
 * This hides one of the record's two flushes behind those of the vote.
 *
 * A draft is only an optimisation. Storage uses it if it is complete and equals the final record, so the result of its
 * request does not matter. A path has at most one draft, which is deleted if its version does not arrive soon.
 */
import { directoryAt } from "../../../boundary/config.ts";
import { type MonoMs, type VPath, keyOf } from "../../../core/model/ids.ts";
import { randomHex } from "../../../gossip/address-aliases.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import { compareVersions, rankOf, stateOf, type Version } from "../../../reconciliation/version.ts";
import { withProvenance } from "../../../reconciliation/version-role.ts";
import type { DiskRequest } from "../../../storage/disk-requests.ts";
import { localVersionOf } from "../../releases/history/restore.ts";
import { type NodeState, requestDisk } from "../../state/node-state.ts";
import { isRescanning } from "../../state/maintenance/directories.ts";

const DRAFT_LIFETIME_MS = 2_000;

/** Drafts the record of a new image, unless it would delay or displace a change that is already under way. */
export function draftRecord(node: NodeState, path: VPath, version: Version): void {
  const { drafts, queues } = node.admission;
  const { committed, pending } = getEntry(node.catalog, path);
  const root = directoryAt(node.config, path)?.root;
  if (root === undefined || committed === null || committed.image === version.image) return;
  if (pending !== null || queues.has(path) || drafts.has(path) || isRescanning(node.directories, keyOf(path)))
    return;
  if (drafts.size >= node.config.limits.pendingUploadsMax) return;
  const [place, stage] = [{ path, root }, randomHex(node.runtime.prng, 1)];
  const expiresAt = (node.now.mono + DRAFT_LIFETIME_MS) as MonoMs;
  drafts.set(path, { place, version: rankOf(version), stage, expiresAt });
  const state = stateOf(withProvenance(localVersionOf(node, path, version.image), version, committed));
  requestDraft(node, { place, record: { state, stage, mode: "replace" } });
}

/** Returns the stage ID in the draft of this version, or null. The write of the upload record then takes over the file. */
export function claimDraft(node: NodeState, path: VPath, version: Version): string | null {
  const draft = node.admission.drafts.get(path);
  if (draft === undefined) return null;
  node.admission.drafts.delete(path);
  if (compareVersions(draft.version, version) === 0) return draft.stage;
  requestDraft(node, { place: draft.place, record: null });
  return null;
}

export function discardExpiredDrafts(node: NodeState): void {
  for (const [path, { place, expiresAt }] of node.admission.drafts) {
    if (node.now.mono < expiresAt) continue;
    node.admission.drafts.delete(path);
    requestDraft(node, { place, record: null });
  }
}

function requestDraft(node: NodeState, fields: Omit<DiskRequest<"draft_record">, "kind">): void {
  requestDisk(node, { kind: "draft_record" }, { kind: "draft_record", ...fields });
}
