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
import { freeMoment, versionOf, WAY_BACK_MS } from "../../catalog/version.ts";
import type { Effect } from "../../effect.ts";
import { joinVPath, type MonoMs, type Now, parentOf, type VPath } from "../../ids.ts";
import { operation } from "../../operations.ts";
import { isPage, listPagePath, newestPagePaths, type Page, pageOf, textIn } from "../../page.ts";
import { parseRfc3339 } from "../../rfc3339.ts";
import { uploadPayload } from "../../signature/payload.ts";
import { checksBy, signedBy, type Signers } from "../../signature/signers.ts";
import { signedStateIn } from "../arriving.ts";
import type { Cluster, Look, Transfer, UploaderState, Waiting } from "./state.ts";

/** Number of servers to query per cluster. It equals the default number of upload connections. */
const LOOKS_MAX = 3;
/** How far ahead of its own clock a server allows a signature to be. */
const AHEAD_MS_MAX = 300_000;
/** How long we wait for the other servers after the first one has responded. */
const LOOK_ON_MS = 250;
/** The last millisecond of the year 9999. A 0.6.12 server crashes when it prints a later time on a status page. */
const SIGNED_MS_MAX = 253_402_300_799_999;
const NO_SIGNERS: Signers = { keys: [] };

type PageAsked = Extract<Waiting, { kind: "page" }>;

/**
 * Queries the first few entry points of each cluster, replacing any that fail. Waits until every source is known to
 * exist.
 */
export function look(state: UploaderState, now: Now, out: Effect[]): void {
  if (state.config.lookMs === 0) return;
  for (const source of state.sources.values()) if (source.phase === "walking") return;
  state.timestampQueryDeadline ??= (now.mono + state.config.lookMs) as MonoMs;
  if (now.mono >= state.timestampQueryDeadline) return;
  for (const cluster of state.clusters) {
    for (const address of cluster.initial) {
      if ([...cluster.timestampQueries.values()].filter(({ phase }) => phase !== "failed").length >= LOOKS_MAX) break;
      if (cluster.timestampQueries.has(address)) continue;
      const pages = newestPagePaths(pathsOf(state, cluster, now));
      if (pages.length === 0) break;
      const own: Look = { phase: "asked", open: 0, isOlder: false, newest: new Map() };
      cluster.timestampQueries.set(address, own);
      for (const page of pages)
        askPage(state, { kind: "page", cluster, address, query: own, about: "paths" }, page, out);
    }
  }
}

/** Returns true if signing should wait, because an outstanding query could still change the transfer's timestamp. */
export function isLooking(state: UploaderState, transfer: Transfer, now: Now): boolean {
  const { cluster } = transfer;
  if (now.mono >= (state.timestampQueryDeadline ?? 0) || !isUnknown(state, transfer, now)) return false;
  if (cluster.resolving > 0) return true;
  const { firstResponseAt: answeredAt } = cluster;
  if (answeredAt !== null && now.mono >= answeredAt + LOOK_ON_MS) return false;
  return [...cluster.timestampQueries.values()].some(({ phase }) => phase === "asked");
}

/** Handles the response to a timestamp query, or its failure. */
export function looked(
  state: UploaderState,
  waiting: PageAsked,
  body: Uint8Array | null,
  now: Now,
  out: Effect[],
): void {
  const { cluster, query: own, about } = waiting;
  const page = pageOf(body);
  if (page === null && about === "paths") {
    // Fall back on listings for an older server, unless the request failed by using up the available time.
    if (!own.isOlder && now.mono < (state.timestampQueryDeadline ?? 0))
      askPage(state, { ...waiting, about: "bases" }, "/base-dirs/", out);
    own.isOlder = true;
  } else if (page === null) own.phase = "failed";
  else if (about === "bases") {
    for (const base of new Set(pathsOf(state, cluster, now).map(parentOf)))
      if (base !== null && Object.hasOwn(page, base))
        askPage(state, { ...waiting, about: { base } }, listPagePath(base), out);
  } else {
    const pathOf = (name: string): string | null => (about === "paths" ? name : joinVPath(about.base, name));
    learn(
      state,
      waiting,
      new Map(Object.entries(page).map(([name, entry]) => [pathOf(name), entry])),
      now,
      out,
    );
  }
  answered(cluster, own, now);
}

