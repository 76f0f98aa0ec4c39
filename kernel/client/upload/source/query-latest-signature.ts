/**
 * Queries servers for the latest signed timestamp of each path, so that the upload is signed with a later one even if
 * the client's clock is behind.
 *
 * The status pages are usually fetched while the sources are being scanned, so this adds no delay. We do not wait for
 * unresponsive servers.
 *
 *   per server:  newest versions of our paths -----------------------> verify far-future timestamps -> done | failed
 *                 \-> page missing: base directories -> listings -/
 */
import { nextUploadTimestamp, rollbackTimestampOf } from "../../../reconciliation/version-role.ts";
import { versionOf } from "../../../reconciliation/version.ts";
import { joinVPath, type MonoMs, type Now, parentOf, type VPath } from "../../../core/model/ids.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import {
  isJsonObject,
  listPagePath,
  newestPagePaths,
  type JsonPage,
  parseJsonPage,
  signatureTimesOf,
} from "../../../boundary/status/status-page-parser.ts";
import { parseAnnotations } from "../../../boundary/status/record-pages.ts";
import { parseRfc3339 } from "../../../core/base/rfc3339.ts";
import { uploadPayload } from "../../../signatures/payload.ts";
import { signatureChecksFor, findSigners, type TrustedSigners } from "../../../signatures/signers.ts";
import { parseSignedStateEntry } from "../../survey/download-status.ts";
import {
  type UploadCluster,
  type TimestampQuery,
  type UploadTransfer,
  type UploaderState,
  type OperationOf,
  transfersTo,
} from "../state.ts";

/**
 * Number of servers per cluster that we query for their latest timestamps. It equals the default number of upload
 * connections.
 */
const QUERIES_MAX = 3;
/** A server accepts a signature whose timestamp is at most this far ahead of its own clock. */
export const FUTURE_TOLERANCE_MS = 300_000;
/** How long to wait for the remaining responses to the timestamp query after the first server has responded. */
const STRAGGLER_WAIT_MS = 250;
/** The last millisecond of the year 9999. A 0.6.12 server crashes when it prints a later time on a status page. */
const TIMESTAMP_MS_MAX = 253_402_300_799_999;
const NO_SIGNERS: TrustedSigners = { keys: [] };

/**
 * Queries the first few entry points of each cluster, replacing any that fail. Waits until every source is known to
 * exist.
 */
export function queryLatestTimestamps(state: UploaderState): void {
  if (state.config.lookMs === 0) return;
  for (const source of state.sources.values()) if (source.phase === "walking") return;
  state.timestampQueryDeadline ??= (state.now.mono + state.config.lookMs) as MonoMs;
  if (state.now.mono >= state.timestampQueryDeadline) return;
  for (const cluster of state.clusters) {
    for (const address of cluster.initial) {
      if (usableQueriesOf(cluster).length >= QUERIES_MAX) break;
      if (cluster.timestampQueries.has(address)) continue;
      const pages = newestPagePaths(pathsOf(state, cluster));
      if (pages.length === 0) break;
      const query: TimestampQuery = { phase: "asked", open: 0, isOlder: false, newest: new Map() };
      cluster.timestampQueries.set(address, query);
      for (const page of pages)
        requestPage(state, { kind: "page", cluster, address, query, about: "paths" }, page);
    }
  }
}

/** Returns true if signing should wait, because an outstanding query could still change the transfer's timestamp. */
export function awaitsTimestampQuery(state: UploaderState, transfer: UploadTransfer): boolean {
  const { cluster } = transfer;
  if (state.now.mono >= (state.timestampQueryDeadline ?? 0) || !needsTimestamp(state, transfer)) return false;
  if (cluster.resolving > 0) return true;
  const { firstResponseAt } = cluster;
  if (firstResponseAt !== null && state.now.mono >= firstResponseAt + STRAGGLER_WAIT_MS) return false;
  return [...cluster.timestampQueries.values()].some(({ phase }) => phase === "asked");
}

/** Handles the response to a timestamp query, or its failure. */
export function handleTimestampPage(
  state: UploaderState,
  pending: OperationOf<"page">,
  body: Uint8Array | null,
): void {
  const { cluster, query, about } = pending;
  const page = parseJsonPage(body);
  if (page === null && about === "paths") {
    // The server may be too old to have a status page for a single path, so fetch its listings instead, provided that
    // the query's deadline has not passed.
    if (!query.isOlder && state.now.mono < (state.timestampQueryDeadline ?? 0))
      requestPage(state, { ...pending, about: "bases" }, "/base-dirs/");
    query.isOlder = true;
  } else if (page === null) query.phase = "failed";
  else if (about === "bases") {
    for (const base of new Set(pathsOf(state, cluster).map(parentOf)))
      if (base !== null && Object.hasOwn(page, base))
        requestPage(state, { ...pending, about: { base } }, listPagePath(base));
  } else {
    const pathOf = (name: string): string | null => (about === "paths" ? name : joinVPath(about.base, name));
    const listed = new Map(Object.entries(page).map(([name, entry]) => [pathOf(name), entry]));
    recordTimestamps(state, pending, listed);
  }
  completeQueryStep(cluster, query, state.now);
}

/**
 * Handles the result of checking the signature on a far-future timestamp that a server reported. We accept the
 * timestamp only if a trusted key signed it.
 */
