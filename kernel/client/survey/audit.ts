/**
 * Audit rules: compares the index that each server sends with the expected one, and classifies the difference.
 *
 * The last line of an index is the hash of the preceding lines, which is the image ID. If that hash is wrong we still
 * compare the entries, to distinguish an altered ID from altered entries. Such unverified entries must not be used for
 * anything else.
 */
import type { ImageId } from "../../core/model/ids.ts";
import { type TreeDifference, differencesBetween } from "../../core/index/trees/difference.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { parseIndex } from "../../core/index/format/parse.ts";
import type { ReadResult } from "../read/reader.ts";
import { blocksDownloads, concernsUnlistedFiles } from "../../boundary/status/problem-symptoms.ts";
import type { ServerHolding, SurveyedServer } from "./survey.ts";
import { byteString, fromHex } from "../../core/base/text.ts";
import { isSameTree } from "../../core/index/trees/same-tree.ts";
import { ownTreeOf } from "../../core/index/retain-manifest.ts";

/** The image that every server should have, and its index if that is known. */
export type AuditExpectation = {
  readonly image: ImageId;
  readonly index: PackedIndex | null;
  /** True if the index is that of a source directory, which has no retained files. */
  readonly isBuild?: boolean;
};

/** The way in which a server differs from the expected image. */
export type AuditFinding =
  /** The server sent a valid index of a different image. */
  | { readonly kind: "wrong_image"; readonly image: ImageId; readonly differences: readonly TreeDifference[] }
  /** The index has the expected entries, but its image ID does not match them. */
  | { readonly kind: "wrong_id"; readonly detail: string }
  /** The response is not an index, or does not match the hash on its last line. */
  | {
      readonly kind: "corrupt_index";
      readonly detail: string;
      readonly differences: readonly TreeDifference[];
    }
  /** The server's listing names a different image than the index that it sent. */
  | { readonly kind: "not_as_listed"; readonly detail: string }
  | { readonly kind: "not_signed" }
  | { readonly kind: "absent" }
  /** The server is not configured for the path, so it is not expected to have the image. */
  | { readonly kind: "not_configured" }
  /** The server does not have the expected image yet, but is downloading it, or verifying its files. */
  | { readonly kind: "arriving"; readonly detail: string }
  /** The server lists no version, but may have files that it cannot identify. */
  | { readonly kind: "unknown" }
  /** The server did not respond in time, so its state is unknown. */
  | { readonly kind: "silent"; readonly detail: string };

/**
 * Returns an `unreachable` result for a server that cannot be contacted directly, and null for any other server.
 *
 * An audit verifies the index that the server itself sends, because a relay could misreport it. We do not try the
 * server's address either, because a different machine may respond there.
 */
export function resultForRelayedServer({
  address,
  relayedBy,
  isMisrouted,
}: SurveyedServer): ReadResult | null {
  if (relayedBy !== undefined) {
    const detail = `not verified: its response was relayed by ${relayedBy}, and an audit accepts only the index that the server itself sends; run the audit where ${address} can be reached`;
    return { ok: false, code: "unreachable", detail };
  }
  return isMisrouted === true
    ? { ok: false, code: "unreachable", detail: `another machine responds at ${address}` }
    : null;
}

/** Compares one server's index with the expected image. Returns null if they match. */
export function auditServerIndex(expected: AuditExpectation, result: ReadResult): AuditFinding | null {
  if (result.ok) {
    const { index } = result;
    if (index.image === expected.image) return null;
    return { kind: "wrong_image", image: index.image, differences: differencesTo(expected, index) };
  }
  const { code, detail } = result;
  switch (code) {
    case "nothing_there":
      return { kind: "absent" };
    case "not_signed":
      return { kind: "not_signed" };
    case "not_as_listed":
      return { kind: "not_as_listed", detail };
    case "index_invalid":
      return classifyInvalidIndex(expected, detail, result.text ?? null);
    default:
      return { kind: "silent", detail: detail === "" ? code : detail };
  }
}

/**
 * Adjusts a finding using the downloads and problems that servers report.
 *
 * A server that is downloading the expected image, or waiting while other servers download it, is classified as
 * "arriving". The finding stands if the server reports a problem that blocks the download, or if its index is invalid.
 *
 * @param expectedImage the image that the user expects, or null for the newest one
 */
export function adjustFinding(
  finding: AuditFinding | null,
  server: SurveyedServer,
  expectedImage: ImageId | null,
  all: readonly SurveyedServer[],
): AuditFinding | null {
  const isAbsentOrRelayed = finding?.kind === "absent" || server.relayedBy !== undefined;
  if (server.isConfigured === false && isAbsentOrRelayed) return { kind: "not_configured" };
  if (finding !== null && !TRANSIENT_FINDINGS.includes(finding.kind)) return finding;
  // The index comes from the server's database, so it proves nothing about a tree that has not been identified.
  if (finding === null && server.holdings.some(({ isVerifying }) => isVerifying))
    return {
      kind: "arriving",
      detail: "verifying its files, which may be another version's, as after a restore",
    };
  if (finding?.kind === "absent" && server.problems.some(concernsUnlistedFiles)) return { kind: "unknown" };
  if (server.problems.some(blocksDownloads)) return finding;
  const isWanted = ({ image, state }: ServerHolding): boolean =>
    state === "downloading" && (expectedImage === null || image === expectedImage);
  const ownDownload = server.holdings.find(isWanted);
  if (ownDownload !== undefined && (finding !== null || expectedImage === null))
    return { kind: "arriving", detail: `downloading ${ownDownload.image}` };
  const otherDownload = all.flatMap(({ holdings }) => holdings).find(isWanted);
  if (finding === null || otherDownload === undefined || !hasOnlyOlderVersions(server, otherDownload))
    return finding;
  return { kind: "arriving", detail: `other servers are downloading ${otherDownload.image}` };
}

