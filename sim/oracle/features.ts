/** Which messages 0.6.12 understands, and the feature of each other one: those go only to a side that has offered it. */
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

/** Names in the header with which a side of a connection has come. */
export function offered(header: string | undefined): readonly string[] {
  return header === undefined ? [] : header.split(/[\s,]+/);
}

/** Bytes of blocks in one answer, without the feature `long-answers` and with it. */
const BLOCKS_BYTES_MAX = 256 * 1024;
const LONG_BYTES_MAX = 1024 * 1024;

/** Of a request for blocks: the other side would leave out the rest, which then counts as missing there. */
export function judgeBlocksAsked(host: string, bytes: number, theirs: readonly string[]): void {
  if (bytes > LONG_BYTES_MAX)
    throw new Violation("too_many", `${host} requested ${bytes} bytes of blocks at once`);
  if (bytes > BLOCKS_BYTES_MAX && !theirs.includes("long-answers"))
    throw new Violation(
      "not_offered",
      `${host} requested ${bytes} bytes at once, but the peer did not offer long-answers`,
    );
}

/** Members that the feature `index-differences` adds to questions for an index, and to their answers. */
export function judgeIndexMembers(host: string, { type, body }: Frame, theirs: readonly string[]): void {
  if (!type.startsWith("GetIndex") || theirs.includes("index-differences")) return;
  const member = ["sums", "id_only", "difference"].find((name) => body instanceof Map && body.has(name));
  if (member !== undefined)
    throw new Violation(
      "not_offered",
      `${host} sent ${type} with ${member}, but the peer did not offer index-differences`,
    );
}

/** `theirs`: what the other side of the connection has offered. */
export function judgeMessage(host: string, type: string, theirs: readonly string[]): void {
  if (OF_0_6_12.has(type)) return;
  const feature = FEATURE_OF.get(type);
  if (feature !== undefined && theirs.includes(feature)) return;
  const what =
    feature === undefined ? "which belongs to no feature" : `but the peer did not offer ${feature}`;
  throw new Violation("not_offered", `${host} sent ${type}, ${what}`);
}
