/**
 * Compares the index that a server sends with the expected one. If the last line of an index is not the hash of the rest, its
 * entries are still compared, to tell a changed id from changed entries; they are used for nothing else.
 */
import type { ImageId } from "../ids.ts";
import { type Difference, differencesBetween } from "../index/difference.ts";
import type { PackedIndex } from "../index/packed.ts";
import { parseIndex } from "../index/parse.ts";
import type { Reading } from "./reader.ts";
import { isObstacle } from "./server-page.ts";
import type { Holding, Surveyed } from "./survey.ts";
import { byteString, fromHex } from "../text.ts";

export type Expectation = { readonly image: ImageId; readonly index: PackedIndex | null };

export type Finding =
  /** A sound index of another image. */
  | { readonly kind: "wrong_image"; readonly image: ImageId; readonly differences: readonly Difference[] }
  /** The entries that are expected, under an id that is not theirs. */
  | { readonly kind: "wrong_id"; readonly detail: string }
  /** No index, or one that its own last line denies. */
  | { readonly kind: "corrupt_index"; readonly detail: string; readonly differences: readonly Difference[] }
  /** The server lists another image than it sends. */
  | { readonly kind: "not_as_listed"; readonly detail: string }
  | { readonly kind: "not_signed" }
  | { readonly kind: "absent" }
  /** It has no directory for the path, and so it lacks nothing. */
  | { readonly kind: "not_configured" }
  /** It has another image or none, and is downloading the expected one. */
  | { readonly kind: "arriving"; readonly detail: string }
  /** No answer, or not in time: nothing is known. */
  | { readonly kind: "silent"; readonly detail: string };

/**
 * The reading of a server that responds only through a relay; null for any other. An audit verifies the index that the server itself
 * sends, and a relay could misreport it. Its address is not tried either, because another machine may respond there.
 */
export function readingOfRelayed({ address, relayedBy, isMisrouted }: Surveyed): Reading | null {
  if (relayedBy !== undefined) {
    const detail = `not verified: its response was relayed by ${relayedBy}, and an audit accepts only the index that the server itself sends; run the audit where ${address} can be reached`;
    return { ok: false, code: "unreachable", detail };
  }
  return isMisrouted === true
    ? { ok: false, code: "unreachable", detail: `another machine responds at ${address}` }
    : null;
}

/** Null when it is what is expected. */
export function findingOf(expected: Expectation, reading: Reading): Finding | null {
  if (reading.ok) {
    const { index } = reading;
    if (index.image === expected.image) return null;
    return { kind: "wrong_image", image: index.image, differences: differencesTo(expected, index) };
  }
  const { code, detail } = reading;
  switch (code) {
    case "nothing_there":
      return { kind: "absent" };
    case "not_signed":
      return { kind: "not_signed" };
    case "not_as_listed":
      return { kind: "not_as_listed", detail };
    case "index_invalid":
      return ofInvalid(expected, detail, reading.text ?? null);
    default:
      return { kind: "silent", detail: detail === "" ? code : detail };
  }
}

/**
 * The finding after a look at what servers report. A server that downloads the missing image, or waits for it while others
 * download it, does not differ. One that reports a problem that keeps the image away does, and so does one with a wrong index.
 *
 * @param named  the image that the user expects; null: whatever is the newest
 */
export function judged(
  finding: Finding | null,
  server: Surveyed,
  named: ImageId | null,
  all: readonly Surveyed[],
): Finding | null {
  const lacksDirectory = finding?.kind === "absent" || server.relayedBy !== undefined;
  if (server.isConfigured === false && lacksDirectory) return { kind: "not_configured" };
  if (finding !== null && !MAY_ARRIVE.includes(finding.kind)) return finding;
  if (server.problems.some(isObstacle)) return finding;
  const isWanted = ({ image, state }: Holding): boolean =>
    state === "downloading" && (named === null || image === named);
  const own = server.holdings.find(isWanted);
  if (own !== undefined && (finding !== null || named === null))
    return { kind: "arriving", detail: `downloading ${own.image}` };
  const elsewhere = all.flatMap(({ holdings }) => holdings).find(isWanted);
  if (finding === null || elsewhere === undefined || !isBefore(server, elsewhere)) return finding;
  return { kind: "arriving", detail: `other servers are downloading ${elsewhere.image}` };
}