/** Handles the verification of a far-future timestamp, which we accept only if a trusted key has signed it. */
export function verified(
  { transfer, query: own, timestamp }: Extract<Waiting, { kind: "verify" }>,
  holds: readonly boolean[],
  now: Now,
): void {
  const { signers } = signedBy(transfer.job.trusted ?? NO_SIGNERS, timestamp, holds);
  if (signers.length > 0) transfer.verifiedTimestamp = Math.max(transfer.verifiedTimestamp, timestamp);
  answered(transfer.cluster, own, now);
}

function answered(cluster: Cluster, own: Look, now: Now): void {
  own.open -= 1;
  if (own.open > 0 || own.phase === "failed") return;
  own.phase = "done";
  cluster.firstResponseAt ??= now.mono;
}

export type Moment = {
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
export function momentOf(transfers: readonly Transfer[], now: Now): Moment {
  const provedAt = Math.max(0, ...transfers.map((each) => each.verifiedTimestamp));
  const counts = (time: number): boolean => time <= provedAt + WAY_BACK_MS || !isFar(time, now);
  const wanted = transfers.find(({ job }) => job.signedAt !== undefined)?.job.signedAt;
  if (wanted !== undefined && counts(wanted)) return { timestamp: wanted, ignoredTimestamp: 0 };
  const told = [wanted ?? 0, ...transfers.flatMap(timesOf)].filter((time) => time < SIGNED_MS_MAX);
  const timestamp = freeMoment(now.wall, Math.max(0, ...told.filter(counts)));
  return { timestamp, ignoredTimestamp: Math.max(0, ...told.filter((time) => !counts(time))) };
}

function timesOf({ job, cluster }: Transfer): readonly number[] {
  const answers = [...cluster.timestampQueries.values()].filter(({ phase }) => phase !== "failed");
  return [job.newest ?? 0, ...answers.map((each) => each.newest.get(job.path) ?? 0)];
}

function isFar(time: number, now: Now): boolean {
  return time > now.wall + AHEAD_MS_MAX;
}

function askPage(state: UploaderState, asked: PageAsked, path: string, out: Effect[]): void {
  asked.query.open += 1;
  out.push({ kind: "http_get", op: operation(state, asked), address: asked.address, path });
}

/**
 * Records the timestamps that a server lists, and starts verifying any that are far in the future.
 *
 * @param listed the server's entries, keyed by path
 */
function learn(
  state: UploaderState,
  { cluster, query: own }: PageAsked,
  listed: ReadonlyMap<string | null, unknown>,
  now: Now,
  out: Effect[],
): void {
  for (const transfer of state.transfers) {
    const { path, trusted = NO_SIGNERS } = transfer.job;
    const entry = transfer.cluster === cluster ? listed.get(path) : undefined;
    if (!isPage(entry)) continue;
    own.newest.set(path, newestIn(entry));
    const signed = signedStateIn(entry);
    const version = signed === null ? null : versionOf(signed);
    if (version === null || !isFar(version.timestamp, now)) continue;
    const { image, timestamp, signatures } = version;
    own.open += 1;
    out.push({
      kind: "verify",
      op: operation(state, { kind: "verify", transfer, query: own, timestamp }),
      checks: checksBy(trusted, uploadPayload(path, image, timestamp), signatures),
    });
  }
}

function newestIn({ signatures }: Page): number {
  const times = (Array.isArray(signatures) ? signatures : []).map((each: unknown) =>
    isPage(each) ? (parseRfc3339(textIn(each, "timestamp") ?? "") ?? 0) : 0,
  );
  return Math.max(0, ...times);
}

function pathsOf(state: UploaderState, cluster: Cluster, now: Now): readonly VPath[] {
  return state.transfers
    .filter((transfer) => transfer.cluster === cluster && isUnknown(state, transfer, now))
    .map(({ job }) => job.path);
}

/**
 * Returns true if we must query the timestamp. One from the caller covers only the first cluster, and only if it is
 * plausible.
 */
function isUnknown(state: UploaderState, { job, cluster, signed }: Transfer, now: Now): boolean {
  const isTold = job.newest !== undefined && !isFar(Math.max(job.newest, job.signedAt ?? 0), now);
  return signed === null && (!isTold || cluster !== state.clusters[0]);
}
