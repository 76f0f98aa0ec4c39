/**
 * Decides whether a server is isolated: out of contact with a majority of its cluster, so that it may miss versions. A server
 * reports this to its watchers, and a watcher derives it from the status pages of an older server.
 *
 * An isolated server cannot distinguish a partition from peers that are down, so it must stay usable.
 */

/** A peer is out of contact after this many of its expected packets are missing. */
const MISSED_PACKETS = 5;
/** In a cluster of any size, some peer sends a packet about once per round. */
const SILENT_ROUNDS_MAX = 20;

type GossipRates = Readonly<Record<"gossipIntervalMs" | "gossipFanout" | "quietFanout", number>>;

/** Returns the silence after which a server with this many peers is out of contact with one of them. */
export function contactTimeoutMs(peers: number, rates: GossipRates): number {
  const roundsPerPacket = peers > rates.gossipFanout ? peers / rates.quietFanout : 1;
  return MISSED_PACKETS * roundsPerPacket * rates.gossipIntervalMs;
}

/** @param silencesMs the time since the last packet from each other server */
export function isIsolated(silencesMs: readonly number[], rates: GossipRates): boolean {
  const { length: peers } = silencesMs;
  const countWithin = (limitMs: number): number => silencesMs.filter((ms) => ms <= limitMs).length;
  const hasMajority = 2 * (countWithin(contactTimeoutMs(peers, rates)) + 1) > peers + 1;
  return peers > 0 && (!hasMajority || countWithin(SILENT_ROUNDS_MAX * rates.gossipIntervalMs) === 0);
}
