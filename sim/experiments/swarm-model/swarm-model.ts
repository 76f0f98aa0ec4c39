/**
 * A fast model of block distribution in a large cluster. Each server runs the real block scheduler (`kernel/block-scheduling/`) and
 * flow control (`kernel/rpc`) over simulated links and disks, but without frames, catalogs, gossip or storage routines.
 *
 * It simulates a thousand servers in the time that the full kernel needs for a hundred. Start-up times and disk
 * latencies are calibrated with the full kernel.
 */
import type { PendingUpload } from "../../../kernel/reconciliation/catalog.ts";
import { DEFAULT_LIMITS, directoryConfig } from "../../../kernel/boundary/config.ts";
import {
  handleDataResponse,
  handleDownloadDiskResult,
  handleNeighboursChosen,
  handleBlockAnnouncement,
  handleSourcesChanged,
  startDownload,
  tickDownload,
} from "../../../kernel/block-scheduling/download.ts";
import { takeDueAnnouncements } from "../../../kernel/block-scheduling/sources/block-announcements.ts";
import { newNeighbour } from "../../../kernel/block-scheduling/sources/neighbours.ts";
import { selectZoneNeighbours, setCrossZoneShare } from "../../../kernel/block-scheduling/sources/zones.ts";
import type { SourceCandidate } from "../../../kernel/block-scheduling/sources/source-selection.ts";
import type {
  Download,
  DownloadOutput,
  DownloadContext,
} from "../../../kernel/block-scheduling/download-state.ts";
import type { Features } from "../../../kernel/core/features/feature.ts";
import type { Address, ConnId, MonoMs, UnixMs, VPath } from "../../../kernel/core/model/ids.ts";
import { BLOCK_BYTES, type PackedIndex } from "../../../kernel/core/index/packed.ts";
import { locateBlock } from "../../../kernel/core/index/accessors.ts";
import { type Prng, randomBelow, keyedPrng } from "../../../kernel/core/base/prng.ts";
import {
  CREDIT_SHARED_MAX,
  type FlowControl,
  acquireCredit,
  createFlowControl,
  markResponseQueued,
  resumeNextParked,
  markFrameSent,
} from "../../../kernel/rpc/flow-control.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { BlockAvailability, UploadShare } from "../../../kernel/core/wire/messages/message-types.ts";
import { MASK_INDEX, MASK_WHOLE } from "../../../kernel/core/wire/packets/packet-codec.ts";
import type { DiskValue } from "../../../kernel/storage/disk-results.ts";
import {
  type BandwidthQueue,
  createBandwidthQueue,
  queueReceive,
  queueTransmit,
} from "../../world/network/bandwidth-queue.ts";
import { CLIENT_DELAY, SERVER_DELAY, type SwarmOptions } from "../performance/replication-time.ts";
import { createCpuModel, type CpuModel } from "../../world/hosts/cpu-model.ts";
import { MILLISECOND, type Timeline, createTimeline } from "../../world/hosts/timeline.ts";
import type { ServerStartup } from "./initial-conditions.ts";
import type { ModelCalibration, LatencySamples } from "./calibration.ts";
import { blockResponseBytes, haveMessageBytes, blockRequestBytes } from "./message-sizes.ts";

export type BlockTransferResult = {
  /** Microseconds from the client's signature to the last commit, or null if some server did not finish. */
  readonly took: number | null;
  readonly done: number;
  /** Number of blocks that servers requested from a different zone. */
  readonly across: number;
  readonly client: BandwidthQueue;
  readonly servers: readonly Pick<ModelServer, "up" | "down" | "processor" | "doneAt">[];
  readonly events: number;
};

type DiskOutput = Extract<DownloadOutput, { kind: "disk" }>;

type ModelBlockRequest = {
  readonly from: ModelServer;
  readonly blocks: readonly number[];
  readonly onResponse: (bytes: number) => void;
};
type ModelServer = {
  readonly number: number;
  readonly start: ServerStartup;
  /** The part of the image that the client assigned to this server, or null if the client has not contacted it. */
  part: UploadShare | null;
  readonly up: BandwidthQueue;
  readonly down: BandwidthQueue;
  readonly processor: CpuModel | null;
  readonly download: Download;
  readonly view: DownloadContext;
  readonly credit: FlowControl<ModelBlockRequest>;
  readonly followers: Set<ModelServer>;
  /** Time of the commit in microseconds after the signature, or null until the server has the image. */
  doneAt: number | null;
  announceAt: number;
};

