/** Forges the responses of the `block-deltas` feature for a Byzantine server. */
import { chance, type Prng, randomBelow } from "../../../kernel/core/base/prng.ts";

/** Returns wrong anchors, checksums or literal bytes. Only one of the variants changes the length. */
export function forgeDeltaData(type: string, honest: Uint8Array, stream: Prng): Uint8Array {
  const width = type === "GetAnchors" ? 6 : 4;
  // The later rounds are only reached after some correct anchors.
  if (type === "GetAnchors" && chance(stream, 2, 3)) return honest;
  switch (randomBelow(stream, 5)) {
    case 0:
      return honest.map(() => randomBelow(stream, 256));
    case 1:
      return honest.subarray(0, randomBelow(stream, honest.length));
    case 2:
      // Anchors keep their fingerprints, but claim other positions.
      return honest.map((byte, at) => (at % width < 2 ? randomBelow(stream, 256) : byte));
    default:
      // Each piece gets the entry of its successor, so the receiver finds real data for the wrong place.
      return honest.map((_, at) => honest[(at + width) % honest.length] ?? 0);
  }
}
