/**
 * Checks protocol feature negotiation: a message that 0.6.12 does not understand may be sent only to a peer that
 * offered its feature.
 */
import type { Frame } from "./frames.ts";
import { Violation } from "./violation.ts";

const OF_0_6_12: ReadonlySet<string> = new Set([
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

const FEATURE_OF: ReadonlyMap<string, string> = new Map([
  ["GetBlocks", "many-blocks"],
  ["Index", "follow"],
  ["Follow", "follow"],
  ["Unfollow", "follow"],
  ["Have", "follow"],
  ["GetSums", "moved-blocks"],
  ["GetTimes", "times"],
]);

/** Parses the feature names from the header that a peer sent when the connection opened. */
export function offered(header: string | undefined): readonly string[] {
  return header === undefined ? [] : header.split(/[\s,]+/);
}

/** Maximum block bytes per response, without and with the `long-answers` feature. */
const BLOCKS_BYTES_MAX = 256 * 1024;
const LONG_BYTES_MAX = 1024 * 1024;

/** Fails if a block request exceeds the peer's size limit, because the peer would truncate its response. */
export function judgeBlocksAsked(host: string, bytes: number, theirs: readonly string[]): void {
  if (bytes > LONG_BYTES_MAX)
    throw new Violation("too_many", `${host} requested ${bytes} bytes of blocks at once`);
  if (bytes > BLOCKS_BYTES_MAX && !theirs.includes("long-answers"))
    throw new Violation(
      "not_offered",
      `${host} requested ${bytes} bytes at once, but the peer did not offer long-answers`,
    );
}

/**
 * Fails if an index request or response uses a field of the `index-differences` feature that the peer did not offer.
 */
export function judgeIndexMembers(host: string, { type, body }: Frame, theirs: readonly string[]): void {
  if (!type.startsWith("GetIndex") || theirs.includes("index-differences")) return;
  const member = ["sums", "id_only", "difference"].find((name) => body instanceof Map && body.has(name));
  if (member !== undefined)
    throw new Violation(
      "not_offered",
      `${host} sent ${type} with ${member}, but the peer did not offer index-differences`,
    );
}

/** Fails if a message type needs a feature that is not in `theirs`, the features that the peer offered. */
export function judgeMessage(host: string, type: string, theirs: readonly string[]): void {
  if (OF_0_6_12.has(type)) return;
  const feature = FEATURE_OF.get(type);
  if (feature !== undefined && theirs.includes(feature)) return;
  const what =
    feature === undefined ? "which belongs to no feature" : `but the peer did not offer ${feature}`;
  throw new Violation("not_offered", `${host} sent ${type}, ${what}`);
}