const PATH = "/site/image" as VPath;
const CLIENT = "conn:2";
const DATA = new Uint8Array(BLOCK_BYTES * 64);
const TICK_INTERVAL_MICROS = 250 * MILLISECOND;
const MODEL_FEATURES: Features = ["many-blocks", "long-answers", "compression"];

export function simulateBlockTransfer(
  calibration: ModelCalibration,
  { bitsPerSecond, seed, prices }: SwarmOptions,
  until: number,
): BlockTransferResult {
  const { index, starts, parts, follows, disk, commits, source } = calibration;
  const timeline = createTimeline();
  const prng = keyedPrng(seed, "model");
  const client = createLink(bitsPerSecond);
  const byAddress = new Map<Address, ModelServer>();
  let done = 0;
  let crossZoneBlocks = 0;
  let took = 0;

  const servers = starts.map((start, number): ModelServer => {
    const view = createFetchView(timeline, keyedPrng(seed, "server", start.address), (download) =>
      candidatesOf(server.part, download),
    );
    const download = startDownload(PATH, DIRECTORY, pendingUploadOf(index), [], view);
    view.out.length = 0; // `startServer` supplies the index
    const server: ModelServer = {
      number,
      start,
      part: null,
      up: createLink(start.bitsPerSecond),
      down: createLink(start.bitsPerSecond),
      processor: prices === undefined ? null : createCpuModel(timeline, prices),
      download,
      view,
      credit: createFlowControl(),
      followers: new Set(),
      doneAt: null,
      announceAt: Infinity,
    };
    byAddress.set(start.address, server);
    return server;
  });

  /**
   * Sends `bytes` to a server, or to the client if `to` is null. Returns the time at which they have left the sender.
   */
  function deliver(
    from: BandwidthQueue,
    to: ModelServer | null,
    bytes: number,
    delay: number,
    handle: () => void,
  ): number {
    const arrived = to === null ? handle : () => runOnCpu(to, bytes, handle);
    const departedAt = queueTransmit(from, timeline.now(), bytes);
    timeline.at(departedAt + delay, () => {
      const receivedAt = queueReceive(to?.down ?? client, from, timeline.now(), bytes);
      if (receivedAt === timeline.now()) arrived();
      else timeline.at(receivedAt, arrived);
    });
    return departedAt;
  }

  function runOnCpu({ processor }: ModelServer, bytes: number, run: () => void): void {
    if (processor === null) run();
    else processor.take(bytes, run);
  }

  function afterDisk(server: ModelServer, micros: number, run: () => void): void {
    timeline.after(micros, () => runOnCpu(server, 0, run));
  }

  function startServer(server: ModelServer): void {
    completeDiskRequest(server, { kind: "load" }, { kind: "index", index });
    tickServer(server);
  }

  function tickServer(server: ModelServer): void {
    if (server.doneAt !== null) return;
    perform(server, tickDownload);
    timeline.after(TICK_INTERVAL_MICROS, () => tickServer(server));
  }

  function perform(server: ModelServer, call: (download: Download, view: DownloadContext) => void): void {
    const { download, view } = server;
    call(download, view);
    for (const out of view.out.splice(0)) {
      if (out.kind === "ask") sendBlockRequest(server, out);
      else if (out.kind === "disk") handleDiskRequest(server, out);
      else if (out.kind === "follow") perform(server, handleNeighboursChosen);
      else if (out.kind === "done") {
        server.doneAt = timeline.now();
        done += 1;
        took = timeline.now();
        for (const follower of server.followers) sendHave(server, follower, { kind: "whole" });
      }
    }
    if (download.announcements.unannounced.length > 0) announceToFollowers(server);
  }

  /**
   * Completes a disk request after a sampled latency. Preparing the stage is instant, because the start-up time
   * includes it.
   */
  function handleDiskRequest(server: ModelServer, { purpose, request }: DiskOutput): void {
    if (purpose.kind === "prepare") return completeDiskRequest(server, purpose, emptyStage(index));
    const known = purpose.kind === "commit" ? commits.get(server.start.address) : undefined;
    const latency = known ?? sampleLatency(disk, request.kind, prng);
    afterDisk(server, latency, () => completeDiskRequest(server, purpose, { kind: "done" }));
  }

  function completeDiskRequest(server: ModelServer, purpose: DiskOutput["purpose"], value: DiskValue): void {
    perform(server, (download, view) =>
      handleDownloadDiskResult(download, purpose, { ok: true, value }, view),
    );
  }

  function sendBlockRequest(
    server: ModelServer,
    { purpose }: Extract<DownloadOutput, { kind: "ask" }>,
  ): void {
    if (purpose.kind !== "blocks") return;
    const { blocks, holder, isNumbered } = purpose;
    const onResponse = (bytes: number): void => {
      if (server.doneAt !== null) return;
      const bits = isNumbered ? new Uint8Array(Math.ceil(blocks.length / 8)).fill(0xff) : null;
      const data = DATA.subarray(0, bytes);
      perform(server, (download, view) => handleDataResponse(download, purpose, data, view, bits));
    };
    const blockRequest: ModelBlockRequest = { from: server, blocks, onResponse };
    const other = byAddress.get(holder as Address);
    const length = blockRequestBytes(index, PATH, blocks, isNumbered);
    if (other !== undefined && other.start.zone !== server.start.zone) crossZoneBlocks += blocks.length;
    if (other !== undefined)
      deliver(server.up, other, length, sampleDelay(SERVER_DELAY, prng), () =>
        handleBlockRequest(other, blockRequest),
      );
    else
      deliver(server.up, null, length, sampleDelay(CLIENT_DELAY, prng), () => {
        timeline.after(sampleLatency(source, "read_source", prng), () => {
          const bytes = totalBlockBytes(index, blocks);
          const delay = sampleDelay(CLIENT_DELAY, prng);
          deliver(client, server, blockResponseBytes(bytes), delay, () => onResponse(bytes));
        });
      });
  }

  function handleBlockRequest(server: ModelServer, blockRequest: ModelBlockRequest): void {
    const conn = blockRequest.from.number as ConnId;
    const bytes = totalBlockBytes(index, blockRequest.blocks);
    const sendBlockRequest = { bytes, imageBytes: index.totalBytes };
    if (acquireCredit(server.credit, conn, "follower", blockRequest, sendBlockRequest) === "now")
      serveBlocks(server, blockRequest);
  }

  function serveBlocks(server: ModelServer, blockRequest: ModelBlockRequest): void {
    const conn = blockRequest.from.number as ConnId;
    const bytes = totalBlockBytes(index, blockRequest.blocks);
    afterDisk(server, sampleLatency(disk, "read_blocks", prng), () => {
      const length = blockResponseBytes(bytes);
      markResponseQueued(server.credit, conn, length, server.view.now, bytes);
      const { from, onResponse } = blockRequest;
      const delay = sampleDelay(SERVER_DELAY, prng);
      const departedAt = deliver(server.up, from, length, delay, () => onResponse(bytes));
      timeline.at(departedAt, () => {
        markFrameSent(server.credit, conn, server.view.now);
        let parked: ModelBlockRequest | null;
        while ((parked = resumeNextParked(server.credit)) !== null) serveBlocks(server, parked);
      });
    });
  }

  /** Announces new blocks to the server's followers, in the same way as `kernel/server/replication/downloads/subscriptions.ts`. */
  function announceToFollowers(server: ModelServer): void {
    const { download, followers, credit, view } = server;
    const isBusy = credit.shared >= CREDIT_SHARED_MAX;
    const { byFollower, nextAt } = takeDueAnnouncements(download, followers.size, isBusy, view.now);
    for (const [at, follower] of [...followers].entries()) {
      const blocks = byFollower[at] ?? [];
      if (blocks.length > 0) sendHave(server, follower, { kind: "blocks", blocks });
    }
    const due = nextAt === null ? Infinity : nextAt * MILLISECOND;
    if (due === Infinity || server.announceAt === due) return;
    server.announceAt = due;
    timeline.at(due, () => {
      if (server.announceAt === due) server.announceAt = Infinity;
      announceToFollowers(server);
    });
  }

  function sendHave(server: ModelServer, follower: ModelServer, have: BlockAvailability): void {
    if (follower.doneAt !== null) return;
    deliver(server.up, follower, haveMessageBytes(have), sampleDelay(SERVER_DELAY, prng), () => {
      if (follower.doneAt === null)
        perform(follower, (download, view) =>
          handleBlockAnnouncement(download, server.start.address, { have }, view),
        );
    });
  }

  for (const { start, download } of servers) {
    const others = starts.filter((each) => each !== start);
    setCrossZoneShare(download.crossZone, selectZoneNeighbours(start, others, index.totalBytes).part);
  }
  for (const { by, of, at } of follows) {
    const [server, other] = [byAddress.get(by), byAddress.get(of)];
    if (server === undefined || other === undefined) continue;
    server.download.neighbours.all.set(of, newNeighbour(server.start.zone !== other.start.zone));
    timeline.at(at + sampleDelay(SERVER_DELAY, prng), () => {
      other.followers.add(server);
      const { stored } = other.download;
      if (other.doneAt !== null) sendHave(other, server, { kind: "whole" });
      else if (stored.some((byte) => byte !== 0))
        sendHave(other, server, { kind: "bits", from: 0, bits: stored.slice() });
    });
  }
  for (const { to, part, at } of parts) {
    const server = byAddress.get(to);
    if (server === undefined) continue;
    timeline.at(at, () => {
      server.part = part;
      perform(server, handleSourcesChanged);
    });
  }
  for (const server of servers) timeline.at(server.start.at, () => startServer(server));
  while (done < servers.length && timeline.now() < until)
    timeline.runUntil(timeline.now() + 10 * MILLISECOND);
  return {
    took: done < servers.length ? null : took,
    done,
    across: crossZoneBlocks,
    client,
    servers,
    events: timeline.count(),
  };
}

