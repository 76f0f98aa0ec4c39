/** Reports voters that have no majority, or none to spare. `review.ts` keeps the poll behind these figures current. */
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { compareText } from "../../../core/base/text.ts";
import type { VPath } from "../../../core/model/ids.ts";
import { type Member, majorityOf, unlessDissolved } from "../../../core/model/votes.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { DirectoryVotes } from "../../state/replication/votes.ts";
import { isAmong } from "./epoch-order.ts";
import { isUnusedPair, voterListModeOf } from "./voter-list.ts";

/** A restart or an automatic replacement takes less time than this. */
const REPORT_AFTER_MS = 60_000;

export type VoterTally = {
  readonly size: number;
  /** Null on a server that does not monitor the voters, because it has no seat and reaches a majority. */
  readonly missing: readonly Member[] | null;
};

export function tallyVoters(node: NodeState, key: string): VoterTally {
  const directory = node.votes.directories.get(key);
  const epoch = unlessDissolved(directory?.stored?.epoch);
  if (directory === undefined || epoch === null || isUnusedPair(epoch, voterListModeOf(node, directory)))
    return { size: 0, missing: null };
  const { lastPoll } = directory;
  const isMonitored =
    lastPoll !== null && (lastPoll.noMajority !== null || isAmong(epoch.members, node.config));
  return { size: epoch.members.length, missing: isMonitored ? lastPoll.laggards : null };
}

export function reportMajority(node: NodeState, directory: DirectoryVotes): void {
  const { key } = directory;
  const { mono } = node.now;
  const { size, missing } = tallyVoters(node, key);
  const available = size - (missing?.length ?? 0);
  const isServed = node.directories.paths.has(`/${key}` as VPath);
  const isEndangered = isServed && available < size && available <= majorityOf(size);
  directory.endangeredSince = isEndangered ? (directory.endangeredSince ?? mono) : null;
  if (missing === null || mono - (directory.endangeredSince ?? mono) < REPORT_AFTER_MS)
    return setProblem(node, `voter majority of ${key}`, null);
  const servers = missing.map(({ hostname, name }) => hostname ?? name).toSorted(compareText);
  const fields = { directory: key, servers, total: size };
  setProblem(
    node,
    `voter majority of ${key}`,
    available < majorityOf(size)
      ? problemOf("majority_lost", fields)
      : problemOf("majority_at_risk", { ...fields, mode: voterListModeOf(node, directory) }),
  );
}
