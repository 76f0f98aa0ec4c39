/**
 * Extrapolates the start-up phase of a large cluster from that of a smaller one. A server announces the image to the
 * neighbours that it follows. The delay of each step does not depend on the cluster size, so we sample it from the
 * measured delays.
 */
import type { Address, MachineId } from "../../../kernel/core/model/ids.ts";
import { selectZoneNeighbours } from "../../../kernel/block-scheduling/sources/zones.ts";
import { randomBelow, keyedPrng } from "../../../kernel/core/base/prng.ts";
import { addressOf } from "../../world/network/addresses.ts";
import { machineOf, zoneOf } from "../../runner/cluster/create-server.ts";
import { type SwarmOptions, linkRateAt } from "../performance/replication-time.ts";
import { createTimeline } from "../../world/hosts/timeline.ts";
import type { SwarmStartup, FollowSubscription, ServerStartup } from "./initial-conditions.ts";

/** Measured delays of the start-up steps, in microseconds. */
type StartupDelays = {
  /**
   * Delays from a server gaining its first follower to it sending its own first `Follow` message (a subscription to a
   * neighbour).
   */
  readonly hops: readonly number[];
  /**
   * Delays from a server's first `Follow` message (a subscription to a neighbour) to each `Follow` message that it
   * sends.
   */
  readonly follows: readonly number[];
  /** Delays from a server's first `Follow` message (a subscription to a neighbour) to its first block request. */
  readonly starts: readonly number[];
};

export function extrapolateStartup(measured: SwarmStartup, options: SwarmOptions): SwarmStartup {
  const { index } = measured;
  const delays = startupDelaysOf(measured);
  const prng = keyedPrng(options.seed, "more-servers");
  const sample = (from: readonly number[]): number => from[randomBelow(prng, from.length)] ?? 0;
  const members = Array.from({ length: options.servers }, (_, at) => {
    const name = `n${at + 1}`;
    const bitsPerSecond = linkRateAt(options, at);
    const machine = machineOf(name) as MachineId;
    return { address: addressOf(name), machine, zone: zoneOf(options.zones, name), bitsPerSecond };
  });
  const byAddress = new Map(members.map((member) => [member.address, member]));
  const starts = new Map<Address, ServerStartup>();
  const follows: FollowSubscription[] = [];
  const timeline = createTimeline();

  function learnOfImage(address: Address): void {
    const member = byAddress.get(address);
    if (member === undefined || starts.has(address)) return;
    starts.set(address, { ...member, at: timeline.now() + sample(delays.starts) });
    const { near, far } = selectZoneNeighbours(
      member,
      members.filter((each) => each !== member),
      index.totalBytes,
    );
    for (const { address: of } of [...near, ...far]) {
      const at = timeline.now() + sample(delays.follows);
      follows.push({ by: address, of, at });
      timeline.at(at + sample(delays.hops), () => learnOfImage(of));
    }
  }

  const first = earliestFollowBy(measured.follows, ({ by }) => by);
  for (const to of new Set(measured.parts.map((each) => each.to)))
    timeline.at(first.get(to) ?? 0, () => learnOfImage(to));
  timeline.runUntil(Infinity);
  return { ...measured, starts: [...starts.values()], follows };
}

function startupDelaysOf({ starts, parts, follows }: SwarmStartup): StartupDelays {
  const first = earliestFollowBy(follows, ({ by }) => by);
  const firstFollowedAt = earliestFollowBy(follows, ({ of }) => of);
  const byClient = new Set(parts.map(({ to }) => to));
  const sinceFirst = ({ address, at }: { readonly address: Address; readonly at: number }): number =>
    Math.max(0, at - (first.get(address) ?? at));
  const others = starts.filter(({ address }) => !byClient.has(address));
  return {
    hops: others.map(({ address }) =>
      Math.max(0, (first.get(address) ?? 0) - (firstFollowedAt.get(address) ?? 0)),
    ),
    follows: follows.map(({ by, at }) => sinceFirst({ address: by, at })),
    starts: others.map(sinceFirst),
  };
}

function earliestFollowBy(
  follows: readonly FollowSubscription[],
  keyOf: (follow: FollowSubscription) => Address,
): Map<Address, number> {
  const first = new Map<Address, number>();
  for (const follow of follows)
    first.set(keyOf(follow), Math.min(follow.at, first.get(keyOf(follow)) ?? Infinity));
  return first;
}
