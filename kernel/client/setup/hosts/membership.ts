/** Decides whether the machines form at most one cluster. A member is a machine that has a cluster key. */
import type { Fault } from "../fault.ts";
import { type Host, keyHistoryOf } from "./host.ts";

export function isMember({ state }: Host): boolean {
  return state.fingerprints.length > 0;
}

export function lists(one: Host, other: Host): boolean {
  return other.names.some((name) => one.state.peers.includes(name));
}

/** Returns the members that have missed no revision and no revocation, as far as the others can tell. */
export function selectNewest<Member extends Host>(members: readonly Member[]): readonly Member[] {
  const compare = ({ state: { record: a } }: Member, { state: { record: b } }: Member): number =>
    a.history.length - b.history.length || a.generation - b.generation;
  return members.filter((one) => members.every((other) => compare(one, other) >= 0));
}

/** @param expected the fingerprints of the project's target, if it has any */
export function findForeignHosts(machines: readonly Host[], expected: readonly string[]): readonly Fault[] {
  const members = machines.filter(isMember);
  // A machine that the user has not named is the better witness of the project's cluster.
  const reference = members.find(({ isNamed }) => !isNamed) ?? members[0];
  const keys = expected.length > 0 ? expected : (reference?.state.fingerprints ?? []);
  const owner = expected.length > 0 ? "ciruela.yaml" : reference?.label;
  const holdersOf = (some: readonly string[]) =>
    members.filter(({ state }) => keyHistoryOf(state).some((each) => some.includes(each)));
  const ours = holdersOf(holdersOf(keys).flatMap(({ state }) => keyHistoryOf(state)));
  // A rotation by hand leaves no history of keys, so a majority must vouch for a member that has missed it.
  const isVouchedFor = (one: Host): boolean =>
    ours.length > 1 &&
    ours.every(
      (other) => 2 * ours.length > other.state.peers.length && lists(one, other) && lists(other, one),
    );
  return members
    .filter((each) => !ours.includes(each) && !isVouchedFor(each))
    .map(({ label, state }) => ({
      reason: "two_clusters",
      host: label,
      message: `this host has the cluster key ${state.fingerprints[0]}, but ${owner} has ${keys[0]}: setup never joins two clusters, so leave the host out, or use another --target`,
    }));
}

/** Finds members that share the key, but are not connected through `peers.txt`, such as a restored test copy. */
export function findSeparateMembers(machines: readonly Host[]): readonly Fault[] {
  const members = machines.filter(isMember);
  const connected = new Set(members.slice(-1));
  for (const one of connected)
    for (const other of members) if (lists(one, other) || lists(other, one)) connected.add(other);
  return members
    .filter((each) => !connected.has(each))
    .map(({ label }) => ({
      reason: "two_clusters",
      host: label,
      message: `this host has the key of ${members.at(-1)?.label}, but neither lists the other's servers: setup never joins two clusters, so leave the host out, or erase its data and configuration`,
    }));
}

/** Returns the members that belong to the cluster with these fingerprints. */
export function selectOurs(machines: readonly Host[], fingerprints: readonly string[]): readonly Host[] {
  const foreign = findForeignHosts(machines, fingerprints);
  return machines.filter((each) => isMember(each) && !foreign.some(({ host }) => host === each.label));
}

/** Returns the items that have the same key, if they are more than half of `total`. */
export function findMajority<Item>(
  items: readonly Item[],
  keyOf: (item: Item) => string,
  total = items.length,
): readonly Item[] {
  const groups = new Map<string, Item[]>();
  for (const item of items) {
    const key = keyOf(item);
    groups.set(key, [...(groups.get(key) ?? []), item]);
  }
  return [...groups.values()].find(({ length }) => 2 * length > total) ?? [];
}
