/**
 * Zone-aware fetching: links between zones are slow or expensive, so each block should cross them about once.
 *
 * A server follows neighbours in its own zone and a few in other zones. The servers of a zone divide the image into
 * shares. Each requests only its own share from other zones, and gets the rest from its local neighbours. A server that
 * receives nothing for a while may request any block from any zone.
 */
import type { ImageId, MachineId, MonoMs } from "../ids.ts";
import type { PackedIndex } from "../index/packed.ts";
import type { Part } from "../wire/message.ts";
import { neighboursOf } from "./neighbours.ts";
import { type Pieces, piecesOf, placeInPart } from "./parts.ts";

/** Number of servers in other zones that a download follows. */
const FAR = 6;
/** After a download stalls, it may request any block from other zones for this long. */
const OPEN_MS = 5_000;

export type Border = {
  /** The share of the image that this server fetches from other zones, or null if there is only one zone. */
  part: Part | null;
  /** Scan position in the cross-zone share: earlier pieces have no wanted blocks. */
  scanPosition: number;
  unrestrictedUntil: MonoMs;
};

export function createBorder(): Border {
  return { part: null, scanPosition: 0, unrestrictedUntil: 0 as MonoMs };
}

/** Updates this server's cross-zone share after another server has joined or left the zone. */
export function setPart(border: Border, part: Part | null): void {
  if (border.part?.part === part?.part && border.part?.parts === part?.parts) return;
  border.part = part;
  border.scanPosition = 0;
}

type Member = { readonly machine: MachineId; readonly zone: string | null };

export type Around<T> = {
  readonly near: readonly T[];
  readonly far: readonly T[];
  readonly part: Part | null;
};

/**
 * Selects the servers to follow, inside and outside this zone. Zone names are case-insensitive, and servers without a
 * zone form one zone.
 */
export function around<T extends Member>(
  { machine, zone }: Member,
  members: readonly T[],
  image: ImageId,
): Around<T> {
  const own = zone?.toLowerCase();
  const isNear = (each: Member): boolean => each.zone?.toLowerCase() === own;
  const near = members.filter(isNear);
  const followed = neighboursOf(machine, near, image);
  if (near.length === members.length) return { near: followed, far: [], part: null };
  const far = neighboursOf(
    machine,
    members.filter((each) => !isNear(each)),
    image,
  ).slice(0, FAR);
  const part = near.filter((each) => each.machine < machine).length;
  return { near: followed, far, part: { part, parts: near.length + 1 } };
}

export function piecesAcross({ part }: Border, index: PackedIndex): Pieces | null {
  return part === null ? null : piecesOf(index, part);
}

/** Rewinds the scan position, so that a requeued block can be requested from other zones again. */
export function wantAcross(border: Border, index: PackedIndex, block: number): void {
  if (border.part === null || border.scanPosition === 0) return;
  border.scanPosition = Math.min(border.scanPosition, placeInPart(piecesOf(index, border.part), block));
}

/**
 * Returns true if any block may be requested from other zones. A stall (`isStuck`) allows that for the next `OPEN_MS`.
 */
export function isOpenAt(border: Border, isStuck: boolean, now: MonoMs): boolean {
  if (isStuck) border.unrestrictedUntil = (now + OPEN_MS) as MonoMs;
  return now < border.unrestrictedUntil;
}
