/** A variant of `toy-cluster.ts` that gossips four times as often, as an example for the `compare` command. */
import { toyCast } from "./toy-cluster.ts";

export { suited } from "./toy-cluster.ts";

export const cast = toyCast("none", 250);
