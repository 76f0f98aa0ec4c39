/**
 * The documented rules on clusters and their voters, for the main directory.
 *
 * The model learns from the databases which voter lists exist. Whether a list may start a cluster of its own depends only
 * on what operators and faults have done.
 */
import { serves } from "./configuration.ts";
import type { Epoch, Fact, Founding, Member } from "./facts.ts";
import type { Model } from "./model.ts";

export const AUTOMATIC_VOTERS_MAX = 5;

/** Returns true if `host` has listed `peer` since `time`. A process may remember every address that it has listed. */
export function hasListed(model: Model, host: string, peer: string, time: number): boolean {
  return model.configsSince(host, time).some(({ peers }) => peers.some(({ name }) => name === peer));
}

export function listEachOther(model: Model, a: string, b: string): boolean {
  const lists = (host: string, peer: string): boolean =>
    model.config(host).peers.some(({ name }) => name === peer);
  return a === b || (lists(a, b) && lists(b, a));
}

/** Returns these servers, and all that peer files have linked to them since `time`, in either direction. */
export function linkedServers(model: Model, hosts: readonly string[], time: number): ReadonlySet<string> {
  const linked = new Set(hosts);
  for (const host of linked)
    for (const other of model.servers.keys())
      if (!linked.has(other) && (hasListed(model, host, other, time) || hasListed(model, other, host, time)))
        linked.add(other);
  return linked;
}

/** Returns the server that has the machine ID and the database of a seat. */
export function holderOf(model: Model, { machine, token }: Member): string | undefined {
  return [...model.servers.values()].find(
    (each) => each.machine === machine && model.host(each.name).votes?.token === token,
  )?.name;
}

/** Returns a server's list of voters, or null if it has none or the list has dissolved. */
export function voterListOf(model: Model, host: string): Epoch | null {
  const epoch = model.host(host).votes?.epoch ?? null;
  return epoch?.members.length === 0 ? null : epoch;
}

export function foundingOf(model: Model, host: string): Founding | undefined {
  return model.foundings.get(model.host(host).votes?.epoch?.id ?? "");
}

/** Assigns a stored epoch to its cluster. Call it before the model applies the fact. */
export function recordCluster(
  model: Model,
  { host, state: { epoch, accepted } }: Fact<"votes_loaded" | "votes_stored">,
): void {
  if (accepted !== null && !model.proposals.has(accepted.epoch.id))
    model.proposals.set(accepted.epoch.id, model.env.now());
  if (epoch === null) return;
  const founding = model.foundings.get(epoch.id) ?? traceFounding(model, host, epoch);
  model.foundings.set(epoch.id, founding);
  model.host(host).clusters.add(founding);
  founding.isDissolved ||= epoch.members.length === 0;
}

/** Returns the cluster of a new epoch, which `host` is the first to store. */
function traceFounding(model: Model, host: string, epoch: Epoch): Founding {
  const inherited = epoch.isForced ? undefined : model.foundings.get(epoch.previous?.id ?? "");
  if (inherited !== undefined) return inherited;
  const [at, { peers, settings }] = [model.env.now(), model.config(host)];
  const isNamed = settings?.everywhere.voters !== undefined || hasCommand(model, host, "init");
  const servers = isNamed
    ? epoch.members.flatMap((member) => holderOf(model, member) ?? [])
    : [host, ...peers.map(({ name }) => name)];
  const reaches = (earlier: Founding): boolean =>
    servers.some(
      (name) =>
        foundingOf(model, name) === earlier ||
        (earlier.servers.includes(name) && model.host(name).diskReplacedAt < earlier.proposedAt),
    );
  // After a dissolution, the servers start again as if no earlier cluster had existed.
  const dissolvedAt = model.foundings.get(epoch.previous?.id ?? "")?.at ?? -1;
  const isSeparate =
    hasCommand(model, host, "reset") ||
    (epoch.previous === null || epoch.previous.members.length === 0
      ? ![...model.foundings.values()].some(
          (each) => each.at > dissolvedAt && !each.isDissolved && reaches(each),
        )
      : mayReset(model, host, epoch.previous.members));
  return { at, proposedAt: model.proposals.get(epoch.id) ?? at, servers, isSeparate, isDissolved: false };
}

/** Returns true if the holder of a master key has sent one of these `voters` commands to the server's cluster. */
export function hasCommand(model: Model, host: string, ...actions: readonly string[]): boolean {
  return model.votersCommands.some(
    ({ action, to, at }) => actions.includes(action) && linkedServers(model, to, at).has(host),
  );
}

/** Without a command, a reset needs `force-voters`, or the loss of so many databases that no majority is left. */
function mayReset(model: Model, host: string, seats: readonly Member[]): boolean {
  const isForced = model
    .configsSince(host, 0)
    .some(({ settings }) => settings?.everywhere.forceVoters !== undefined);
  const lost = seats.filter(({ machine }) =>
    [...model.servers.values()].some(
      (each) =>
        each.machine === machine &&
        (model.isImpaired(each.name, "disk_replaced", "disk_error") ||
          model.configsSince(each.name, 0).some((earlier) => earlier.machine !== machine)),
    ),
  );
  return isForced || 2 * lost.length >= seats.length;
}

/** Counts the servers that a client can find from its entry servers. Nothing leads it to a server that none lists. */
export function countDiscoverable(model: Model, entries: readonly string[]): number {
  return discoverableFrom(model, entries).size;
}

/** Returns these servers, the peers that they list, the peers of those, and so on. */
export function discoverableFrom(model: Model, entries: readonly string[]): ReadonlySet<string> {
  const found = new Set(entries.filter((name) => model.servers.has(name)));
  for (const host of found)
    for (const { name } of model.config(host).peers) if (model.servers.has(name)) found.add(name);
  return found;
}

/** Returns the servers that a client cannot overlook, because every peer file has always listed them. */
export function permanentMembers(model: Model, path: string): readonly string[] {
  const configs = [...model.servers.keys()].flatMap((host) => model.configsSince(host, 0));
  const lists = configs.map(({ name, peers }) => new Set([name, ...peers.map((peer) => peer.name)]));
  return [...model.servers].flatMap(([host, { machine }]) => {
    const isUnique = configs.every((each) => (each.name === host) === (each.machine === machine));
    const isServing = model.configsSince(host, 0).every((config) => serves(config, path));
    return isUnique && isServing && lists.every((list) => list.has(host)) ? [host] : [];
  });
}
