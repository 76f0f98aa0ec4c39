/**
 * A fast model of block distribution in a large cluster. Each server runs the real block scheduler (`kernel/fetch`) and
 * flow control (`kernel/rpc`) over simulated links and disks, but without frames, catalogs, gossip or storage routines.
 *
 * It simulates a thousand servers in the time that the full kernel needs for a hundred. Start-up times and disk
 * latencies are calibrated with the full kernel.
 */
import type { Promised } from "../../kernel/catalog/catalog.ts";
import { DEFAULT_LIMITS, directoryConfig } from "../../kernel/config.ts";
import type { DiskResult } from "../../kernel/storage/request.ts";
import {
  answeredWith,
  diskDone,
  followsNow,
  haveCame,
  sourcesChanged,
  startDownload,
  tick,
} from "../../kernel/fetch/download.ts";
import { announcements } from "../../kernel/fetch/announcing.ts";
import { newNeighbour } from "../../kernel/fetch/neighbours.ts";
import { around, setPart } from "../../kernel/fetch/zones.ts";
import type { Candidate } from "../../kernel/fetch/sources.ts";
import type { Download, FetchOut, FetchView } from "../../kernel/fetch/state.ts";
import type { Address, ConnId, MonoMs, UnixMs, VPath } from "../../kernel/ids.ts";
import { BLOCK_BYTES, type PackedIndex } from "../../kernel/index/packed.ts";
import { placeOfBlock } from "../../kernel/index/view.ts";
import { type Prng, below, keyed } from "../../kernel/prng.ts";
import {
  CREDIT_SHARED_MAX,
  type Credit,
  begin,
  createCredit,
  given,
  next,
  sent,
} from "../../kernel/rpc/credit.ts";
import type { RootName } from "../../kernel/storage/call.ts";
import type { Have, Part } from "../../kernel/wire/message.ts";
import { MASK_INDEX, MASK_WHOLE } from "../../kernel/wire/packet.ts";
import { type Lane, createLane, receive, transmit } from "../network/lane.ts";
import { CLIENT_DELAY, SERVER_DELAY, type SwarmOptions } from "../measure/swarm.ts";
import { createProcessor, type Processor } from "../world/processor.ts";
import { MILLISECOND, type Timeline, createTimeline } from "../world/timeline.ts";
import type { Start } from "./begun.ts";
import type { Measured, Samples } from "./measured.ts";
import { bytesOfAnswer, bytesOfHave, bytesOfRequest } from "./message-bytes.ts";

export type BlocksRun = {
  /** Microseconds from the client's signature to the last commit, or null if some server did not finish. */
  readonly took: number | null;
  readonly done: number;
  /** Number of blocks that servers requested from a different zone. */
  readonly across: number;
  readonly client: Lane;
  readonly servers: readonly Pick<Server, "up" | "down" | "processor" | "doneAt">[];
  readonly events: number;
};

type Question = {
  readonly from: Server;
  readonly blocks: readonly number[];
  readonly onResponse: (bytes: number) => void;
};
type Server = {
  readonly number: number;
  readonly start: Start;
  /** The part of the image that the client assigned to this server, or null if the client has not contacted it. */
  part: Part | null;
  readonly up: Lane;
  readonly down: Lane;
  readonly processor: Processor | null;
  readonly download: Download;
  readonly view: FetchView;
  readonly credit: Credit<Question>;
  readonly followers: Set<Server>;
  isReady: boolean;
  /** Time of the commit in microseconds after the signature, or null until the server has the image. */
  doneAt: number | null;
  announceAt: number;
};

const PATH = "/site/image" as VPath;
const CLIENT = "conn:2";
const DATA = new Uint8Array(BLOCK_BYTES * 64);
const SWEEP = 250 * MILLISECOND;

