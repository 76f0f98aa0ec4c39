/**
 * Plans the rotation of the cluster key from the servers' key files alone, so that any checkout can continue one.
 *
 *   [old] -> [old, new] -> [new, old]    --rotate-key
 *   [new, old] -> [new]                  --drop-old-key
 *
 * The comment of a new key names the keys that it replaces. That orders the keys, so a repair never restores an older
 * one, and it lets a checkout with an old fingerprint recognise its cluster.
 */
import { type KeyLine, keyHistoryOf, type Server } from "./host.ts";
import { majorityOf, type Roster } from "./roster.ts";

/** The new content of `cluster.key` on some servers. All of them must have loaded it before the next round. */
export type KeyRound = { readonly servers: readonly Server[]; readonly keys: readonly KeyLine[] };
export type CurrentKeys = readonly [KeyLine, ...KeyLine[]];

const holds = ({ state }: Server, { id }: KeyLine): boolean => state.fingerprints.includes(id);

function isJoining(server: Server, { members, added }: Pick<Roster, "members" | "added">): boolean {
  const isListed = members.some((other) => other !== server && other.state.peers.includes(server.address));
  return server.state.pending === "join" || added.includes(server) || (server.isNamed && !isListed);
}

function activeKeysOf(members: readonly Server[]): readonly KeyLine[] {
  const active = members.flatMap(({ state }) => state.keys.slice(0, 1));
  return active.filter(({ id }, at) => active.findIndex((each) => each.id === id) === at);
}

/** Returns the newest key that is in use and that a majority has, followed by the other accepted keys. Null if unclear. */
export function currentKeysOf(roster: Pick<Roster, "members" | "listed" | "added">): CurrentKeys | null {
  // A host that is only joining may have the key of an earlier attempt or membership.
  const established = roster.members.filter((each) => !isJoining(each, roster));
  const members = established.length > 0 ? established : roster.members;
  const joining = roster.members.filter((each) => !members.includes(each)).map(({ address }) => address);
  const listed = roster.listed.filter((address) => !joining.includes(address));
  const active = activeKeysOf(members);
  const [current, rival] = active.filter(
    (key) =>
      !active.some(({ replaces }) => replaces.includes(key.id)) &&
      members.filter((each) => holds(each, key)).length >= majorityOf({ listed }),
  );
  if (current === undefined || rival !== undefined) return null;
  const accepted = members.find(({ state }) => state.fingerprints[0] === current.id)?.state.keys ?? [];
  return [current, ...accepted.slice(1)];
}

/** Gives the current keys to the listed members that have missed a rotation. */
export function planRepair(roster: Roster): KeyRound {
  const keys = currentKeysOf(roster);
  if (keys === null) return { servers: [], keys: [] };
  const listed = roster.members.filter((each) => holds(each, keys[0])).flatMap(({ state }) => state.peers);
  const servers = roster.members.filter(
    (each) =>
      each.isLocked &&
      !holds(each, keys[0]) &&
      (each.isNamed || isJoining(each, roster) || listed.includes(each.address)) &&
      !keyHistoryOf(each.state).includes(keys[0].id),
  );
  return { servers, keys };
}

/** @param fresh the key that this run has generated */
export function planRotation({ members }: Roster, keys: CurrentKeys, fresh: KeyLine): readonly KeyRound[] {
  const [current] = keys;
  const servers = members.filter((each) => each.isLocked && holds(each, current));
  if (servers.some(({ state }) => state.fingerprints.some((id) => current.replaces.includes(id))))
    return [{ servers: servers.filter(({ state }) => state.fingerprints[0] !== current.id), keys }];
  // A key that an interrupted rotation has added, but that no server uses, is dropped.
  const replaces = [current.id, ...current.replaces];
  const added = { id: fresh.id, line: `${fresh.line} replaces ${replaces.join(" ")}`, replaces };
  return [
    { servers: servers.filter((each) => !holds(each, added)), keys: [current, added] },
    { servers, keys: [added, current] },
  ];
}

/** Returns null while a rotation is unfinished. */
export function planDrop({ members }: Roster, [current, ...others]: CurrentKeys): readonly KeyRound[] | null {
  if (activeKeysOf(members).length > 1 || others.some(({ replaces }) => replaces.includes(current.id)))
    return null;
  return [{ servers: members.filter(({ state }) => state.keys.length > 1), keys: [current] }];
}
