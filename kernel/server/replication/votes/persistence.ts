/**
 * Loads and saves a voter's state, and sends its responses.
 *
 * The state changes in memory at once, so that concurrent requests see it. A response is sent only after everything
 * that was changed before it is durable. Each directory has one write in flight, and later changes form the next batch.
 */
import type { MonoMs, VPath } from "../../../core/model/ids.ts";
import type { VoteRecord, VoterState } from "../../../core/model/votes.ts";
import type { VoteResponse } from "../../../core/wire/messages/vote-types.ts";
import { type NodeState, requestDisk, logDiskFailure } from "../../state/node-state.ts";
import {
  type DirectoryVotes,
  isDue,
  noUnsavedVotes,
  schedulePollOfVoters,
  type VoterRequest,
} from "../../state/replication/votes.ts";
import { sendErrorResponse, sendResponse } from "../serving/send-response.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { randomVoteId, recordReply } from "./rounds.ts";
import { holdsSeat, seatsOf } from "./epoch-order.ts";
import { hasMorePeersThanSeats } from "./voter-list.ts";
import { encodeVoteRecord } from "../../../storage/database/vote-files.ts";

const LOAD_RETRY_MS = 5_000;

/** A directory whose files have been read. */
export type LoadedVotes = DirectoryVotes & { stored: VoterState };

export function isLoaded(directory: DirectoryVotes): directory is LoadedVotes {
  return directory.stored !== null;
}

export function loadWhenDue(node: NodeState, directory: DirectoryVotes): void {
  if (directory.isLoading) return;
  const hasNewClient = directory.consultations.some(
    ({ startedAt }) => startedAt > (directory.diskError?.at ?? 0),
  );
  if (!hasNewClient && !isDue(node, directory.loadAt)) {
    for (const { from } of directory.inbox.splice(0)) respondWithError(node, directory, from, "disk_failed");
    return;
  }
  const { key } = directory;
  directory.isLoading = true;
  requestDisk(node, { kind: "load_votes", key }, { kind: "load_votes", key, random: randomVoteId(node) });
}

export function handleVotesLoaded(node: NodeState, directory: DirectoryVotes, result: DiskResult): void {
  directory.isLoading = false;
  recordDiskResult(node, directory, result);
  if (!result.ok || result.value.kind !== "votes") {
    directory.loadAt = (node.now.mono + LOAD_RETRY_MS) as MonoMs;
    return;
  }
  const { state, records } = result.value;
  // A snapshot of a whole machine keeps the token, and only its machine ID shows that it is a copy.
  const isSeated =
    state.epoch !== null &&
    holdsSeat(seatsOf(state.epoch), { machine: node.config.machine, token: state.token });
  directory.stored = isSeated ? state : { ...state, activeIn: null };
  directory.hasDurableEpoch = state.epoch !== null;
  directory.loadAt = node.now.mono;
  for (const record of records) directory.records.set(record.path, record);
  // A founder polls every server and then sends it the list, so a search of their own would only add connections.
  const isPolledByFounder =
    state.epoch === null && directory.inbox.some(({ request }) => request.epoch === null);
  if (!isPolledByFounder || !hasMorePeersThanSeats(node))
    schedulePollOfVoters(node.votes, directory, node.now.mono);
}

export function putRecord(directory: DirectoryVotes, record: VoteRecord): void {
  if (!directory.records.has(record.path)) directory.sortedPaths = null;
  directory.records.set(record.path, record);
  directory.unsaved.paths.add(record.path);
}

export function deleteRecord(directory: DirectoryVotes, path: VPath): void {
  directory.records.delete(path);
  directory.activity.delete(path);
  directory.sortedPaths = null;
  directory.unsaved.paths.add(path);
}

export function updateVoterState(directory: LoadedVotes, changes: Partial<VoterState>): void {
  directory.stored = { ...directory.stored, ...changes };
  directory.unsaved.hasState = true;
}

function hasUnsavedChanges({ unsaved }: DirectoryVotes): boolean {
  return unsaved.hasState || unsaved.paths.size > 0;
}

export function respondWhenDurable(
  node: NodeState,
  directory: DirectoryVotes,
  to: VoterRequest["from"],
  response: VoteResponse,
): void {
  const batch = hasUnsavedChanges(directory) ? directory.unsaved : directory.saving;
  if (batch === null) respond(node, directory, to, response);
  else batch.responses.push({ to, response });
}

/** Writes the unsaved changes. After a disk error, it tries again only when a response waits for them. */
export function saveChanges(node: NodeState, directory: LoadedVotes): void {
  const { key, unsaved, stored } = directory;
  if (directory.saving !== null || !hasUnsavedChanges(directory)) return;
  if (directory.diskError !== null && unsaved.responses.length === 0) return;
  unsaved.hasEpoch = stored.epoch !== null;
  directory.saving = unsaved;
  directory.unsaved = noUnsavedVotes();
  const records = [...unsaved.paths]
    .flatMap((path) => directory.records.get(path) ?? [])
    .map(encodeVoteRecord);
  const deleted = [...unsaved.paths].filter((path) => !directory.records.has(path));
  requestDisk(
    node,
    { kind: "save_votes", key },
    { kind: "save_votes", key, records, deleted, state: unsaved.hasState ? stored : null },
  );
}

export function handleVotesSaved(node: NodeState, directory: DirectoryVotes, result: DiskResult): void {
  const { saving, unsaved } = directory;
  if (saving === null) return;
  directory.saving = null;
  recordDiskResult(node, directory, result);
  if (result.ok) {
    directory.hasDurableEpoch = saving.hasEpoch;
    for (const { to, response } of saving.responses) respond(node, directory, to, response);
    return;
  }
  for (const path of saving.paths) unsaved.paths.add(path);
  unsaved.hasState ||= saving.hasState;
  for (const { to } of saving.responses) respondWithError(node, directory, to, result.code);
}

function recordDiskResult(node: NodeState, directory: DirectoryVotes, result: DiskResult): void {
  directory.diskError = result.ok ? null : { code: result.code, at: node.now.mono };
  if (!result.ok) logDiskFailure(node, "votes", result);
}

function respond(
  node: NodeState,
  directory: DirectoryVotes,
  to: VoterRequest["from"],
  response: VoteResponse,
): void {
  if ("round" in to) recordReply(node, directory, to.round, null, { kind: "response", response });
  else sendResponse(node, to.requester, { type: "Vote", ...response });
}

export function respondWithError(
  node: NodeState,
  directory: DirectoryVotes,
  to: VoterRequest["from"],
  code: string,
): void {
  if ("round" in to) recordReply(node, directory, to.round, null, { kind: "failed" });
  else sendErrorResponse(node, to.requester, code);
}