export function handleTimestampVerified(
  { transfer, query, timestamp }: OperationOf<"verify">,
  validity: readonly boolean[],
  now: Now,
): void {
  const { signers } = findSigners(transfer.job.trusted ?? NO_SIGNERS, timestamp, validity);
  if (signers.length > 0) transfer.verifiedTimestamp = Math.max(transfer.verifiedTimestamp, timestamp);
  completeQueryStep(transfer.cluster, query, now);
}

function completeQueryStep(cluster: UploadCluster, query: TimestampQuery, now: Now): void {
  query.open -= 1;
  if (query.open > 0 || query.phase === "failed") return;
  query.phase = "done";
  cluster.firstResponseAt ??= now.mono;
}

export type SigningTime = {
  /** The timestamp to sign with, in Unix milliseconds. */
  readonly timestamp: number;
  /** The latest reported timestamp that was ignored because no trusted key signed it, or 0 if there is none. */
  readonly ignoredTimestamp: number;
};

/**
 * Chooses a timestamp later than every existing version of these paths.
 *
 * A malicious server could report a far-future time, keep our signature, and make that version win when the date
 * arrives. Such a time is therefore honoured only if a trusted key has signed it.
 */
export function chooseSigningTime(transfers: readonly UploadTransfer[], now: Now): SigningTime {
  const verifiedTimestamp = Math.max(0, ...transfers.map((each) => each.verifiedTimestamp));
  const isTrusted = (time: number): boolean =>
    time <= rollbackTimestampOf({ timestamp: verifiedTimestamp }) || !isFarFuture(time, now);
  const wanted = transfers.find(({ job }) => job.signedAt !== undefined)?.job.signedAt;
  if (wanted !== undefined && isTrusted(wanted)) return { timestamp: wanted, ignoredTimestamp: 0 };
  const reported = [wanted ?? 0, ...transfers.flatMap(knownTimestampsOf)].filter(
    (time) => time < TIMESTAMP_MS_MAX,
  );
  const timestamp = nextUploadTimestamp(
    now.wall,
    Math.max(0, ...reported.filter(isTrusted)),
    transfers.at(-1)?.job,
  );
  return { timestamp, ignoredTimestamp: Math.max(0, ...reported.filter((time) => !isTrusted(time))) };
}

function knownTimestampsOf({ job, cluster }: UploadTransfer): readonly number[] {
  return [job.newest ?? 0, ...usableQueriesOf(cluster).map((each) => each.newest.get(job.path) ?? 0)];
}

function usableQueriesOf({ timestampQueries }: UploadCluster): readonly TimestampQuery[] {
  return [...timestampQueries.values()].filter(({ phase }) => phase !== "failed");
}

function isFarFuture(time: number, now: Now): boolean {
  return time > now.wall + FUTURE_TOLERANCE_MS;
}

function requestPage(state: UploaderState, request: OperationOf<"page">, path: string): void {
  request.query.open += 1;
  const op = registerOperation(state, request);
  state.effects.push({ kind: "http_get", op, address: request.address, path });
}

/**
 * Records the timestamps that a server lists, and starts verifying any that are far in the future.
 *
 * @param listed the server's entries, keyed by path
 */
function recordTimestamps(
  state: UploaderState,
  { cluster, query }: OperationOf<"page">,
  listed: ReadonlyMap<string | null, unknown>,
): void {
  for (const transfer of transfersTo(state, cluster)) {
    const { path, trusted = NO_SIGNERS } = transfer.job;
    const entry = listed.get(path);
    if (!isJsonObject(entry)) continue;
    transfer.replacesRetained ||= entry["retains"] === true;
    query.newest.set(path, Math.max(newestTimestampIn(entry), reservedTimestampIn(entry, state.now)));
    const signed = parseSignedStateEntry(entry);
    const version = signed === null ? null : versionOf(signed);
    if (version === null) continue;
    const { image, timestamp, signatures } = version;
    // A response that arrives after the signing may already describe our own version.
    if (transfer.signed === null && timestamp > (transfer.replaced?.timestamp ?? 0))
      transfer.replaced = {
        image,
        timestamp,
        annotations: parseAnnotations(entry["record"]) ?? {},
        ...(entry["is_change"] === true && { isChange: true }),
      };
    if (!isFarFuture(timestamp, state.now)) continue;
    query.open += 1;
    state.effects.push({
      kind: "verify",
      op: registerOperation(state, { kind: "verify", transfer, query, timestamp }),
      checks: signatureChecksFor(trusted, uploadPayload(path, image, timestamp), signatures),
    });
  }
}

function newestTimestampIn({ signatures }: JsonPage): number {
  const times = signatureTimesOf(signatures).map((time) => parseRfc3339(time) ?? 0);
  return Math.max(0, ...times);
}

/** Returns the timestamp that a conditional change has reserved. It has no signature here, so it must be plausible. */
function reservedTimestampIn({ reserved }: JsonPage, now: Now): number {
  const time = typeof reserved === "string" ? (parseRfc3339(reserved) ?? 0) : 0;
  return isFarFuture(time, now) ? 0 : time;
}

function pathsOf(state: UploaderState, cluster: UploadCluster): readonly VPath[] {
  return transfersTo(state, cluster)
    .filter((transfer) => needsTimestamp(state, transfer))
    .map(({ job }) => job.path);
}

/**
 * Returns true if we must query the timestamp. One from the caller covers only the first cluster, and only if it is
 * plausible.
 */
function needsTimestamp(state: UploaderState, { job, cluster, signed }: UploadTransfer): boolean {
  const isSupplied =
    job.newest !== undefined && !isFarFuture(Math.max(job.newest, job.signedAt ?? 0), state.now);
  return signed === null && (!isSupplied || cluster !== state.clusters[0]);
}
