/**
 * Decides whether to accept a candidate index: the server's listing must name its image, and the listed signatures are
 * verified against the trusted keys.
 *
 *   listing -> `/downloading/` page, if the listing names another image -> verify -> accept
 */
import { type ConnId, type VPath, nameOf, parentOf } from "../../core/model/ids.ts";
import {
  type IncomingVersion,
  type IndexProvenance,
  type OperationOf,
  type ReaderRequestTag,
  type ReaderState,
  abandonCurrentServer,
  sendReaderRequest,
} from "./state.ts";
import type { JsonPage } from "../../boundary/status/status-page-parser.ts";
import type { Listing, SignedState } from "../../core/wire/signed-state.ts";
import type { Response } from "../../core/wire/messages/message-types.ts";
import { type Version, versionOf } from "../../reconciliation/version.ts";
import { connSupports } from "../../rpc/connections.ts";
import { continueAfterQuorumRead } from "./quorum-read.ts";
import { findSigners, signatureChecksFor } from "../../signatures/signers.ts";
import { parseReportedDownload } from "../survey/download-status.ts";
import { registerOperation } from "../../boundary/pending-operations.ts";
import { uploadPayload } from "../../signatures/payload.ts";

/** Signature details to use when the server provides no listing entry for the image. */
export const UNLISTED = { timestamp: null, signatures: [], arriving: null } as const;

export function requestListing(state: ReaderState, tag: ReaderRequestTag, base: VPath): void {
  const isShort = connSupports(state.links, tag.conn, "short-listings");
  const part = isShort ? { part: { name: nameOf(state.config.path) } } : {};
  sendReaderRequest(state, tag, { type: "GetBaseDir", path: base, ...part });
}

/**
 * Requests the listing in the same round trip as the index. An older server gets the request only once the index has shown
 * that the path's parent is a base directory, because 0.6.12 crashes on a listing request for any other directory.
 */
export function requestEarlyListing(state: ReaderState, conn: ConnId): void {
  const parent = parentOf(state.config.path);
  if (parent === null || state.earlyListing?.conn === conn) return;
  if (!connSupports(state.links, conn, "multiplex") || !connSupports(state.links, conn, "short-listings"))
    return;
  state.earlyListing = { conn, response: null };
  requestListing(state, { conn, what: "early_listing" }, parent);
}

export function handleEarlyListing(state: ReaderState, conn: ConnId, response: Response): void {
  const parent = parentOf(state.config.path);
  if (state.earlyListing?.conn !== conn || parent === null) return;
  state.earlyListing.response = response;
  if (state.candidate !== null) obtainListing(state, conn, parent);
}

/** Continues with the listing of the candidate index. An early one that names another image may predate the index. */
export function obtainListing(state: ReaderState, conn: ConnId, parent: VPath): void {
  const { earlyListing, candidate, config } = state;
  const early = earlyListing?.conn === conn ? earlyListing.response : undefined;
  if (early === null) return;
  state.earlyListing = null;
  const listed = early?.type === "GetBaseDir" ? findListedState(early.listing, config.path) : undefined;
  if (early !== undefined && listed?.image === candidate?.index.image) handleListing(state, conn, early);
  else requestListing(state, { conn, what: "listing" }, parent);
}

export function findListedState(list: Listing, path: VPath): SignedState | undefined {
  return list.find(([name]) => name === nameOf(path))?.[1];
}

/**
 * Handles a listing. If it names a different image than the index, checks whether the server is downloading that image.
 */
export function handleListing(state: ReaderState, conn: ConnId, response: Response): void {
  // Without a listing, continue without signatures, because the index may still be usable.
  if (response.type !== "GetBaseDir") return acceptIndex(state, conn, UNLISTED, []);
  if (state.candidate !== null && response.canaries?.has(nameOf(state.config.path)) === true)
    state.candidate = { ...state.candidate, hasCanaryPlan: true };
  const signed = findListedState(response.listing, state.config.path);
  // Auto-clean may have removed the image since we fetched its index, or hidden it from the full listing.
  if (signed === undefined && state.config.mustBeSigned)
    return abandonCurrentServer(state, "gone", "the server no longer lists the version");
  const version = signed === undefined ? null : versionOf(signed);
  if (signed === undefined || version === null || signed.image === state.candidate?.index.image)
    return verifySignatures(state, conn, version, null);
  const address = state.links.conns.get(conn)?.address;
  if (address === undefined) return;
  const op = registerOperation(state, { kind: "arriving", conn, listed: version });
  state.effects.push({ kind: "http_get", op, address, path: "/downloading/" });
}

/**
 * Handles the `/downloading/` page. While a newer version downloads, we read the committed one, whose signatures it
 * lists.
 */
export function handleDownloadingPage(
  state: ReaderState,
  { conn, listed: rank }: OperationOf<"arriving">,
  page: JsonPage | null,
): void {
  const download = page === null ? null : parseReportedDownload(page, state.config.path);
  const isCommitted =
    download?.image === rank.image &&
    // A 0.6.12 server does not report which image is committed while it downloads another, so we accept its index only
    // if no signature is required.
    (download.committed === undefined
      ? !state.config.mustBeSigned
      : download.committed?.image === state.candidate?.index.image);
  if (!isCommitted) return abandonCurrentServer(state, "not_as_listed", `lists ${rank.image}`);
  const committed = download.committed ? versionOf(download.committed) : null;
  verifySignatures(state, conn, committed, { ...rank, hasSource: download.hasSource });
}

export function verifySignatures(
  state: ReaderState,
  conn: ConnId,
  version: Version | null,
  newer: IncomingVersion | null,
): void {
  const { config } = state;
  if (version === null) return acceptIndex(state, conn, { ...UNLISTED, arriving: newer }, []);
  const { timestamp, image, signatures } = version;
  state.effects.push({
    kind: "verify",
    op: registerOperation(state, { kind: "verify", conn, timestamp, signatures, arriving: newer }),
    checks: signatureChecksFor(config, uploadPayload(config.path, image, timestamp), signatures),
  });
}

/**
 * Checks the signature results against the trusted keys, and accepts the candidate index if they suffice.
 *
 * @param validity for each key in turn, one verification result per signature
 */
export function acceptIndex(
  state: ReaderState,
  conn: ConnId,
  { timestamp, signatures, arriving: newer }: Pick<IndexProvenance, "timestamp" | "signatures" | "arriving">,
  validity: readonly boolean[],
): void {
  const { candidate, config } = state;
  const address = state.links.conns.get(conn)?.address;
  if (candidate === null || address === undefined) return;
  const { signers, expired } = findSigners(config, timestamp ?? 0, validity);
  if (config.mustBeSigned && signers.length === 0) {
    const reason =
      expired.length > 0
        ? "the version was signed after the key's expiry-time"
        : "the version is not signed by a trusted key";
    return abandonCurrentServer(state, "not_signed", reason);
  }
  const { hasCanaryPlan, ...verified } = candidate;
  const provenance = {
    address,
    timestamp,
    signatures,
    signers,
    hosts: candidate.hosts,
    arriving: newer,
    ...(candidate.content && { isOwn: true as const }),
    ...(candidate.root && { root: candidate.root }),
  };
  continueAfterQuorumRead(state, {
    ...verified,
    provenance: hasCanaryPlan ? { ...provenance, hasCanaryPlan } : provenance,
  });
}
