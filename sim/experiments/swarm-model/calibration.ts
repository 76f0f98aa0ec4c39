/**
 * Calibrates the swarm model by running the full kernel. It measures the inputs that the model cannot compute: when
 * each server starts requesting blocks and from which neighbours, and how long the disk takes for a block and for the
 * commit.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { Address, ConnId, MachineId, OpId } from "../../../kernel/core/model/ids.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import { decodeFrame, isResponse } from "../../../kernel/core/wire/messages/frame-codec.ts";
import type { Process } from "../../world/hosts/host-types.ts";
import type { Crypto } from "../../world/determinism/cached-crypto.ts";
import type { ProtocolUnderTest } from "../../runner/protocols/protocol-interface.ts";
import {
  type SwarmOptions,
  startSwarm,
  minSwarmSeconds,
  swarmTimeoutMicros,
} from "../performance/replication-time.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import type {
  SwarmStartup,
  FollowSubscription,
  ServerStartup,
  PartAssignment,
} from "./initial-conditions.ts";
import { extrapolateStartup } from "./extrapolation.ts";
import { getOrCreate } from "../../invariants/tables.ts";

export type ModelCalibration = SwarmStartup & {
  /** Latency samples of the servers' disks, by kind of request. */
  readonly disk: LatencySamples;
  /**
   * Commit latency of each measured server. It is kept per server because it varies the most, and the slowest server
   * decides the result.
   */
  readonly commits: ReadonlyMap<Address, number>;
  /** Latency samples of the client's disk, by kind of request. */
  readonly source: LatencySamples;
};
export type LatencySamples = ReadonlyMap<string, readonly number[]>;

/**
 * Maximum number of servers whose start-up the full kernel simulates. Start-up times for larger clusters are sampled
 * from these.
 */
const SIMULATED_STARTS_MAX = 150;
/** Number of servers used to measure disk latency, which does not depend on the cluster size. */
const DISK_SAMPLE_SERVERS = 8;
/** Extra time after the last server has started, during which the remaining connections to neighbours open. */
const SETTLE_MICROS = 5 * MILLISECOND;
const STARTUP_TIMEOUT_MICROS = 60 * SECOND;
const SAMPLES_MAX = 2_000;

type StepObserver = {
  readonly event: (event: Event) => void;
  readonly effects: (effects: readonly Effect[]) => void;
};

function withObserver(process: Process, { event: onEvent, effects: onEffects }: StepObserver): Process {
  const { machine } = process;
  return {
    ...process,
    machine: {
      wakeAt: () => machine.wakeAt(),
      step(event, at) {
        onEvent(event);
        const effects = machine.step(event, at);
        onEffects(effects);
        return effects;
      },
    },
  };
}

export function calibrateModel(
  options: SwarmOptions,
  protocol: ProtocolUnderTest,
  crypto: Crypto,
): ModelCalibration {
  const servers = Math.min(SIMULATED_STARTS_MAX, options.servers);
  const startup = measureSwarmStartup({ ...options, servers }, protocol, crypto);
  return {
    ...(servers < options.servers ? extrapolateStartup(startup, options) : startup),
    ...measureDisks(options, protocol, crypto),
  };
}

