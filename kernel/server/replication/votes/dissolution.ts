/**
 * Dissolves an unused voter list when its cluster shrinks to two servers, which then work like a pair that never had one.
 *
 *   list of three -> ordinary successor with one member -> that member elects an empty list instead of joining
 *
 * The ordinary successor seals a majority of the previous voters, so that no change can be reserved any more. If they have no
 * records either, none ever was. The only member has not voted, and once it has accepted the empty list it never will.
 *
 * The decision is made once, at the handover. A member that has started to vote keeps its list.
 */
import type { Epoch } from "../../../core/model/votes.ts";
import { isPeerListComplete, listedEntriesOf, serverAt } from "../../cluster/membership/roster.ts";
import { settingsOf } from "../../../boundary/config.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { DirectoryVotes } from "../../state/replication/votes.ts";
import { holdsSeat } from "./epoch-order.ts";
import type { PollSummary } from "./poll-summary.ts";
import { voterListModeOf } from "./voter-list.ts";

/** Returns true if no user has chosen or used this server's list, and DNS does not decide the size of its cluster. */
export function supportsDissolution(node: NodeState, directory: DirectoryVotes): boolean {
  return (
    directory.records.size === 0 &&
    voterListModeOf(node, directory) === "automatic" &&
    settingsOf(node.config.settings, directory.key).voterCount === undefined &&
    hasOneLinePerServer(node)
  );
}

function hasOneLinePerServer(node: NodeState): boolean {
  if (!isPeerListComplete(node)) return false;
  for (const { isDelisted } of node.gossip.view.listed.values()) if (isDelisted) return false;
  const servers = new Map<string, string>();
  return listedEntriesOf(node).every((entry) => {
    const server = serverAt(node, entry);
    if (server === null) return true;
    const earlier = servers.get(entry.name) ?? server;
    servers.set(entry.name, server);
    return earlier === server;
  });
}

/** Returns true if we are about to become the only voter of a pair, and every response so far supports a dissolution. */
export function isDissolutionPossible(poll: PollSummary): boolean {
  const { self, epoch, voters, configured, listedCount, duplicates, responses } = poll;
  return (
    isHandoverToOne(epoch) &&
    voters.every(({ machine, state }) => machine === self && state === "joining") &&
    configured.length === 2 &&
    listedCount === 2 &&
    duplicates.size === 0 &&
    responses.every(({ result }) => result.kind === "status" && result.member?.supportsDissolution === true)
  );
}

/** Returns true if the pair and every previous voter have consented. A voter with a new database cannot speak for its seat. */
export function isDissolutionAgreed(poll: PollSummary): boolean {
  const { epoch, configured, responses } = poll;
  return (
    isDissolutionPossible(poll) &&
    configured.every(({ response }) => response?.isListed === true && response.epochId === epoch?.id) &&
    epoch?.previous?.members.every((seat) => responses.some((each) => holdsSeat([seat], each))) === true
  );
}

/** Returns true for an epoch whose only member may dissolve it. */
export function isHandoverToOne(epoch: Epoch | null): boolean {
  return epoch?.members.length === 1 && !epoch.isForced && epoch.cluster !== null;
}
