/**
 * Tracks the download progress of each server by polling the `/downloading/` page of those that are missing the image.
 *
 * Progress counts only the blocks that a server has to fetch, not files that it reuses, so it always runs from 0 to 1.
 */
import type { Effect } from "../../effect.ts";
import type { Address, VPath } from "../../ids.ts";
import { operation } from "../../operations.ts";
import { isPage, type Page, pageOf, textIn } from "../../page.ts";
import type { Progress } from "../../report.ts";
import { parseRelayResponse, printRelayRequest } from "../../relay.ts";
import { MASK_WHOLE } from "../../wire/packet.ts";
import { arrivingIn } from "../arriving.ts";
import type { Poll } from "./cluster-view.ts";
import { missingOf } from "./servers.ts";
import { report, subjectOf, type Transfer, type UploaderState, type Waiting } from "./state.ts";
import { seenAt } from "./surveys.ts";

/** Maximum number of servers polled per round. Larger clusters are polled in rotation. */
const ASKED_MAX = 16;
/** Number of progress bits in a download's mask, not counting the bit for the index. */
const SLICES = 15;
const PAGE = "/downloading/";

export function askShares(state: UploaderState, out: Effect[]): void {
  const open = new Set<Address>();
  for (const waiting of state.waiting.values()) if (waiting.kind === "share") open.add(waiting.address);
  for (const { cluster, transfers: inTurn } of state.batches) {
    const transfers = inTurn.filter(({ finished }) => finished === null);
    const places = transfers.flatMap((transfer) =>
      missingOf(transfer).flatMap(({ address, refusal, silence }) =>
        address === null || refusal !== null || (silence !== null && silence.contact !== "tcp_only")
          ? []
          : [address],
      ),
    );
    const all = [...new Set(places)];
    const { pollCursor: sharesFrom } = cluster;
    const next = [...all.slice(sharesFrom), ...all.slice(0, sharesFrom)].slice(0, ASKED_MAX);
    cluster.pollCursor = all.length === 0 ? 0 : (sharesFrom + next.length) % all.length;
    for (const address of next.filter((each) => !open.has(each))) {
      const taken = transfers.filter(({ accepted }) => accepted.has(address));
      const [seen] = transfers.slice(0, 1).map((transfer) => seenAt(transfer, address));
      const route = seen?.relayedBy === undefined ? undefined : seen.relayRoute;
      const op = operation(state, { kind: "share", cluster, address, taken, isRelayed: route !== undefined });
      const path =
        route === undefined ? PAGE : printRelayRequest({ ...route.target, pages: [PAGE], isRetry: false });
      out.push({ kind: "http_get", op, address: route?.relay ?? address, path });
    }
  }
}

export function shareCame(
  { transfers }: UploaderState,
  { cluster, address, taken, isRelayed }: Extract<Waiting, { kind: "share" }>,
  body: Uint8Array | null,
  out: Effect[],
): void {
  const page = isRelayed ? (parseRelayResponse(pageOf(body), 1)?.[0]?.page ?? null) : pageOf(body);
  for (const transfer of transfers) {
    if (transfer.cluster !== cluster) continue;
    if (page === null) {
      const failures = (transfer.polls.get(address)?.failures ?? 0) + 1;
      transfer.polls.set(address, { failures, download: null });
      continue;
    }
    transfer.polls.set(address, { failures: 0, download: downloadIn(page, transfer) });
    const before = transfer.serverProgress.get(address) ?? 0;
    const now = shareIn(page, transfer.job.path, transfer.source.index?.image ?? null);
    // The page lists neither finished nor unstarted downloads, so treat a missing entry as finished only if it had
    // begun.
    const hasBegun = before > 0 || taken.includes(transfer);
    const share = Math.max(before, now ?? (hasBegun ? 1 : 0));
    transfer.serverProgress.set(address, share);
    const subject = subjectOf(transfer);
    if (share === 1 && before < 1 && subject !== null) report(out, { type: "whole", address, ...subject });
  }
}

function downloadIn(page: Page, { job, source }: Transfer): Poll["download"] {
  const arriving = arrivingIn(page, job.path);
  if (arriving === null || arriving.image !== source.index?.image) return null;
  const { hold, hasSource } = arriving;
  if (hold?.isChecked === true) return { cause: "check" };
  const isComplete = shareIn(page, job.path, arriving.image) === 1;
  if (!hasSource && !isComplete) return { cause: "no_source" };
  return hold === null ? { cause: "fetching" } : { cause: "canary", waitsFor: hold.waitsFor };
}

/** Returns the fraction of the download that is complete, or null if the server is not downloading this image. */
function shareIn(page: Page, path: VPath, image: string | null): number | null {
  const entry = page[path];
  if (!isPage(entry) || textIn(entry, "image_id") !== image) return null;
  const { new_blocks: all, missing_blocks: missing, mask } = entry;
  if (isCount(all) && isCount(missing)) return all === 0 ? 0 : 1 - Math.min(missing, all) / all;
  if (!isCount(mask)) return 0;
  let slices = 0;
  for (let slice = 0; slice < SLICES; slice++) slices += (mask & MASK_WHOLE & (1 << slice)) === 0 ? 0 : 1;
  return slices / SLICES;
}

function isCount(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}

/**
 * Returns the overall progress in percent, or null until a server has reported any. Unresponsive and rejecting servers
 * are excluded. The value never decreases, even when another server is discovered.
 */
export function percentOf(
  transfer: Transfer,
  { holders = [], missing = [] }: Partial<Progress>,
): number | null {
  const open = missing.filter(
    ({ refusal, silence, cause }) => refusal === null && silence === null && cause !== "unreachable",
  );
  const known = open.flatMap(({ share }) => share ?? []);
  if (known.length === 0 && (open.length > 0 || holders.length === 0)) return transfer.percent;
  const mean = known.reduce((sum, share) => sum + share, 0) / Math.max(1, known.length);
  const percent = Math.floor((100 * (holders.length + mean * open.length)) / (holders.length + open.length));
  transfer.percent = Math.max(transfer.percent ?? 0, percent);
  return transfer.percent;
}
