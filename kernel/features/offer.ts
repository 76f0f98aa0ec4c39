/**
 * The HTTP header that advertises features in the connection handshake, as a comma-separated list of names.
 *
 * The initiator sends the header, and the acceptor responds with its own. Ciruela 0.6.12 ignores it and sends none, so
 * a side without the header is treated as 0.6.12.
 */
import { FEATURES, type Features } from "./feature.ts";

export const FEATURES_HEADER = "ciruela-features";

const OFFER_LENGTH_MAX = 1_024; // in characters; enough for about fifty feature names
const NAMES_MAX = 64; // any further feature names are ignored
const OFFER = /^[a-z0-9\-, \t]*$/;

/** Formats the header value. Returns an empty string if there are no features, in which case the header is omitted. */
export function printOffer(features: Features): string {
  return features.join(", ");
}

/** Parses the header value and never fails: a malformed value yields no features, and unknown names are ignored. */
export function parseOffer(text: string | undefined): Features {
  if (text === undefined || text.length > OFFER_LENGTH_MAX || !OFFER.test(text)) return [];
  const names = text.split(",", NAMES_MAX).map((name) => name.trim());
  return FEATURES.filter((feature) => names.includes(feature));
}

/**
 * Returns the header value for the handshake response, or null to omit it. An initiator that sent none may be ciruela
 * 0.6.12.
 */
export function answerTo(offer: string | undefined, own: string): string | null {
  return offer === undefined || own === "" ? null : own;
}
