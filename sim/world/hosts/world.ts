/**
 * A simulated world: hosts, a network and a virtual clock, all driven by one seed. The same seed and inputs always
 * produce the same run.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import { createCrypto, type Crypto } from "../determinism/cached-crypto.ts";
import { createRandomStreams, type RandomStreams } from "./random-streams.ts";
import type { Host, HostSpec, HostObserver } from "./host-types.ts";
import { createHost } from "./host.ts";
import { createConnectionTable, type ConnectionTable } from "../network/connections.ts";
import { createNetwork, type Network } from "../network/network.ts";
import { stateDigest } from "../determinism/state-digest.ts";
import { createTimeline, type Timeline } from "./timeline.ts";
import { createTrace, type Trace, type TraceListener } from "../determinism/trace.ts";

export type World = {
  readonly seed: string;
  readonly timeline: Timeline;
  readonly network: Network;
  readonly links: ConnectionTable;
  readonly draws: RandomStreams;
  readonly trace: Trace;
  addHost(spec: HostSpec): Host;
  host(name: string): Host | undefined;
  /** Returns all hosts in the order in which they were added. */
  hosts(): readonly Host[];
  /** Runs the simulation up to `time`, in virtual microseconds. */
  runUntil(time: number): void;
  /**
   * Ends the run by adding each host's final state to the trace hash, in order of name. In a large cluster, only a
   * sample of the hosts is hashed.
   */
  close(): void;
  digest(): string;
};

export type WorldOptions = {
  readonly seed: string;
  readonly observer?: HostObserver;
  readonly reader?: TraceListener;
  /** A cache of hashes and signatures. Sharing it between worlds saves time and does not affect results. */
  readonly crypto?: Crypto;
  /** If positive, seeds a shuffle of all unordered collections, which must not affect behaviour. */
  readonly shuffle?: number;
  /** If true, events are counted but not hashed, so the run has no trace hash (`digest`). */
  readonly counted?: boolean;
  /** Interval at which each host polls for input, in microseconds. With 0, input is handled immediately. */
  readonly turn?: number;
};

/** Maximum number of hosts whose final state is hashed, because the state of each host grows with the cluster. */
const FINAL_STATES_MAX = 200;

export function createWorld({
  seed,
  observer = {},
  reader,
  crypto = createCrypto(),
  shuffle = 0,
  counted = false,
  turn = 0,
}: WorldOptions): World {
  const timeline = createTimeline();
  const draws = createRandomStreams(seed);
  const network = createNetwork(timeline, draws, turn);
  const links = createConnectionTable(network, crypto);
  const trace = createTrace(timeline, reader, !counted);
  const hosts = new Map<string, Host>();
  return {
    seed,
    timeline,
    network,
    links,
    draws,
    trace,
    addHost(spec) {
      assert(!hosts.has(spec.name), "host names are unique");
      const host = createHost(spec, { network, links, draws, seed, crypto, trace, observer, shuffle });
      hosts.set(spec.name, host);
      return host;
    },
    host: (name) => hosts.get(name),
    hosts: () => [...hosts.values()],
    runUntil: (time) => timeline.runUntil(time),
    close() {
      if (counted) return;
      const names = [...hosts.keys()].toSorted();
      const step = Math.ceil(names.length / FINAL_STATES_MAX);
      for (const name of names.filter((_, at) => at % step === 0)) {
        const state = hosts.get(name)?.known() ?? null;
        if (state !== null) trace.absorb([name, stateDigest(state)]);
      }
    },
    digest: () => trace.digest(),
  };
}