export function runBlocks(
  measured: Measured,
  { bitsPerSecond, seed, prices }: SwarmOptions,
  until: number,
): BlocksRun {
  const { index, starts, parts, follows, disk, commits, source } = measured;
  const timeline = createTimeline();
  const prng = keyed(seed, "model");
  const client = lineOf(bitsPerSecond);
  const byAddress = new Map<Address, Server>();
  let done = 0;
  let across = 0;
  let took = 0;

  const servers = starts.map((start, number): Server => {
    const view = viewOf(timeline, keyed(seed, "server", start.address), (download) =>
      candidatesOf(server.part, download),
    );
    const { download } = startDownload(PATH, DIRECTORY, promiseOf(index), [], view);
    const server: Server = {
      number,
      start,
      part: null,
      up: lineOf(start.bitsPerSecond),
      down: lineOf(start.bitsPerSecond),
      processor: prices === undefined ? null : createProcessor(timeline, prices),
      download,
      view,
      credit: createCredit(),
      followers: new Set(),
      isReady: false,
      doneAt: null,
      announceAt: Infinity,
    };
    byAddress.set(start.address, server);
    return server;
  });

  /**
   * Sends `bytes` to a server, or to the client if `to` is null. Returns the time at which they have left the sender.
   */
  function carry(from: Lane, to: Server | null, bytes: number, delay: number, handle: () => void): number {
    const arrived = to === null ? handle : () => work(to, bytes, handle);
    const left = transmit(from, timeline.now(), bytes);
    timeline.at(left + delay, () => {
      const taken = receive(to?.down ?? client, from, timeline.now(), bytes);
      if (taken === timeline.now()) arrived();
      else timeline.at(taken, arrived);
    });
    return left;
  }

  function work({ processor }: Server, bytes: number, run: () => void): void {
    if (processor === null) run();
    else processor.take(bytes, run);
  }

  function afterDisk(server: Server, micros: number, run: () => void): void {
    timeline.after(micros, () => work(server, 0, run));
  }

  function begins(server: Server): void {
    const { download, view } = server;
    server.isReady = true;
    perform(
      server,
      diskDone(download, { kind: "load" }, { ok: true, value: { kind: "index", index } }, view),
    );
    sweep(server);
  }

  function sweep(server: Server): void {
    if (server.doneAt !== null) return;
    perform(server, tick(server.download, server.view));
    timeline.after(SWEEP, () => sweep(server));
  }

  function perform(server: Server, outs: readonly FetchOut[]): void {
    const { download, view } = server;
    for (const out of outs) {
      if (out.kind === "ask") ask(server, out);
      else if (out.kind === "disk") store(server, out);
      else if (out.kind === "follow") perform(server, followsNow(download, view));
      else if (out.kind === "done") {
        server.doneAt = timeline.now();
        done += 1;
        took = timeline.now();
        for (const follower of server.followers) tell(server, follower, { kind: "whole" });
      }
    }
    if (download.unannounced.length > 0) tellFollowers(server);
  }

  /**
   * Completes a disk request after a sampled latency. Preparing the stage is instant, because the start-up time
   * includes it.
   */
  function store(server: Server, { purpose, request }: Extract<FetchOut, { kind: "disk" }>): void {
    const answer = (result: DiskResult): void =>
      perform(server, diskDone(server.download, purpose, result, server.view));
    if (purpose.kind === "prepare") answer({ ok: true, value: emptyStage(index) });
    else {
      const known = purpose.kind === "commit" ? commits.get(server.start.address) : undefined;
      const took = known ?? drawn(disk, request.kind, prng);
      afterDisk(server, took, () => answer({ ok: true, value: { kind: "done" } }));
    }
  }

  function ask(server: Server, { purpose }: Extract<FetchOut, { kind: "ask" }>): void {
    if (purpose.kind !== "blocks") return;
    const { blocks, holder, isNumbered } = purpose;
    const answered = (bytes: number): void => {
      if (server.doneAt !== null) return;
      const bits = isNumbered ? new Uint8Array(Math.ceil(blocks.length / 8)).fill(0xff) : null;
      perform(server, answeredWith(server.download, purpose, DATA.subarray(0, bytes), server.view, bits));
    };
    const question: Question = { from: server, blocks, onResponse: answered };
    const other = byAddress.get(holder as Address);
    const length = bytesOfRequest(index, PATH, blocks, isNumbered);
    if (other !== undefined && other.start.zone !== server.start.zone) across += blocks.length;
    if (other !== undefined)
      carry(server.up, other, length, delayOf(SERVER_DELAY, prng), () => asked(other, question));
    else
      carry(server.up, null, length, delayOf(CLIENT_DELAY, prng), () => {
        timeline.after(drawn(source, "read_source", prng), () => {
          const bytes = lengthOf(index, blocks);
          const delay = delayOf(CLIENT_DELAY, prng);
          carry(client, server, bytesOfAnswer(bytes), delay, () => answered(bytes));
        });
      });
  }

  function asked(server: Server, question: Question): void {
    const conn = question.from.number as ConnId;
    const bytes = lengthOf(index, question.blocks);
    const ask = { bytes, imageBytes: index.totalBytes };
    if (begin(server.credit, conn, "follower", question, ask) === "now") read(server, question);
  }

  function read(server: Server, question: Question): void {
    const conn = question.from.number as ConnId;
    const bytes = lengthOf(index, question.blocks);
    afterDisk(server, drawn(disk, "read_blocks", prng), () => {
      const length = bytesOfAnswer(bytes);
      given(server.credit, conn, length, server.view.now, bytes);
      const { from, onResponse: answered } = question;
      const delay = delayOf(SERVER_DELAY, prng);
      const left = carry(server.up, from, length, delay, () => answered(bytes));
      timeline.at(left, () => {
        sent(server.credit, conn, server.view.now);
        for (let more = next(server.credit); more !== null; more = next(server.credit)) read(server, more);
      });
    });
  }

  /** Announces new blocks to the server's followers, in the same way as `kernel/downloads/following.ts`. */
  function tellFollowers(server: Server): void {
    const { download, followers, credit, view } = server;
    const isBusy = credit.shared >= CREDIT_SHARED_MAX;
    const { byFollower: told, nextAt } = announcements(download, followers.size, isBusy, view.now);
    for (const [at, follower] of [...followers].entries()) {
      const blocks = told[at] ?? [];
      if (blocks.length > 0) tell(server, follower, { kind: "blocks", blocks });
    }
    const due = nextAt === null ? Infinity : nextAt * MILLISECOND;
    if (due === Infinity || server.announceAt === due) return;
    server.announceAt = due;
    timeline.at(due, () => {
      if (server.announceAt === due) server.announceAt = Infinity;
      tellFollowers(server);
    });
  }

  function tell(server: Server, follower: Server, have: Have): void {
    if (follower.doneAt !== null) return;
    carry(server.up, follower, bytesOfHave(have), delayOf(SERVER_DELAY, prng), () => {
      if (follower.doneAt === null)
        perform(follower, haveCame(follower.download, server.start.address, have, follower.view));
    });
  }

  for (const { start, download } of servers) {
    const others = starts.filter((each) => each !== start);
    setPart(download.crossZone, around(start, others, index.image).part);
  }
  for (const { by, of, at } of follows) {
    const [server, other] = [byAddress.get(by), byAddress.get(of)];
    if (server === undefined || other === undefined) continue;
    server.download.neighbours.all.set(of, newNeighbour(server.start.zone !== other.start.zone));
    timeline.at(at + delayOf(SERVER_DELAY, prng), () => {
      other.followers.add(server);
      const { stored } = other.download;
      if (other.doneAt !== null) tell(other, server, { kind: "whole" });
      else if (stored.some((byte) => byte !== 0))
        tell(other, server, { kind: "bits", from: 0, bits: stored.slice() });
    });
  }
  for (const { to, part, at } of parts) {
    const server = byAddress.get(to);
    if (server === undefined) continue;
    timeline.at(at, () => {
      server.part = part;
      perform(server, sourcesChanged(server.download, server.view));
    });
  }
  for (const server of servers) timeline.at(server.start.at, () => begins(server));
  while (done < servers.length && timeline.now() < until)
    timeline.runUntil(timeline.now() + 10 * MILLISECOND);
  return {
    took: done < servers.length ? null : took,
    done,
    across,
    client,
    servers,
    events: timeline.count(),
  };
}

