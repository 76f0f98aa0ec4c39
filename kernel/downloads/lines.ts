/** Downloads share the lines of a server: those of small images come first. */
import { giveWay } from "../fetch/giving-way.ts";
import type { NodeState } from "../node/state.ts";

/** A download has begun or ended. */
export function shareLines({ downloads: { running, early }, now }: NodeState): void {
  if (running.size + early.size > 0) giveWay([...running.values(), ...early.values()], now.mono);
}
