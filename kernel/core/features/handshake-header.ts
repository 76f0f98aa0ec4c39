/**
 * The HTTP header that advertises features in the connection handshake, as a comma-separated list of names.
 *
 * The initiator sends the header, and the acceptor responds with its own. Ciruela 0.6.12 ignores it and sends none, so
 * a side without the header is treated as 0.6.12.
 */
import { FEATURES, type Features } from "./feature.ts";

export const FEATURES_HEADER = "ciruela-features";

const HEADER_LENGTH_MAX = 1_024; // in characters; enough for about fifty feature names
const NAMES_MAX = 64; // any further feature names are ignored
const HEADER_PATTERN = /^[a-z0-9\-, \t]*$/;

/** Formats the header value. Returns an empty string if there are no features, in which case the header is omitted. */
export function formatFeaturesHeader(features: Features): string {
  return features.join(", ");
}

/** Parses the header value and never fails: a malformed value yields no features, and unknown names are ignored. */
export function parseFeaturesHeader(text: string | undefined): Features {
  if (text === undefined || text.length > HEADER_LENGTH_MAX || !HEADER_PATTERN.test(text)) return [];
  const names = text.split(",", NAMES_MAX).map((name) => name.trim());
  return FEATURES.filter((feature) => names.includes(feature));
}

/**
 * Returns the header value for the handshake response, or null to omit it. An initiator that sent none may be ciruela
 * 0.6.12.
 */
export function featuresResponseHeader(requestHeader: string | undefined, ownHeader: string): string | null {
  return requestHeader === undefined || ownHeader === "" ? null : ownHeader;
}