function createLink(bitsPerSecond: number): BandwidthQueue {
  return { ...createBandwidthQueue(), bitsPerSecond };
}

function sampleDelay(
  { delayMin, delayMax }: { readonly delayMin: number; readonly delayMax: number },
  prng: Prng,
): number {
  return delayMin + randomBelow(prng, delayMax - delayMin + 1);
}

function sampleLatency(samples: LatencySamples, kind: string, prng: Prng): number {
  const known = samples.get(kind) ?? [];
  return known[randomBelow(prng, Math.max(1, known.length))] ?? 0;
}

function totalBlockBytes(index: PackedIndex, blocks: readonly number[]): number {
  let bytes = 0;
  for (const block of blocks) bytes += locateBlock(index, block).length;
  return bytes;
}

function emptyStage({ blockCount }: PackedIndex) {
  const stored = new Uint8Array(Math.ceil(blockCount / 8));
  return { kind: "stage", stored, linkedBlocks: 0, linkedBytes: 0, reusedBlocks: 0, reusedBytes: 0 } as const;
}

const DIRECTORY = directoryConfig({
  key: "site",
  root: "/srv/site" as RootName,
  appendOnly: false,
  numLevels: 1,
  uploadKeys: [],
  autoClean: false,
  keepListFile: null,
  keepMin: 2,
  keepMax: 100,
  keepRecentMs: 0,
});

