/**
 * Checks protocol feature negotiation: a message that 0.6.12 does not understand may be sent only to a peer that
 * offered its feature.
 */
import { DELTA_MESSAGE_TYPES } from "./delta-responses.ts";
import { type DecodedFrame, blockNumbersOf } from "../../frame-decoder.ts";
import { Violation } from "../../violation.ts";
import type { UploadLedger } from "../upload-ledger.ts";
import { expectedBlocksOf, requestedImageOf } from "./expected-blocks.ts";
import { sumBy } from "../../../runner/checking/counters.ts";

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

/** Maximum size of a block request. The second value applies if the peer offers `compression` or `long-answers`. */
const [BLOCKS_MAX, COMPRESSED_BLOCKS_MAX] = [64, 256];
const [BLOCKS_BYTES_MAX, LONG_RESPONSE_BYTES_MAX] = [256 * 1024, 1024 * 1024];

/** Fails if a frame needs a feature that the peer did not offer, or requests more than the peer can decode or return. */
export function checkFeatures(
  host: string,
  { kind, type, body }: DecodedFrame,
  offered: readonly string[],
  ledger: UploadLedger,
): void {
  function requireFeature(feature: string, action: string): void {
    if (!offered.includes(feature))
      throw new Violation("not_offered", `${host} ${action}, but the peer did not offer ${feature}`);
  }
  function checkFields(feature: string, ...fields: readonly string[]): void {
    for (const field of fields)
      if (body instanceof Map && body.has(field)) requireFeature(feature, `sent ${type} with ${field}`);
  }
  // A response repeats the type of its request, and a Byzantine server may request a feature that it has not offered.
  if (kind === "response") checkFields("compression", "length", "held");
  else if (!LEGACY_MESSAGE_TYPES.has(type)) {
    const feature = FEATURE_BY_MESSAGE_TYPE.get(type);
    if (feature === undefined)
      throw new Violation("not_offered", `${host} sent ${type}, which belongs to no feature`);
    requireFeature(feature, `sent ${type}`);
  }
  if (type.startsWith("GetIndex")) checkFields("index-differences", "sums", "id_only", "difference");
  if (kind !== "request" || type !== "GetBlocks") return;
  const [numbers, content] = [blockNumbersOf(body), requestedImageOf(ledger, body)?.content];
  const blocks = content == null ? [] : expectedBlocksOf(content);
  const bytes = sumBy(numbers, (number) => blocks[number]?.length ?? 0);
  const action = `requested ${numbers.length} blocks with ${bytes} bytes at once`;
  if (numbers.length > COMPRESSED_BLOCKS_MAX || bytes > LONG_RESPONSE_BYTES_MAX)
    throw new Violation("too_many", `${host} ${action}`);
  if (numbers.length > BLOCKS_MAX) requireFeature("compression", action);
  if (bytes > BLOCKS_BYTES_MAX) requireFeature("long-answers", action);
}