function lineOf(bitsPerSecond: number): Lane {
  return { ...createLane(), bitsPerSecond };
}

function delayOf(
  { delayMin, delayMax }: { readonly delayMin: number; readonly delayMax: number },
  prng: Prng,
): number {
  return delayMin + below(prng, delayMax - delayMin + 1);
}

function drawn(samples: Samples, kind: string, prng: Prng): number {
  const known = samples.get(kind) ?? [];
  return known[below(prng, Math.max(1, known.length))] ?? 0;
}

function lengthOf(index: PackedIndex, blocks: readonly number[]): number {
  let bytes = 0;
  for (const block of blocks) bytes += placeOfBlock(index, block).length;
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

function promiseOf({ image }: PackedIndex): Promised {
  return { image, timestamp: 0, signatures: [], stage: "stage", mode: "replace" };
}

/** Returns the block sources of a download: its neighbours, and the client if it has assigned a part. */
function candidatesOf(part: Part | null, { neighbours }: Download): readonly Candidate[] {
  const client: Candidate = {
    holder: CLIENT,
    client: true,
    mask: MASK_WHOLE,
    connected: true,
    announces: false,
    part,
  };
  const peers = Array.from(
    neighbours.all,
    ([holder, { hasWholeImage: isWhole }]): Candidate => ({
      holder,
      client: false,
      mask: isWhole ? MASK_WHOLE : MASK_INDEX,
      connected: true,
      announces: true,
      part: null,
    }),
  );
  return part === null ? peers : [client, ...peers];
}

function viewOf(timeline: Timeline, prng: Prng, candidates: FetchView["candidates"]): FetchView {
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
    supportsBatches: () => true,
    supportsLongResponses: () => true,
    supportsNonUtf8Names: () => true,
    isDeltaTransferEnabled: false,
    supportsChecksums: () => false,
    hasIndexMemory: () => true,
    waitsForCheck: () => false,
    hookStateOf: () => null,
  };
}