function pendingUploadOf({ image }: PackedIndex): PendingUpload {
  return { image, timestamp: 0, signatures: [], stage: "stage", mode: "replace" };
}

/** Returns the block sources of a download: its neighbours, and the client if it has assigned a part. */
function candidatesOf(part: UploadShare | null, { neighbours }: Download): readonly SourceCandidate[] {
  const client: SourceCandidate = {
    holder: CLIENT,
    client: true,
    mask: MASK_WHOLE,
    connected: true,
    announces: false,
    part,
  };
  const peers = Array.from(neighbours.all, ([holder, { hasWholeImage }]): SourceCandidate => {
    const mask = hasWholeImage ? MASK_WHOLE : MASK_INDEX;
    return { holder, client: false, mask, connected: true, announces: true, part: null };
  });
  return part === null ? peers : [client, ...peers];
}

function createFetchView(
  timeline: Timeline,
  prng: Prng,
  candidates: DownloadContext["candidates"],
): DownloadContext {
  return {
    limits: DEFAULT_LIMITS,
    get now() {
      return Math.floor(timeline.now() / MILLISECOND) as MonoMs;
    },
    get wall() {
      return Math.floor(timeline.now() / MILLISECOND) as UnixMs;
    },
    prng,
    candidates,
    features: MODEL_FEATURES,
    out: [],
    supports: (_, feature) => MODEL_FEATURES.includes(feature),
    compressionRatioOf: () => 1,
    linkSpeedOf: () => null,
    supportsNonUtf8Names: () => true,
    isLargeCluster: true,
    hasIndexMemory: () => true,
    waitsForVoters: () => false,
    waitsForHookState: () => false,
    waitsForCheck: () => false,
    replacesRelease: () => false,
    hookStateOf: () => null,
  };
}