/** Runs the full cluster until every server has started to request blocks, and returns the start-up times. */
export function measureSwarmStartup(
  options: SwarmOptions,
  protocol: ProtocolUnderTest,
  crypto: Crypto,
): SwarmStartup {
  let signedAt: number | null = null;
  let index: PackedIndex | null = null;
  const starts = new Map<string, ServerStartup>();
  const parts: PartAssignment[] = [];
  const follows: FollowSubscription[] = [];
  let now = (): number => 0;
  const sinceSignature = (): number => now() - (signedAt ?? 0);
  const node: ProtocolUnderTest["node"] = (spec, start) => {
    const dialled = new Map<ConnId, Address>();
    const { address, name } = spec;
    const machine = spec.machine as MachineId;
    const zone = spec.settings?.zone ?? null;
    const onFrameSent = (conn: ConnId, bytes: Uint8Array): void => {
      if (isResponse(bytes)) return;
      const decoded = decodeFrame(bytes);
      if (!decoded.ok) return;
      const { message } = decoded;
      if (message.kind === "notification" && message.notification.type === "Follow") {
        const of = dialled.get(conn);
        assert(of !== undefined, "a server sends Follow only on connections that it dialled");
        follows.push({ by: address, of, at: sinceSignature() });
      }
      if (message.kind === "request" && message.request.type.startsWith("GetBlock")) recordStart();
    };
    const recordStart = (): void => {
      if (starts.has(name)) return;
      const { bitsPerSecond } = hostOf(name).station.up;
      starts.set(name, { address, machine, zone, bitsPerSecond, at: sinceSignature() });
    };
    return withObserver(protocol.node(spec, start), {
      event(event) {
        if (event.kind === "disk_done" && event.result.ok) {
          const { value } = event.result;
          if (value.kind === "index") ({ index } = value);
          if (value.kind === "stage") recordStart();
        }
        if (event.kind !== "frame" || signedAt === null || isResponse(event.bytes)) return;
        const decoded = decodeFrame(event.bytes);
        if (!decoded.ok || decoded.message.kind !== "notification") return;
        const { notification } = decoded.message;
        if (notification.type === "PublishImage" && notification.part !== undefined)
          parts.push({ to: address, part: notification.part, at: sinceSignature() });
      },
      effects(effects) {
        for (const effect of effects) if (effect.kind === "dial") dialled.set(effect.conn, effect.address);
        if (signedAt === null) return;
        for (const effect of effects)
          if (effect.kind === "send_frame") onFrameSent(effect.conn, effect.bytes);
      },
    });
  };
  const { world, hostOf } = startSwarm(options, { ...protocol, node }, crypto, {
    built({ timeline }) {
      now = () => timeline.now();
    },
    marked(_host, mark) {
      if (mark === "signing") signedAt = now();
    },
  });
  const end = now() + STARTUP_TIMEOUT_MICROS;
  // Also wait until the client has assigned every share of the image, because a server may learn of the upload from a
  // peer before the client reaches it.
  const hasParts = (): boolean => new Set(parts.map(({ to }) => to)).size >= (parts.at(-1)?.part.parts ?? 1);
  while ((starts.size < options.servers || !hasParts()) && now() < end) world.runUntil(now() + MILLISECOND);
  assert(
    starts.size === options.servers && index !== null,
    "every server of a healthy cluster starts to request blocks",
  );
  world.runUntil(now() + SETTLE_MICROS);
  return { index, follows, parts, starts: [...starts.values()] };
}

/**
 * Measures disk latencies by uploading the image to a few servers. CPU costs are disabled, because waiting for the CPU
 * would distort the samples.
 */
function measureDisks(
  options: SwarmOptions,
  protocol: ProtocolUnderTest,
  crypto: Crypto,
): Pick<ModelCalibration, "disk" | "commits" | "source"> {
  const disk = new Map<string, number[]>();
  const source = new Map<string, number[]>();
  const commits = new Map<Address, number>();
  const done = new Set<string>();
  let now = (): number => 0;
  const withDiskTiming = (process: Process, samples: Map<string, number[]>, address: Address): Process => {
    const pendingRequests = new Map<OpId, { readonly kind: string; readonly at: number }>();
    return withObserver(process, {
      event(event) {
        const request = event.kind === "disk_done" ? pendingRequests.get(event.op) : undefined;
        if (event.kind !== "disk_done" || request === undefined) return;
        pendingRequests.delete(event.op);
        const kindSamples = getOrCreate(samples, request.kind, () => []);
        const latency = now() - request.at;
        if (kindSamples.length < SAMPLES_MAX) kindSamples.push(latency);
        if (request.kind === "commit") commits.set(address, latency);
      },
      effects(effects) {
        for (const effect of effects)
          if (effect.kind === "disk")
            pendingRequests.set(effect.op, { kind: effect.request.kind, at: now() });
      },
    });
  };
  const timedProtocol: ProtocolUnderTest = {
    ...protocol,
    node: (spec, start) => withDiskTiming(protocol.node(spec, start), disk, spec.address),
    client: (spec, start) => withDiskTiming(protocol.client(spec, start), source, spec.address),
  };
  const servers = Math.min(DISK_SAMPLE_SERVERS, options.servers);
  const { world } = startSwarm(
    { ...options, servers, slowPercent: 0, prices: undefined },
    timedProtocol,
    crypto,
    {
      built({ timeline }) {
        now = () => timeline.now();
      },
      marked(host, mark) {
        if (mark === "download_done") done.add(host);
      },
    },
  );
  const end = now() + swarmTimeoutMicros(minSwarmSeconds({ ...options, slowPercent: 0 }));
  while (done.size < servers && now() < end) world.runUntil(now() + 10 * MILLISECOND);
  assert(done.size === servers, "every server of a healthy cluster receives the image");
  return { disk, commits, source };
}
