/**
 * Calibrates the swarm model by running the full kernel. It measures the inputs that the model cannot compute: when
 * each server starts requesting blocks and from which neighbours, and how long the disk takes for a block and for the
 * commit.
 */
import { assert } from "../../kernel/assert.ts";
import type { Effect } from "../../kernel/effect.ts";
import type { Event } from "../../kernel/event.ts";
import type { Address, ConnId, MachineId, OpId } from "../../kernel/ids.ts";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import { decodeFrame, isResponse } from "../../kernel/wire/frame.ts";
import type { Process } from "../world/host-types.ts";
import type { Crypto } from "../digest/crypto.ts";
import type { Cast } from "../run/participants.ts";
import { type SwarmOptions, beginSwarm, leastOf, patienceOf } from "../measure/swarm.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";
import type { Begun, Follow, Start, Told } from "./begun.ts";
import { withMoreServers } from "./more-servers.ts";

export type Measured = Begun & {
  /** Latency samples of the servers' disks, by kind of request. */
  readonly disk: Samples;
  /**
   * Commit latency of each measured server. It is kept per server because it varies the most, and the slowest server
   * decides the result.
   */
  readonly commits: ReadonlyMap<Address, number>;
  /** Latency samples of the client's disk, by kind of request. */
  readonly source: Samples;
};
export type Samples = ReadonlyMap<string, readonly number[]>;

/**
 * Maximum number of servers whose start-up the full kernel simulates. Start-up times for larger clusters are sampled
 * from these.
 */
const STARTS_MAX = 150;
/** Number of servers used to measure disk latency, which does not depend on the cluster size. */
const FEW = 8;
/** Extra time after the last server has started, during which the remaining connections to neighbours open. */
const REST = 5 * MILLISECOND;
const START_MAX = 60 * SECOND;
const SAMPLES_MAX = 2_000;

type Watch = {
  readonly event: (event: Event) => void;
  readonly effects: (effects: readonly Effect[]) => void;
};

function watched(process: Process, { event: came, effects: went }: Watch): Process {
  const { machine } = process;
  return {
    ...process,
    machine: {
      wakeAt: () => machine.wakeAt(),
      step(event, at) {
        came(event);
        const effects = machine.step(event, at);
        went(effects);
        return effects;
      },
    },
  };
}

export function measure(options: SwarmOptions, cast: Cast, crypto: Crypto): Measured {
  const servers = Math.min(STARTS_MAX, options.servers);
  const begun = measureStart({ ...options, servers }, cast, crypto);
  return {
    ...(servers < options.servers ? withMoreServers(begun, options) : begun),
    ...measureDisks(options, cast, crypto),
  };
}

