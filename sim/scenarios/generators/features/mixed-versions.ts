/**
 * Generates clusters in which some servers and clients lack protocol features, as during a rolling upgrade. This is not
 * a fault, so all invariants must still hold.
 */
import { FEATURES, type Features } from "../../../../kernel/core/features/feature.ts";
import {
  type RandomHelpers,
  generatorFor,
  type BasicScenario,
  randomHelpersOf,
} from "../generator-context.ts";

export const MIXED_FEATURES_ONE_IN = 3; // One in this many runs has mixed protocol features.

/** Disables a random subset of the features on each of these hosts, from the start. */
export function addMixedFeatures(
  { draw, add }: Pick<BasicScenario, "draw" | "add">,
  hosts: readonly string[],
): void {
  for (const host of hosts) {
    const features = randomDisabledFeatures(randomHelpersOf(draw("features", host)));
    if (features.length > 0) add(0, { kind: "disable", host, features });
  }
}

/** Sometimes restarts one server with a different set of features while it has open connections. */
export function addFeatureChange(scenario: BasicScenario): void {
  const generator = generatorFor(scenario, "features", "exchanged");
  if (!generator.chance(1, 2)) return;
  const [host, at] = [generator.pick(scenario.servers), generator.randomTime()];
  scenario.add(at, { kind: "disable", host, features: randomDisabledFeatures(generator) }, `restart ${host}`);
}

function randomDisabledFeatures({ chance }: RandomHelpers): Features {
  return FEATURES.filter(() => chance(1, 2));
}