/** Returns the image that the server is downloading if it reports a problem with that download, and otherwise null. */
export function stalledImageOf({ holdings, problems }: SurveyedServer): ImageId | null {
  const isStalled = ({ path, state }: ServerHolding): boolean =>
    state === "downloading" && problems.some(({ about }) => about === `download ${path}`);
  return holdings.find(isStalled)?.image ?? null;
}

/**
 * Returns why there is nothing to audit: no responding server has an image, or none is configured for the path.
 * Otherwise null.
 */
export function reasonNothingToAudit(
  rows: readonly { readonly server: SurveyedServer; readonly finding: AuditFinding | null }[],
): "absent" | "not_configured" | null {
  const responding = rows.filter(({ finding }) => finding?.kind !== "silent");
  const serving = responding.filter(({ finding }) => finding?.kind !== "not_configured");
  if (serving.some(({ server, finding }) => finding?.kind !== "absent" || stalledImageOf(server) !== null))
    return null;
  return serving.length > 0 ? "absent" : responding.length > 0 ? "not_configured" : null;
}

const TRANSIENT_FINDINGS: readonly AuditFinding["kind"][] = ["wrong_image", "not_as_listed", "absent"];

/** Returns true if every version that the server lists was signed before the given one. */
function hasOnlyOlderVersions({ holdings }: SurveyedServer, { since }: ServerHolding): boolean {
  return holdings.every((each) => each.since < since);
}

/**
 * Returns true if the findings may be transient, because the servers disagree or one is switching versions. If all
 * servers have the same unexpected image, a retry would not change the result.
 */
export function mayBeChanging(findings: readonly (AuditFinding | null)[]): boolean {
  const counted = findings.filter((each) => each?.kind !== "not_configured");
  const images = counted.map((each) => (each?.kind === "wrong_image" ? each.image : (each?.kind ?? "ok")));
  const changing = counted.some((each) => each !== null && TRANSIENT_FINDINGS.includes(each.kind));
  return changing && (images.includes("not_as_listed") || new Set(images).size > 1);
}

/**
 * Chooses the expected image when the user names none. Versions signed by a known key come first, then the newest
 * signature, then the smaller image ID. Returns null if no server sent a valid index.
 */
export function chooseExpectedImage(results: readonly ReadResult[]): AuditExpectation | null {
  const valid = results.filter((each) => each.ok);
  const [best] = valid.toSorted(
    (a, b) =>
      Math.min(1, b.provenance.signers.length) - Math.min(1, a.provenance.signers.length) ||
      (b.provenance.timestamp ?? 0) - (a.provenance.timestamp ?? 0) ||
      (a.index.image < b.index.image ? -1 : 1),
  );
  return best === undefined ? null : { image: best.index.image, index: best.index };
}

function classifyInvalidIndex(
  expected: AuditExpectation,
  detail: string,
  text: Uint8Array | null,
): AuditFinding {
  const claimed = text === null ? null : parseUnverifiedIndex(text);
  if (claimed === null || expected.index === null) return { kind: "corrupt_index", detail, differences: [] };
  const differences = differencesTo(expected, claimed);
  return differences.length === 0
    ? { kind: "wrong_id", detail }
    : { kind: "corrupt_index", detail, differences };
}

function differencesTo({ index, isBuild }: AuditExpectation, found: PackedIndex): readonly TreeDifference[] {
  return index === null ? [] : differencesBetween(index, isBuild === true ? ownTreeOf(found) : found);
}

const IMAGE_ID_PATTERN = /^[0-9a-f]{64}$/;

/** Parses an index without verifying the hash on its last line. Returns null if the index is malformed. */
function parseUnverifiedIndex(text: Uint8Array): PackedIndex | null {
  const footer = byteString(text.subarray(-65, -1));
  if (!IMAGE_ID_PATTERN.test(footer)) return null;
  const parsed = parseIndex(text, { image: null, anyBlockBytes: true }, () => fromHex(footer));
  return parsed.ok ? parsed.value : null;
}

/** Returns the newest image that consists of the expected build and retained files, or null if no server has one. */
export function findImageOfBuild(
  { image, index, isBuild }: AuditExpectation,
  results: readonly ReadResult[],
): AuditExpectation | null {
  if (isBuild !== true || index === null) return null;
  const found = chooseExpectedImage(
    results.filter((each) => each.ok && isSameTree(ownTreeOf(each.index), index)),
  );
  return found && { ...found, isBuild: found.image === image };
}
