/**
 * Tracks the download progress of each server by polling the `/downloading/` page of those that are missing the image.
 *
 * Progress counts only the blocks that a server has to fetch, not files that it reuses, so it always runs from 0 to 1.
 */
import type { Address, VPath } from "../../../core/model/ids.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import {
  isJsonObject,
  type JsonPage,
  parseJsonPage,
  stringFieldOf,
} from "../../../boundary/status/status-page-parser.ts";
import type { UploadProgress } from "../../../boundary/upload-events.ts";
import { parseRelayResponse, printRelayRequest } from "../../../boundary/status/relay.ts";
import { MASK_WHOLE } from "../../../core/wire/packets/packet-codec.ts";
import { parseReportedDownload } from "../../survey/download-status.ts";
import { isLargeCluster } from "../cluster/large-cluster.ts";
import { serversMissingImage } from "../cluster/report-server-lists.ts";
import { type UploadTransfer, type UploaderState, type OperationOf, transfersTo } from "../state.ts";
import { choosePolledServers } from "./poll-schedule.ts";
import { emitTransferReport } from "../effects.ts";
import { type DownloadPoll, ensureServer, serverAt } from "../server-records.ts";
import { surveyedServerAt } from "../cluster/addresses.ts";

/**
 * Number of slices in which a server reports a download's progress, with one bit each. One further bit stands for the
 * index.
 */
const MASK_SLICES = 15;
const DOWNLOADING_PAGE = "/downloading/";

export function pollServerProgress(state: UploaderState): void {
  const inFlight = new Set<Address>();
  for (const waiting of state.waiting.values()) if (waiting.kind === "share") inFlight.add(waiting.address);
  for (const { cluster, transfers: inBatch } of state.batches) {
    const transfers = inBatch.filter(({ finished, begunAt }) => finished === null && begunAt !== null);
    const addresses = transfers.flatMap((transfer) =>
      serversMissingImage(transfer).flatMap(({ address, refusal, silence }) =>
        address === null || refusal !== null || (silence !== null && silence.contact !== "tcp_only")
          ? []
          : [address],
      ),
    );
    const missing = [...new Set(addresses)];
    for (const address of choosePolledServers(state, cluster.pollSchedule, transfers, missing, inFlight)) {
      const taken = transfers.filter((each) => serverAt(each, address).isAccepted);
      const [seen] = transfers.slice(0, 1).map((transfer) => surveyedServerAt(transfer, address));
      const route = seen?.relayedBy === undefined ? undefined : seen.relayRoute;
      const isRelayed = route !== undefined;
      const op = registerOperation(state, { kind: "share", cluster, address, taken, isRelayed });
      const path =
        route === undefined
          ? DOWNLOADING_PAGE
          : printRelayRequest({ ...route.target, pages: [DOWNLOADING_PAGE], isRetry: false });
      state.effects.push({
        kind: "http_get",
        op,
        address: route?.relay ?? address,
        path,
        ...(transfers.some(isLargeCluster) && { isOneOff: true }),
      });
    }
  }
}

export function handleProgressResponse(
  state: UploaderState,
  { cluster, address, taken, isRelayed }: OperationOf<"share">,
  body: Uint8Array | null,
): void {
  const page = isRelayed
    ? (parseRelayResponse(parseJsonPage(body), 1)?.[0]?.page ?? null)
    : parseJsonPage(body);
  for (const transfer of transfersTo(state, cluster)) {
    const server = ensureServer(transfer, address);
    if (page === null) {
      server.downloadPoll = { failures: (server.downloadPoll?.failures ?? 0) + 1, download: null };
      continue;
    }
    server.downloadPoll = { failures: 0, download: downloadIn(page, transfer) };
    server.isStranded ||= server.downloadPoll.download?.cause === "no_source";
    const before = server.progress ?? 0;
    const reported = progressIn(page, transfer.job.path, transfer.source.index?.image ?? null);
    // A download is absent from `/downloading/` both before it starts and after it finishes, so treat it as finished
    // only if we know that it had started.
    const hasBegun = before > 0 || taken.includes(transfer);
    const fraction = Math.max(before, reported ?? (hasBegun ? 1 : 0));
    server.progress = fraction;
    if (fraction > before) cluster.pollSchedule.advancedAt = state.now.mono;
    if (fraction === 1 && before < 1) emitTransferReport(state, transfer, { type: "whole", address });
  }
}

function downloadIn(page: JsonPage, { job, source }: UploadTransfer): DownloadPoll["download"] {
  const download = parseReportedDownload(page, job.path);
  if (download === null || download.image !== source.index?.image) return null;
  const { hold, hasSource } = download;
  if (hold?.isChecked === true) return { cause: "check" };
  const isComplete = progressIn(page, job.path, download.image) === 1;
  if (!hasSource && !isComplete) return { cause: "no_source" };
  return hold === null ? { cause: "fetching" } : { cause: "canary", waitsFor: hold.waitsFor };
}

/** Returns the fraction of the download that is complete, or null if the server is not downloading this image. */
function progressIn(page: JsonPage, path: VPath, image: string | null): number | null {
  const entry = page[path];
  if (!isJsonObject(entry) || stringFieldOf(entry, "image_id") !== image) return null;
  const { new_blocks: all, missing_blocks: missing, mask } = entry;
  if (isCount(all) && isCount(missing)) return all === 0 ? 0 : 1 - Math.min(missing, all) / all;
  if (!isCount(mask)) return 0;
  let slices = 0;
  for (let slice = 0; slice < MASK_SLICES; slice++)
    slices += (mask & MASK_WHOLE & (1 << slice)) === 0 ? 0 : 1;
  return slices / MASK_SLICES;
}

function isCount(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}

/**
 * Returns the overall progress in percent, or null until a server has reported any. Unresponsive and rejecting servers
 * are excluded. The value never decreases, even when another server is discovered.
 */
export function updateOverallPercent(
  transfer: UploadTransfer,
  { holders = [], missing = [] }: Partial<UploadProgress>,
): number | null {
  const outstanding = missing.filter(
    ({ refusal, silence, cause }) => refusal === null && silence === null && cause !== "unreachable",
  );
  const known = outstanding.flatMap(({ share }) => share ?? []);
  if (known.length === 0 && (outstanding.length > 0 || holders.length === 0)) return transfer.percent;
  const mean = known.reduce((sum, share) => sum + share, 0) / Math.max(1, known.length);
  const percent = Math.floor(
    (100 * (holders.length + mean * outstanding.length)) / (holders.length + outstanding.length),
  );
  transfer.percent = Math.max(transfer.percent ?? 0, percent);
  return transfer.percent;
}
