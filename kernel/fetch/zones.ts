/**
 * Servers in several zones: lines between zones are slow or cost money, so each block crosses them about once.
 *
 * A server follows servers of its own zone, and a few of others. The servers of a zone share the image among them: each requests only its
 * own part from other zones, and gets all else from its neighbours. A server that gets nothing for a while requests any block anywhere.
 */
import type { ImageId, MachineId, MonoMs } from "../ids.ts";
import type { PackedIndex } from "../index/packed.ts";
import type { Part } from "../wire/message.ts";
import { neighboursOf } from "./neighbours.ts";
import { type Pieces, piecesOf, placeInPart } from "./parts.ts";

/** Followed servers of other zones. */
const FAR = 6;
/** After a time without a block other zones are open for this long. */
const OPEN_MS = 5_000;

export type Border = {
  /** This server's part of what comes from other zones; null where there are none. */
  part: Part | null;
  /** Pieces of that part before this place have no wanted block. */
  askFrom: number;
  openUntil: MonoMs;
};

export function createBorder(): Border {
  return { part: null, askFrom: 0, openUntil: 0 as MonoMs };
}

/** Another server has come to this zone or left it, and the parts are others. */
export function setPart(border: Border, part: Part | null): void {
  if (border.part?.part === part?.part && border.part?.parts === part?.parts) return;
  border.part = part;
  border.askFrom = 0;
}

type Member = { readonly machine: MachineId; readonly zone: string | null };

export type Around<T> = {
  readonly near: readonly T[];
  readonly far: readonly T[];
  readonly part: Part | null;
};

/** The servers to follow. Those without a zone are together in one, and so are `Frankfurt` and `frankfurt`. */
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

/** A block can be requested from other zones again. */
export function wantAcross(border: Border, index: PackedIndex, block: number): void {
  if (border.part === null || border.askFrom === 0) return;
  border.askFrom = Math.min(border.askFrom, placeInPart(piecesOf(index, border.part), block));
}

/** Nothing comes from this zone: `isStuck` opens the others. */
export function isOpenAt(border: Border, isStuck: boolean, now: MonoMs): boolean {
  if (isStuck) border.openUntil = (now + OPEN_MS) as MonoMs;
  return now < border.openUntil;
}
