/**
 * Generates clusters in which some servers and clients lack protocol features, as during a rolling upgrade. This is not
 * a fault, so all invariants must still hold.
 */
import { FEATURES, type Features } from "../../../../kernel/core/features/feature.ts";
import { randomBelow, chance, type Prng } from "../../../../kernel/core/base/prng.ts";
import type { Verb } from "../../script/script.ts";

export const MIXED_FEATURES_ONE_IN = 3; // One in this many runs has mixed protocol features.

export type MixedFeatureOptions = {
  readonly draw: (...identity: readonly string[]) => Prng;
  readonly servers: readonly string[];
  readonly clients: readonly string[];
  /** True for a fault-free run, in which no server is restarted. */
  readonly isFaultFree: boolean;
  readonly randomTime: (stream: Prng) => number;
  readonly add: (at: number, verb: Verb) => void;
};

export function addMixedFeatures({
  draw,
  servers,
  clients,
  isFaultFree,
  randomTime,
  add,
}: MixedFeatureOptions): void {
  for (const host of [...servers, ...clients]) {
    const features = randomDisabledFeatures(draw("features", host));
    if (features.length > 0) add(0, { kind: "disable", host, features });
  }
  const stream = draw("features", "exchanged");
  if (isFaultFree || !chance(stream, 1, 2)) return;
  // Restart one server with a different set of features while it has open connections.
  const host = servers[randomBelow(stream, servers.length)] as string;
  const at = randomTime(stream);
  add(at, { kind: "disable", host, features: randomDisabledFeatures(stream) });
  add(at, { kind: "restart", host });
}

function randomDisabledFeatures(stream: Prng): Features {
  return FEATURES.filter(() => chance(stream, 1, 2));
}
