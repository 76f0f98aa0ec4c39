/**
 * Withholds versions with large blocks from peers without the `large-blocks` feature, and reports those peers.
 *
 * Such a peer would accept the version, fail to use its index, and retry forever. Listings advertise a version before its index
 * has arrived, so the block size travels with each offer, and the index then confirms or corrects it. A rollback's offer may not
 * state it, and any sender may lie. `serving/serve-indexes.ts` therefore checks the index itself before it sends one.
 */
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { supportsFeature } from "../../../core/features/feature.ts";
import type { ConnId } from "../../../core/model/ids.ts";
import type { Response } from "../../../core/wire/messages/message-types.ts";
import type { Listing, Provenance } from "../../../core/wire/signed-state.ts";
import { peersServing } from "../../../gossip/peer-table.ts";
import { getEntry, headOf } from "../../../reconciliation/catalog.ts";
import { connSupports } from "../../../rpc/connections.ts";
import type { NodeState } from "../../state/node-state.ts";
import { summariseServers } from "./format-server-list.ts";

type SizedListing = Pick<Extract<Response, { type: "GetBaseDir" }>, "listing" | "largeBlocks">;

const REPORTED_PATHS_MAX = 100;

export function mayOffer({ connections }: NodeState, conn: ConnId, version: Provenance): boolean {
  return version.hasLargeBlocks !== true || connSupports(connections, conn, "large-blocks");
}

/** Returns the entries that the remote side may be offered, and the names of those with large blocks. */
export function listingFor(node: NodeState, conn: ConnId, listing: Listing): SizedListing {
  const large =
    node.catalog.largeBlockPaths.size === 0 ? [] : listing.filter(([, state]) => state.hasLargeBlocks);
  if (large.length === 0) return { listing };
  return connSupports(node.connections, conn, "large-blocks")
    ? { listing, largeBlocks: large.map(([name]) => name) }
    : { listing: listing.filter(([, state]) => mayOffer(node, conn, state)) };
}

/** Returns a peer's listing, with the block size in its entries. */
export function listingOfResponse({ listing, largeBlocks }: SizedListing): Listing {
  if (largeBlocks === undefined) return listing;
  const names = new Set(largeBlocks);
  return listing.map(([name, state]) => [name, names.has(name) ? { ...state, hasLargeBlocks: true } : state]);
}

/** Yields a problem for each path whose version some peer cannot store. */
export function* findWithheldVersions(node: NodeState): Generator<readonly [ProblemSubject, Problem]> {
  let count = 0;
  for (const path of node.catalog.largeBlockPaths) {
    if (++count > REPORTED_PATHS_MAX) return;
    const head = headOf(getEntry(node.catalog, path));
    const older = peersServing(node.gossip.view, path).filter(
      (peer) => peer.features !== null && !supportsFeature(peer, "large-blocks"),
    );
    if (head === null || older.length === 0) continue;
    const fields = { ...summariseServers(older), image: head.image };
    yield [`versions of ${path}`, problemOf("large_blocks_unsupported", fields)];
  }
}