/** Runs the full cluster until every server has started to request blocks, and returns the start-up times. */
export function measureStart(options: SwarmOptions, cast: Cast, crypto: Crypto): Begun {
  let signedAt: number | null = null;
  let index: PackedIndex | null = null;
  const starts = new Map<string, Start>();
  const parts: Told[] = [];
  const follows: Follow[] = [];
  let now = (): number => 0;
  const since = (): number => now() - (signedAt ?? 0);
  const node: Cast["node"] = (spec, start) => {
    const dialled = new Map<ConnId, Address>();
    const { address, name } = spec;
    const machine = spec.machine as MachineId;
    const zone = spec.settings?.zone ?? null;
    const sees = (conn: ConnId, bytes: Uint8Array): void => {
      if (isResponse(bytes)) return;
      const decoded = decodeFrame(bytes);
      if (!decoded.ok) return;
      const { message } = decoded;
      if (message.kind === "notification" && message.notification.type === "Follow") {
        const of = dialled.get(conn);
        assert(of !== undefined, "a server sends Follow only on connections that it dialled");
        follows.push({ by: address, of, at: since() });
      }
      if (message.kind === "request" && message.request.type.startsWith("GetBlock")) begins();
    };
    const begins = (): void => {
      if (starts.has(name)) return;
      const { bitsPerSecond } = hostOf(name).station.up;
      starts.set(name, { address, machine, zone, bitsPerSecond, at: since() });
    };
    return watched(cast.node(spec, start), {
      event(event) {
        if (event.kind === "disk_done" && event.result.ok) {
          const { value } = event.result;
          if (value.kind === "index") ({ index } = value);
          if (value.kind === "stage") begins();
        }
        if (event.kind !== "frame" || signedAt === null || isResponse(event.bytes)) return;
        const decoded = decodeFrame(event.bytes);
        if (!decoded.ok || decoded.message.kind !== "notification") return;
        const { notification } = decoded.message;
        if (notification.type === "PublishImage" && notification.part !== undefined)
          parts.push({ to: address, part: notification.part, at: since() });
      },
      effects(effects) {
        for (const effect of effects) if (effect.kind === "dial") dialled.set(effect.conn, effect.address);
        if (signedAt === null) return;
        for (const effect of effects) if (effect.kind === "send_frame") sees(effect.conn, effect.bytes);
      },
    });
  };
  const { world, hostOf } = beginSwarm(options, { ...cast, node }, crypto, {
    built({ timeline }) {
      now = () => timeline.now();
    },
    marked(_host, mark) {
      if (mark === "signing") signedAt = now();
    },
  });
  const end = now() + START_MAX;
  // Also wait for all part assignments, because a server may learn of the upload from a peer before the client reaches
  // it.
  const hasParts = (): boolean => new Set(parts.map(({ to }) => to)).size >= (parts.at(-1)?.part.parts ?? 1);
  while ((starts.size < options.servers || !hasParts()) && now() < end) world.runUntil(now() + MILLISECOND);
  assert(
    starts.size === options.servers && index !== null,
    "every server of a healthy cluster starts to request blocks",
  );
  world.runUntil(now() + REST);
  return { index, follows, parts, starts: [...starts.values()] };
}

/**
 * Measures disk latencies by uploading the image to a few servers. CPU costs are disabled, because waiting for the CPU
 * would distort the samples.
 */
function measureDisks(
  options: SwarmOptions,
  cast: Cast,
  crypto: Crypto,
): Pick<Measured, "disk" | "commits" | "source"> {
  const disk = new Map<string, number[]>();
  const source = new Map<string, number[]>();
  const commits = new Map<Address, number>();
  const done = new Set<string>();
  let now = (): number => 0;
  const timed = (process: Process, samples: Map<string, number[]>, address: Address): Process => {
    const begun = new Map<OpId, { readonly kind: string; readonly at: number }>();
    return watched(process, {
      event(event) {
        const request = event.kind === "disk_done" ? begun.get(event.op) : undefined;
        if (event.kind !== "disk_done" || request === undefined) return;
        begun.delete(event.op);
        const known = samples.get(request.kind) ?? [];
        const took = now() - request.at;
        if (known.length < SAMPLES_MAX) known.push(took);
        if (request.kind === "commit") commits.set(address, took);
        samples.set(request.kind, known);
      },
      effects(effects) {
        for (const effect of effects)
          if (effect.kind === "disk") begun.set(effect.op, { kind: effect.request.kind, at: now() });
      },
    });
  };
  const few: Cast = {
    ...cast,
    node: (spec, start) => timed(cast.node(spec, start), disk, spec.address),
    client: (spec, start) => timed(cast.client(spec, start), source, spec.address),
  };
  const servers = Math.min(FEW, options.servers);
  const { world } = beginSwarm({ ...options, servers, slowPercent: 0, prices: undefined }, few, crypto, {
    built({ timeline }) {
      now = () => timeline.now();
    },
    marked(host, mark) {
      if (mark === "download_done") done.add(host);
    },
  });
  const end = now() + patienceOf(leastOf({ ...options, slowPercent: 0 }));
  while (done.size < servers && now() < end) world.runUntil(now() + 10 * MILLISECOND);
  assert(done.size === servers, "every server of a healthy cluster receives the image");
  return { disk, commits, source };
}
