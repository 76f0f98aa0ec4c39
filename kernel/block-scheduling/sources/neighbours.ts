/**
 * Neighbour selection and block availability: which servers a download follows, and which blocks each of them has
 * announced.
 *
 * Each server follows its successor and predecessor on up to seven hash rings. All servers compute the same rings, so
 * following is mutual, and an announcement crosses the cluster in a few hops. The rings are the same for every image, so
 * that successive deployments reuse their connections.
 */
import type { MachineId } from "../../core/model/ids.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import type { BlockAvailability } from "../../core/wire/messages/message-types.ts";
import type { BlockSourceId } from "../blocks/block-states.ts";
import { hasBit, setBit } from "../../core/base/bitmap.ts";

/**
 * Number of servers that a download follows, two per hash ring. With more, most announcements are redundant; with
 * fewer, a server knows of too few blocks to request.
 */
export const NEIGHBOURS_MAX = 14;
/** The number for a download of up to `SMALL_SWARM_BYTES_MAX`, for which further connections cost more than they gain. */
const NEIGHBOURS_MIN = 6;
const SMALL_SWARM_BYTES_MAX = 32 * 1024 * 1024;

export type Neighbour = {
  /** Bitmap of the blocks that this neighbour has announced. */
  have: Uint8Array;
  hasWholeImage: boolean;
  /** True if this neighbour is in a different zone from this server. */
  readonly isInOtherZone: boolean;
  /** True once this neighbour has sent any announcement, which implies that it has the index. */
  hasIndex: boolean;
  /** True if the scheduler's last search found no wanted block on this neighbour. */
  isExhausted: boolean;
};

export type Neighbours = {
  readonly all: Map<BlockSourceId, Neighbour>;
  /** For each block, the number of neighbours in this server's zone that have it; empty until the index has arrived. */
  copies: Uint8Array;
};

export function createNeighbours(): Neighbours {
  return { all: new Map(), copies: new Uint8Array(0) };
}

export function newNeighbour(isInOtherZone = false): Neighbour {
  return { have: new Uint8Array(0), hasWholeImage: false, isInOtherZone, hasIndex: false, isExhausted: true };
}

/**
 * Returns the servers that this server follows. In a small cluster, it follows all of them.
 * @param bytes  the size of the download. A larger one has the same neighbours, and further ones.
 */
export function selectNeighbours<T extends { readonly machine: MachineId }>(
  self: MachineId,
  members: readonly T[],
  bytes: number,
): readonly T[] {
  const count = bytes > SMALL_SWARM_BYTES_MAX ? NEIGHBOURS_MAX : Math.min(NEIGHBOURS_MAX, NEIGHBOURS_MIN);
  if (members.length <= Math.min(NEIGHBOURS_MAX, count + 2)) return members;
  const chosen = new Set<T>();
  const hashes = members.map(({ machine }) => hashOfId(machine));
  for (let ring = 0; ring < count / 2; ring++) {
    const salt = mixHash(0x9e3779b1, ring + 1);
    const own = mixHash(hashOfId(self), salt);
    let successor: T | undefined;
    let predecessor: T | undefined;
    let successorDistance = Infinity;
    let predecessorDistance = Infinity;
    for (const [at, member] of members.entries()) {
      const ahead = (mixHash(hashes[at] ?? 0, salt) - own) >>> 0;
      if (ahead < successorDistance) [successor, successorDistance] = [member, ahead];
      if (2 ** 32 - ahead < predecessorDistance)
        [predecessor, predecessorDistance] = [member, 2 ** 32 - ahead];
    }
    if (successor !== undefined) chosen.add(successor);
    if (predecessor !== undefined) chosen.add(predecessor);
  }
  return [...chosen];
}

/** Hashes the whole ID, because IDs that an operator has numbered differ only in their last digits. */
function hashOfId(id: MachineId): number {
  let hash = 0;
  for (let at = 0; at < id.length; at += 8) hash = mixHash(Number.parseInt(id.slice(at, at + 8), 16), hash);
  return hash;
}

