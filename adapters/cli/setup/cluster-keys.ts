/**
 * Plans the rotation of the cluster key from the servers' key files alone, so that any checkout can continue one.
 *
 *   [old] -> [old, new] -> [new, old]    --rotate-key
 *   [new, old] -> [new]                  --drop-old-key
 *
 * The comment of a new key names the keys that it replaces. That orders the keys, so a repair never restores an older
 * one, and it lets a checkout with an old fingerprint recognise its cluster.
 */
import { newClusterKey } from "../../crypto/auth/cluster-key.ts";
import { fail } from "./failure.ts";
import { type KeyLine, lineageOf, parseKeyLines } from "./host-state.ts";
import type { Server } from "./network-check.ts";
import { majorityOf, type Roster } from "./roster.ts";

/** The new content of `cluster.key` on some servers. All of them must have loaded it before the next round. */
export type KeyRound = readonly { readonly server: Server; readonly keys: readonly KeyLine[] }[];

const holds = ({ state }: Server, { id }: KeyLine): boolean => state.fingerprints.includes(id);

function activeKeysOf(members: readonly Server[]): readonly KeyLine[] {
  const active = members.flatMap(({ state }) => state.keys.slice(0, 1));
  return active.filter(({ id }, at) => active.findIndex((each) => each.id === id) === at);
}

/** Returns the newest key that is in use and that a majority has, followed by the other accepted keys. Null if unclear. */
export function currentKeysOf(roster: Roster): readonly [KeyLine, ...KeyLine[]] | null {
  const { members } = roster;
  const active = activeKeysOf(members);
  const [current, rival] = active.filter(
    (key) =>
      !active.some(({ replaces }) => replaces.includes(key.id)) &&
      members.filter((each) => holds(each, key)).length >= majorityOf(roster),
  );
  if (current === undefined || rival !== undefined) return null;
  const accepted = members.find(({ state }) => state.fingerprints[0] === current.id)?.state.keys ?? [];
  return [current, ...accepted.slice(1)];
}

/** Gives the current keys to the listed members that have missed a rotation. */
export function planRepair(roster: Roster): KeyRound {
  const keys = currentKeysOf(roster);
  if (keys === null) return [];
  const listed = roster.members.filter((each) => holds(each, keys[0])).flatMap(({ state }) => state.peers);
  return roster.members
    .filter(
      (each) =>
        each.isLocked &&
        !holds(each, keys[0]) &&
        (each.isNamed || listed.includes(each.address)) &&
        !lineageOf(each.state).includes(keys[0].id),
    )
    .map((server) => ({ server, keys }));
}

function requireCurrentKeys(roster: Roster): readonly [KeyLine, ...KeyLine[]] {
  return (
    currentKeysOf(roster) ??
    fail(
      "no_majority",
      null,
      "the reachable servers do not agree on the current cluster key: start the others, or finish the rotation that you began by hand",
    )
  );
}

export function planRotation(roster: Roster): readonly KeyRound[] {
  const keys = requireCurrentKeys(roster);
  const [current] = keys;
  const servers = roster.members.filter((each) => each.isLocked && holds(each, current));
  if (servers.some(({ state }) => state.fingerprints.some((id) => current.replaces.includes(id))))
    return [
      servers.filter(({ state }) => state.fingerprints[0] !== current.id).map((server) => ({ server, keys })),
    ];
  // A key that an interrupted rotation has added, but that no server uses, is dropped.
  const added = parseKeyLines(
    `${newClusterKey().line.trimEnd()} replaces ${[current.id, ...current.replaces].join(" ")}`,
  );
  return [
    [current, ...added],
    [...added, current],
  ].map((round) => servers.map((server) => ({ server, keys: round })));
}

export function planDrop(roster: Roster): KeyRound {
  const [current, ...others] = requireCurrentKeys(roster);
  if (activeKeysOf(roster.members).length > 1 || others.some(({ replaces }) => replaces.includes(current.id)))
    fail(
      "usage",
      null,
      "the new cluster key is not active on every server: run `ciruela setup --rotate-key` again first",
    );
  return roster.members
    .filter(({ state }) => state.keys.length > 1)
    .map((server) => ({ server, keys: [current] }));
}
