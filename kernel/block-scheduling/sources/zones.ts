/**
 * Zone-aware fetching: links between zones are slow or expensive, so each block should cross them about once.
 *
 * A server follows neighbours in its own zone and a few in other zones. The servers of a zone divide the image into
 * shares. Each requests only its own share from other zones, and gets the rest from its local neighbours. A server that
 * receives nothing for a while may request any block from any zone.
 */
import type { MachineId, MonoMs } from "../../core/model/ids.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import type { UploadShare } from "../../core/wire/messages/message-types.ts";
import { selectNeighbours } from "./neighbours.ts";
import { type PieceLayout, pieceLayoutOf, positionInShare } from "./image-shares.ts";

/** Number of servers in other zones that a download follows. */
const OTHER_ZONE_NEIGHBOURS = 6;
/** After a download stalls, it may request any block from other zones for this long. */
const UNRESTRICTED_MS = 5_000;

export type CrossZoneState = {
  /** The share of the image that this server fetches from other zones, or null if there is only one zone. */
  part: UploadShare | null;
  /**
   * The position in `part` at which the search for wanted blocks resumes. All blocks before it are already requested or
   * stored.
   */
  scanPosition: number;
  unrestrictedUntil: MonoMs;
};

export function createCrossZoneState(): CrossZoneState {
  return { part: null, scanPosition: 0, unrestrictedUntil: 0 as MonoMs };
}

/**
 * Updates the share of the image that this server fetches from other zones, after another server has joined or left its
 * zone.
 */
export function setCrossZoneShare(crossZone: CrossZoneState, part: UploadShare | null): void {
  if (crossZone.part?.part === part?.part && crossZone.part?.parts === part?.parts) return;
  crossZone.part = part;
  crossZone.scanPosition = 0;
}

type ZonedServer = { readonly machine: MachineId; readonly zone: string | null };

export type ZoneNeighbours<T> = {
  readonly near: readonly T[];
  readonly far: readonly T[];
  readonly part: UploadShare | null;
};

/**
 * Selects the servers to follow, inside and outside this zone. Zone names are case-insensitive, and servers without a
 * zone form one zone.
 */
export function selectZoneNeighbours<T extends ZonedServer>(
  { machine, zone }: ZonedServer,
  members: readonly T[],
  bytes: number,
): ZoneNeighbours<T> {
  const own = zone?.toLowerCase();
  const isNear = (each: ZonedServer): boolean => each.zone?.toLowerCase() === own;
  const near = members.filter(isNear);
  const followed = selectNeighbours(machine, near, bytes);
  if (near.length === members.length) return { near: followed, far: [], part: null };
  const far = selectNeighbours(
    machine,
    members.filter((each) => !isNear(each)),
    bytes,
  ).slice(0, OTHER_ZONE_NEIGHBOURS);
  const part = near.filter((each) => each.machine < machine).length;
  return { near: followed, far, part: { part, parts: near.length + 1 } };
}

export function crossZonePiecesOf({ part }: CrossZoneState, index: PackedIndex): PieceLayout | null {
  return part === null ? null : pieceLayoutOf(index, part);
}

/** Rewinds the scan position, so that a requeued block can be requested from other zones again. */
export function rewindCrossZoneScan(crossZone: CrossZoneState, index: PackedIndex, block: number): void {
  if (crossZone.part === null || crossZone.scanPosition === 0) return;
  crossZone.scanPosition = Math.min(
    crossZone.scanPosition,
    positionInShare(pieceLayoutOf(index, crossZone.part), block),
  );
}

/**
 * Returns true if any block may be requested from other zones. A stall (`isStuck`) allows that for the next `UNRESTRICTED_MS`.
 */
export function isCrossZoneUnrestricted(crossZone: CrossZoneState, isStuck: boolean, now: MonoMs): boolean {
  if (isStuck) crossZone.unrestrictedUntil = (now + UNRESTRICTED_MS) as MonoMs;
  return now < crossZone.unrestrictedUntil;
}
