/**
 * Looks up the newest signature of each path, so that the upload is signed later than that, also where the clock is behind. It
 * reads status pages, usually while the sources are read, so that it costs no time. It does
 * not wait for servers that do not answer.
 *
 *   of each server:  our paths ---------------------------------------------------> signatures of far times -> done | failed
 *                     \-> no such page: base directories -> listings of ours -/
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

/** Servers of a cluster that are asked at once: as many as it is uploaded to. */
const LOOKS_MAX = 3;
/** What a server of ours lets a signature be ahead of its own clock. */
const AHEAD_MS_MAX = 300_000;
/** One has answered: what the others are waited for. */
const LOOK_ON_MS = 250;
/** The last moment that has a year of four digits: a page with a later one ends a server of 0.6.12. */
const SIGNED_MS_MAX = 253_402_300_799_999;
const NO_SIGNERS: Signers = { keys: [] };

type PageAsked = Extract<Waiting, { kind: "page" }>;

/** Asks a first server of each cluster, or another one after a failure; none for a source that does not exist. */
export function look(state: UploaderState, now: Now, out: Effect[]): void {
  if (state.config.lookMs === 0) return;
  for (const source of state.sources.values()) if (source.phase === "walking") return;
  state.lookUntil ??= (now.mono + state.config.lookMs) as MonoMs;
  if (now.mono >= state.lookUntil) return;
  for (const cluster of state.clusters) {
    for (const address of cluster.initial) {
      if ([...cluster.looks.values()].filter(({ phase }) => phase !== "failed").length >= LOOKS_MAX) break;
      if (cluster.looks.has(address)) continue;
      const pages = newestPagePaths(pathsOf(state, cluster, now));
      if (pages.length === 0) break;
      const own: Look = { phase: "asked", open: 0, isOlder: false, newest: new Map() };
      cluster.looks.set(address, own);
      for (const page of pages)
        askPage(state, { kind: "page", cluster, address, own, about: "paths" }, page, out);
    }
  }
}

/** Whether something may be learnt of a transfer that would change its signature. */
export function isLooking(state: UploaderState, transfer: Transfer, now: Now): boolean {
  const { cluster } = transfer;
  if (now.mono >= (state.lookUntil ?? 0) || !isUnknown(state, transfer, now)) return false;
  if (cluster.resolving > 0) return true;
  const { answeredAt } = cluster;
  if (answeredAt !== null && now.mono >= answeredAt + LOOK_ON_MS) return false;
  return [...cluster.looks.values()].some(({ phase }) => phase === "asked");
}

/** What a server has said, or that it has not. */
export function looked(
  state: UploaderState,
  waiting: PageAsked,
  body: Uint8Array | null,
  now: Now,
  out: Effect[],
): void {
  const { cluster, own, about } = waiting;
  const page = pageOf(body);
  if (page === null && about === "paths") {
    // A silent server has used up the time.
    if (!own.isOlder && now.mono < (state.lookUntil ?? 0))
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

/** Whether a trusted key has signed a time far ahead. */
export function verified(
  { transfer, own, timestamp }: Extract<Waiting, { kind: "verify" }>,
  holds: readonly boolean[],
  now: Now,
): void {
  const { signers } = signedBy(transfer.job.trusted ?? NO_SIGNERS, timestamp, holds);
  if (signers.length > 0) transfer.provedAt = Math.max(transfer.provedAt, timestamp);
  answered(transfer.cluster, own, now);
}

function answered(cluster: Cluster, own: Look, now: Now): void {
  own.open -= 1;
  if (own.open > 0 || own.phase === "failed") return;
  own.phase = "done";
  cluster.answeredAt ??= now.mono;
}

export type Moment = {
  /** Milliseconds since 1970. */
  readonly timestamp: number;
  /** The latest time that a server has told, and that does not count; 0: none. */
  readonly doubted: number;
};

/**
 * When to sign: later than all that counts of these paths. A server could keep a signature for a far date, and make that version win
 * when the date has come. So such a time counts only in a signature of a trusted key.
 */
export function momentOf(transfers: readonly Transfer[], now: Now): Moment {
  const provedAt = Math.max(0, ...transfers.map((each) => each.provedAt));
  const counts = (time: number): boolean => time <= provedAt + WAY_BACK_MS || !isFar(time, now);
  const wanted = transfers.find(({ job }) => job.signedAt !== undefined)?.job.signedAt;
  if (wanted !== undefined && counts(wanted)) return { timestamp: wanted, doubted: 0 };
  const told = [wanted ?? 0, ...transfers.flatMap(timesOf)].filter((time) => time < SIGNED_MS_MAX);
  const timestamp = freeMoment(now.wall, Math.max(0, ...told.filter(counts)));
  return { timestamp, doubted: Math.max(0, ...told.filter((time) => !counts(time))) };
}

function timesOf({ job, cluster }: Transfer): readonly number[] {
  const answers = [...cluster.looks.values()].filter(({ phase }) => phase !== "failed");
  return [job.newest ?? 0, ...answers.map((each) => each.newest.get(job.path) ?? 0)];
}

function isFar(time: number, now: Now): boolean {
  return time > now.wall + AHEAD_MS_MAX;
}

function askPage(state: UploaderState, asked: PageAsked, path: string, out: Effect[]): void {
  asked.own.open += 1;
  out.push({ kind: "http_get", op: operation(state, asked), address: asked.address, path });
}

/** @param listed  by path */
function learn(
  state: UploaderState,
  { cluster, own }: PageAsked,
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
      op: operation(state, { kind: "verify", transfer, own, timestamp }),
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

/** A caller that passes a time has read it from the first cluster; one far ahead needs its signature. */
function isUnknown(state: UploaderState, { job, cluster, signed }: Transfer, now: Now): boolean {
  const isTold = job.newest !== undefined && !isFar(Math.max(job.newest, job.signedAt ?? 0), now);
  return signed === null && (!isTold || cluster !== state.clusters[0]);
}