/** The image that a server downloads although one of its problems keeps it away. */
export function stalledAt({ holdings, problems }: Surveyed): ImageId | null {
  const stands = ({ path, state }: Holding): boolean =>
    state === "downloading" && problems.some(({ about }) => about === `download ${path}`);
  return holdings.find(stands)?.image ?? null;
}

/** Why there is nothing to compare: no server that answers has or downloads an image, or serves the directory. */
export function nowhere(
  rows: readonly { readonly server: Surveyed; readonly finding: Finding | null }[],
): "absent" | "not_configured" | null {
  const heard = rows.filter(({ finding }) => finding?.kind !== "silent");
  const serving = heard.filter(({ finding }) => finding?.kind !== "not_configured");
  if (serving.some(({ server, finding }) => finding?.kind !== "absent" || stalledAt(server) !== null))
    return null;
  return serving.length > 0 ? "absent" : heard.length > 0 ? "not_configured" : null;
}

const MAY_ARRIVE: readonly Finding["kind"][] = ["wrong_image", "not_as_listed", "absent"];

/** It lists nothing, or only what was signed before that. */
function isBefore({ holdings }: Surveyed, { since }: Holding): boolean {
  return holdings.every((each) => each.since < since);
}

/**
 * Whether servers have different images, or one is changing: a moment later they may agree. What all of them have stays as
 * it is.
 */
export function mayBeChanging(findings: readonly (Finding | null)[]): boolean {
  const counted = findings.filter((each) => each?.kind !== "not_configured");
  const images = counted.map((each) => (each?.kind === "wrong_image" ? each.image : (each?.kind ?? "ok")));
  const changing = counted.some((each) => each !== null && MAY_ARRIVE.includes(each.kind));
  return changing && (images.includes("not_as_listed") || new Set(images).size > 1);
}

/**
 * The expected image when the user names none: the version with the newest signature, preferably of a known key; of equal
 * ones that with the smaller id. Null when no server has sent a valid index.
 */
export function expectationOf(readings: readonly Reading[]): Expectation | null {
  const sound = readings.filter((each) => each.ok);
  const [best] = sound.toSorted(
    (a, b) =>
      Math.min(1, b.origin.signers.length) - Math.min(1, a.origin.signers.length) ||
      (b.origin.timestamp ?? 0) - (a.origin.timestamp ?? 0) ||
      (a.index.image < b.index.image ? -1 : 1),
  );
  return best === undefined ? null : { image: best.index.image, index: best.index };
}

function ofInvalid(expected: Expectation, detail: string, text: Uint8Array | null): Finding {
  const claimed = text === null ? null : claimedBy(text);
  if (claimed === null || expected.index === null) return { kind: "corrupt_index", detail, differences: [] };
  const differences = differencesTo(expected, claimed);
  return differences.length === 0
    ? { kind: "wrong_id", detail }
    : { kind: "corrupt_index", detail, differences };
}

function differencesTo({ index }: Expectation, found: PackedIndex): readonly Difference[] {
  return index === null ? [] : differencesBetween(index, found);
}

const DIGITS = /^[0-9a-f]{64}$/;

/** The entries of an index whose last line is taken for true. */
function claimedBy(text: Uint8Array): PackedIndex | null {
  const footer = byteString(text.subarray(-65, -1));
  if (!DIGITS.test(footer)) return null;
  const parsed = parseIndex(text, { image: null, anyBlockBytes: true }, () => fromHex(footer));
  return parsed.ok ? parsed.value : null;
}