function mixHash(a: number, b: number): number {
  let word = Math.imul(a ^ b ^ (a >>> 15), 0x85ebca6b);
  word = Math.imul(word ^ (word >>> 13) ^ b, 0xc2b2ae35);
  return (word ^ (word >>> 16)) >>> 0;
}

/**
 * Records a neighbour's block announcement. Announcements that arrive before the index are stored, and counted once the
 * index is loaded.
 */
export function recordAnnouncement(
  { all, copies }: Neighbours,
  holder: BlockSourceId,
  have: BlockAvailability,
): void {
  const neighbour = all.get(holder);
  if (neighbour === undefined) return;
  neighbour.isExhausted = false;
  neighbour.hasIndex = true;
  if (have.kind === "whole") {
    neighbour.hasWholeImage = true;
    for (let block = 0; block < copies.length; block++) addBlock(neighbour, copies, block);
  } else if (have.kind === "blocks") for (const block of have.blocks) addBlock(neighbour, copies, block);
  else
    for (const [at, byte] of have.bits.entries())
      for (let bit = 0; bit < 8; bit++)
        if ((byte & (1 << bit)) !== 0) addBlock(neighbour, copies, have.from + at * 8 + bit);
}

function addBlock(neighbour: Neighbour, copies: Uint8Array, block: number): void {
  if (copies.length > 0 && block >= copies.length) return; // Ignore block numbers beyond the end of the image.
  const at = block >> 3;
  if (at >= neighbour.have.length) {
    const grown = new Uint8Array(Math.max(64, at * 2 + 1));
    grown.set(neighbour.have);
    neighbour.have = grown;
  }
  if (hasBlock(neighbour, block)) return;
  setBit(neighbour.have, block);
  if (neighbour.isInOtherZone) return;
  const count = copies[block] ?? 0;
  if (count < 255) copies[block] = count + 1;
}

/**
 * Counts how many neighbours have each block, from the announcements received so far. Called when the index arrives.
 */
export function countCopies(neighbours: Neighbours, { blockCount }: PackedIndex): void {
  neighbours.copies = new Uint8Array(blockCount);
  for (const neighbour of neighbours.all.values()) {
    const announced = neighbour.have;
    neighbour.have = new Uint8Array(Math.ceil(blockCount / 8));
    neighbour.isExhausted = false;
    for (let block = 0; block < blockCount; block++)
      if (neighbour.hasWholeImage || hasBit(announced, block)) addBlock(neighbour, neighbours.copies, block);
  }
}

export function hasBlock({ have }: Neighbour, block: number): boolean {
  return hasBit(have, block);
}

/**
 * Records that a neighbour does not have a block after all, because it announced the block but failed to deliver it.
 */
export function retractBlock({ all, copies }: Neighbours, holder: BlockSourceId, block: number): void {
  const neighbour = all.get(holder);
  if (neighbour === undefined || !hasBlock(neighbour, block)) return;
  neighbour.have[block >> 3] = (neighbour.have[block >> 3] ?? 0) & ~(1 << (block & 7));
  if (!neighbour.isInOtherZone) copies[block] = Math.max(0, (copies[block] ?? 0) - 1);
}

/** Removes a neighbour whose connection has closed, along with its announced blocks. */
export function removeNeighbour(neighbours: Neighbours, holder: BlockSourceId): void {
  const neighbour = neighbours.all.get(holder);
  if (neighbour === undefined) return;
  for (let block = 0; block < neighbours.copies.length; block++) retractBlock(neighbours, holder, block);
  neighbours.all.delete(holder);
}

/** Makes the scheduler search every neighbour again, because a block has become wanted again. */
export function resetExhaustedNeighbours({ all }: Neighbours): void {
  for (const neighbour of all.values()) neighbour.isExhausted = false;
}
