/**
 * Extrapolates the start-up phase of a large cluster from that of a smaller one. A server announces the image to the
 * neighbours that it follows. The delay of each step does not depend on the cluster size, so we sample it from the
 * measured delays.
 */
import type { Address, MachineId } from "../../kernel/ids.ts";
import { around } from "../../kernel/fetch/zones.ts";
import { below, keyed } from "../../kernel/prng.ts";
import { addressOf } from "../network/addresses.ts";
import { machineOf, zoneOf } from "../run/servers.ts";
import { type SwarmOptions, rateOf } from "../measure/swarm.ts";
import { createTimeline } from "../world/timeline.ts";
import type { Begun, Follow, Start } from "./begun.ts";

/** Measured delays of the start-up steps, in microseconds. */
type Steps = {
  /** Delays between a server's first follower subscribing and the server sending its own first `Follow`. */
  readonly hops: readonly number[];
  /** Delays between a server's first `Follow` and each `Follow` that it sends. */
  readonly follows: readonly number[];
  /** Delays between a server's first `Follow` and its first block request. */
  readonly starts: readonly number[];
};

export function withMoreServers(few: Begun, options: SwarmOptions): Begun {
  const { index } = few;
  const steps = stepsOf(few);
  const prng = keyed(options.seed, "more-servers");
  const drawn = (from: readonly number[]): number => from[below(prng, from.length)] ?? 0;
  const members = Array.from({ length: options.servers }, (_, at) => {
    const name = `n${at + 1}`;
    const bitsPerSecond = rateOf(options, at);
    const machine = machineOf(name) as MachineId;
    return { address: addressOf(name), machine, zone: zoneOf(options.zones, name), bitsPerSecond };
  });
  const byAddress = new Map(members.map((member) => [member.address, member]));
  const starts = new Map<Address, Start>();
  const follows: Follow[] = [];
  const timeline = createTimeline();

  function hears(address: Address): void {
    const member = byAddress.get(address);
    if (member === undefined || starts.has(address)) return;
    starts.set(address, { ...member, at: timeline.now() + drawn(steps.starts) });
    const { near, far } = around(
      member,
      members.filter((each) => each !== member),
      index.image,
    );
    for (const { address: of } of [...near, ...far]) {
      const at = timeline.now() + drawn(steps.follows);
      follows.push({ by: address, of, at });
      timeline.at(at + drawn(steps.hops), () => hears(of));
    }
  }

  const first = firstOf(few.follows, ({ by }) => by);
  for (const to of new Set(few.parts.map((each) => each.to)))
    timeline.at(first.get(to) ?? 0, () => hears(to));
  timeline.runUntil(Infinity);
  return { ...few, starts: [...starts.values()], follows };
}

function stepsOf({ starts, parts, follows }: Begun): Steps {
  const first = firstOf(follows, ({ by }) => by);
  const heard = firstOf(follows, ({ of }) => of);
  const byClient = new Set(parts.map(({ to }) => to));
  const sinceFirst = ({ address, at }: { readonly address: Address; readonly at: number }): number =>
    Math.max(0, at - (first.get(address) ?? at));
  const others = starts.filter(({ address }) => !byClient.has(address));
  return {
    hops: others.map(({ address }) => Math.max(0, (first.get(address) ?? 0) - (heard.get(address) ?? 0))),
    follows: follows.map(({ by, at }) => sinceFirst({ address: by, at })),
    starts: others.map(sinceFirst),
  };
}

function firstOf(follows: readonly Follow[], keyOf: (follow: Follow) => Address): Map<Address, number> {
  const first = new Map<Address, number>();
  for (const follow of follows)
    first.set(keyOf(follow), Math.min(follow.at, first.get(keyOf(follow)) ?? Infinity));
  return first;
}
