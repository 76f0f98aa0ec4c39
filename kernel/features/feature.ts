/**
 * What is spoken beyond the protocol of 0.6.12, each thing by a name. Both sides of a connection offer what they know in its
 * handshake, and a message of a feature goes only to a side that offered it. The meaning of a name never changes.
 */
export const FEATURES = [
  "many-blocks", // many blocks in one question
  "follow", // servers announce their blocks to each other, and a client divides an image among them
  "moved-blocks", // sums by which a server finds blocks of a new file at other places of the old one
  "hooks", // receipts say what hooks of a server have said
  "canary", // some servers try a version first, and the others wait for them
  "times", // when the files of a version were changed on a server
  "long-answers", // answers with many blocks may be four times as long
  "short-listings", // a question for one entry of a listing, or for its newest ones
  "index-differences", // an index travels as its difference to one that the asking side has
] as const;

export type Feature = (typeof FEATURES)[number];

/** Each once, in the order of `FEATURES`. */
export type Features = readonly Feature[];

export function isFeature(name: string): name is Feature {
  return (FEATURES as readonly string[]).includes(name);
}

export function featuresWithout(disabled: Features): Features {
  return FEATURES.filter((feature) => !disabled.includes(feature));
}

/**
 * Whether a message of a feature may go to this side: each sender asks here. A connection says so in its handshake, a peer in its
 * packets; one that has said nothing yet speaks as 0.6.12 does.
 */
export function speaksFeature(
  side: { readonly features: Features | null } | undefined,
  feature: Feature,
): boolean {
  return side?.features?.includes(feature) === true;
}

export function inCommon(ours: Features, theirs: Features): Features {
  return ours.filter((feature) => theirs.includes(feature));
}
