/** Protocol feature negotiation, which lets us extend the protocol and still interoperate with ciruela 0.6.12. */

/**
 * The named extensions to the 0.6.12 protocol. Each side advertises its features in the connection handshake, and a
 * feature's messages are only sent to a side that advertised it. The meaning of a name must never change.
 */
export const FEATURES = [
  "many-blocks", // one request can fetch many blocks
  "follow", // servers announce their blocks to each other, and a client splits its upload among them
  "moved-blocks", // weak checksums let an older server find blocks that have moved within a file
  "hooks", // receipts include the results of the server's hooks
  "canary", // canary releases: some servers try a version first while the others wait
  "times", // a server reports the modification times of a version's files
  "long-answers", // multi-block responses may be four times as large
  "short-listings", // partial listings: request a single entry or only the newest entries
  "index-differences", // an index is sent as a delta against one that the requester already has
  "compression", // responses that carry indexes or blocks may be compressed with brotli
  "block-deltas", // a server rebuilds blocks from pieces of its old version, and fetches only the rest
  "votes", // a conditional change is reserved at a majority of voters before it is published
  "disk-reports", // a client is notified of a server whose disk keeps refusing a version
  "membership", // epochs have a cluster ID, travel with versions, and can be changed by `ciruela voters`
  "delta-recipes", // a server reuses the block deltas that a peer with the same old version has found
  "records", // signed records: annotations, a replicated log, deletion, expiry and approvals
  "reset", // a client clears the state of its uploads, and reuses the connection
  "small-changes", // a small change travels with its offer, and the voters' receipts decide it
  "watch", // a server pushes the versions of the paths that a client watches
  "multiplex", // one connection carries all of a client's uploads, reads, watches and status pages
  "early-offers", // a client offers a reserved change to other servers before the first one has stored it
  "large-blocks", // an index may have blocks of 1 MiB
] as const;

export type Feature = (typeof FEATURES)[number];

/** A set of features, without duplicates and in the order of `FEATURES`. */
export type Features = readonly Feature[];

export function isFeature(name: string): name is Feature {
  return (FEATURES as readonly string[]).includes(name);
}

export function featuresWithout(disabled: Features): Features {
  return FEATURES.filter((feature) => !disabled.includes(feature));
}

/**
 * Returns true if the remote side supports `feature`. Check this before sending any of the feature's messages.
 * Connections advertise features in their handshake, and peers in their gossip packets. A side that has advertised
 * nothing yet is treated as ciruela 0.6.12.
 */
export function supportsFeature(
  remote: { readonly features: Features | null } | undefined,
  feature: Feature,
): boolean {
  return remote?.features?.includes(feature) === true;
}

export function commonFeatures(ours: Features, theirs: Features): Features {
  return ours.filter((feature) => theirs.includes(feature));
}
