/**
 * Checks protocol feature negotiation: a message that 0.6.12 does not understand may be sent only to a peer that
 * offered its feature.
 */
import { DELTA_MESSAGE_TYPES } from "./delta-responses.ts";
import { cborFieldOf, type DecodedFrame } from "./frame-decoder.ts";
import { Violation } from "../violation.ts";

const LEGACY_MESSAGE_TYPES: ReadonlySet<string> = new Set([
  "AppendDir",
  "ReplaceDir",
  "GetIndex",
  "GetIndexAt",
  "GetBlock",
  "GetBaseDir",
  "PublishImage",
  "ReceivedImage",
  "AbortedImage",
  "Error",
]);

const FEATURE_BY_MESSAGE_TYPE: ReadonlyMap<string, string> = new Map([
  ["GetBlocks", "many-blocks"],
  ["Index", "follow"],
  ["Follow", "follow"],
  ["Unfollow", "follow"],
  ["Have", "follow"],
  ["GetSums", "moved-blocks"],
  ...DELTA_MESSAGE_TYPES.map((type) => [type, "block-deltas"] as const),
  ["GetTimes", "times"],
  ["Vote", "votes"],
  ["Outcome", "votes"],
  ["Compression", "compression"],
]);

/** Parses the feature names from the header that a peer sent when the connection opened. */
export function parseOfferedFeatures(header: string | undefined): readonly string[] {
  return header === undefined ? [] : header.split(/[\s,]+/);
}

/**
 * Maximum bytes of block data in one response. The second constant applies instead if the peer supports the
 * `long-answers` feature.
 */
const BLOCKS_BYTES_MAX = 256 * 1024;
const LONG_RESPONSE_BYTES_MAX = 1024 * 1024;

/** Fails if a block request exceeds the peer's size limit, because the peer would truncate its response. */
export function checkBlockRequestSize(host: string, bytes: number, peerFeatures: readonly string[]): void {
  if (bytes > LONG_RESPONSE_BYTES_MAX)
    throw new Violation("too_many", `${host} requested ${bytes} bytes of blocks at once`);
  if (bytes > BLOCKS_BYTES_MAX && !peerFeatures.includes("long-answers"))
    throw new Violation(
      "not_offered",
      `${host} requested ${bytes} bytes at once, but the peer did not offer long-answers`,
    );
}

/** Fails if a block request names more blocks than the peer can decode. */
export function checkBlockRequestCount(
  host: string,
  { body }: DecodedFrame,
  peerFeatures: readonly string[],
): void {
  const numbers = cborFieldOf(body, "blocks");
  const count = numbers instanceof Uint8Array ? numbers.length / 4 : 0;
  if (count > 256) throw new Violation("too_many", `${host} requested ${count} blocks at once`);
  if (count > 64 && !peerFeatures.includes("compression"))
    throw new Violation(
      "not_offered",
      `${host} requested ${count} blocks at once, but the peer did not offer compression`,
    );
}

/**
 * Fails if an index request or response uses a field of the `index-differences` feature that the peer did not offer.
 */
export function checkIndexFields(
  host: string,
  { type, body }: DecodedFrame,
  peerFeatures: readonly string[],
): void {
  if (!type.startsWith("GetIndex") || peerFeatures.includes("index-differences")) return;
  const field = ["sums", "id_only", "difference"].find((name) => body instanceof Map && body.has(name));
  if (field !== undefined)
    throw new Violation(
      "not_offered",
      `${host} sent ${type} with ${field}, but the peer did not offer index-differences`,
    );
}

/** Fails if a response uses a field of the `compression` feature that the peer did not offer. */
export function checkCompressionFields(
  host: string,
  { type, body }: DecodedFrame,
  peerFeatures: readonly string[],
): void {
  if (peerFeatures.includes("compression")) return;
  const field = ["length", "held"].find((name) => body instanceof Map && body.has(name));
  if (field !== undefined)
    throw new Violation(
      "not_offered",
      `${host} sent ${type} with ${field}, but the peer did not offer compression`,
    );
}

/** Fails if a message type needs a feature that is not in `peerFeatures`, the features that the peer offered. */
export function checkMessageFeature(host: string, type: string, peerFeatures: readonly string[]): void {
  if (LEGACY_MESSAGE_TYPES.has(type)) return;
  const feature = FEATURE_BY_MESSAGE_TYPE.get(type);
  if (feature !== undefined && peerFeatures.includes(feature)) return;
  const reason =
    feature === undefined ? "which belongs to no feature" : `but the peer did not offer ${feature}`;
  throw new Violation("not_offered", `${host} sent ${type}, ${reason}`);
}
