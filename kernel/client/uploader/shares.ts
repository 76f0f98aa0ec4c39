/**
 * How much of what is new each server has: now and then, servers that lack the image are asked for their page
 * `/downloading/`. Of one that reuses old files only the rest counts, so that these shares grow from nothing to all.
 */
import type { Effect } from "../../effect.ts";
import type { Address, VPath } from "../../ids.ts";
import { operation } from "../../operations.ts";
import { isPage, type Page, pageOf, textIn } from "../../page.ts";
import type { Missing, Progress } from "../../report.ts";
import { MASK_WHOLE } from "../../wire/packet.ts";
import { missingOf } from "./servers.ts";
import { report, subjectOf, type Transfer, type UploaderState, type Waiting } from "./state.ts";

/** Of a large cluster a few servers at a time, in turn. */
const ASKED_MAX = 16;
/** Parts of an image in a mask, beside the bit for its index. */
const SLICES = 15;

export function askShares(state: UploaderState, out: Effect[]): void {
  const open = new Set<Address>();
  for (const waiting of state.waiting.values()) if (waiting.kind === "share") open.add(waiting.address);
  for (const { cluster, transfers: inTurn } of state.turns) {
    const transfers = inTurn.filter(({ finished }) => finished === null);
    const places = transfers.flatMap((transfer) =>
      missingOf(transfer).flatMap(({ address, refusal, silence }) =>
        address === null || refusal !== null || (silence !== null && silence.contact !== "tcp_only")
          ? []
          : [address],
      ),
    );
    const all = [...new Set(places)];
    const { sharesFrom } = cluster;
    const next = [...all.slice(sharesFrom), ...all.slice(0, sharesFrom)].slice(0, ASKED_MAX);
    cluster.sharesFrom = all.length === 0 ? 0 : (sharesFrom + next.length) % all.length;
    for (const address of next.filter((each) => !open.has(each))) {
      const taken = transfers.filter(({ accepted }) => accepted.has(address));
      const op = operation(state, { kind: "share", cluster, address, taken });
      out.push({ kind: "http_get", op, address, path: "/downloading/" });
    }
  }
}

export function shareCame(
  { transfers }: UploaderState,
  { cluster, address, taken }: Extract<Waiting, { kind: "share" }>,
  body: Uint8Array | null,
  out: Effect[],
): void {
  const page = pageOf(body);
  if (page === null) return;
  for (const transfer of transfers) {
    if (transfer.cluster !== cluster) continue;
    const before = transfer.shares.get(address) ?? 0;
    const now = shareIn(page, transfer.job.path, transfer.source.index?.image ?? null);
    // The page has no line of a download that has ended, or has not begun.
    const hasBegun = before > 0 || taken.includes(transfer);
    const share = Math.max(before, now ?? (hasBegun ? 1 : 0));
    transfer.shares.set(address, share);
    const subject = subjectOf(transfer);
    if (share === 1 && before < 1 && subject !== null) report(out, { type: "whole", address, ...subject });
  }
}

/** Null where it does not fetch this image. */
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

export function withShares({ shares }: Transfer, missing: readonly Missing[]): readonly Missing[] {
  return missing.map((each) => {
    const share = each.address === null ? undefined : shares.get(each.address);
    return share === undefined ? each : { ...each, share };
  });
}

/**
 * Percent of what is new that the servers have together; null before one of them has said what it lacks. Servers that do not answer, or
 * have refused the image, do not count. It never falls when another server turns up.
 */
export function percentOf(
  transfer: Transfer,
  { holders = [], missing = [] }: Partial<Progress>,
): number | null {
  const open = missing.filter(({ refusal, silence }) => refusal === null && silence === null);
  const known = open.flatMap(({ share }) => share ?? []);
  if (known.length === 0 && (open.length > 0 || holders.length === 0)) return transfer.percent;
  const mean = known.reduce((sum, share) => sum + share, 0) / Math.max(1, known.length);
  const percent = Math.floor((100 * (holders.length + mean * open.length)) / (holders.length + open.length));
  transfer.percent = Math.max(transfer.percent ?? 0, percent);
  return transfer.percent;
}
