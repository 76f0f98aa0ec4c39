/** Limits the events of a run, so that a livelock fails instead of blocking a search. A typical seed has about a thousand. */
import { actionsOf, type Script } from "../scenarios/script/script.ts";
import { SECOND } from "../world/hosts/timeline.ts";

const EVENTS_MIN = 200_000;
/** The further events of each server: to recover from the faults, per second of the script, and per uploaded block. */
const SERVER_EVENTS = { recovery: 10_000, second: 100, block: 20 };
const BLOCK_BYTES = 32_768;

export function eventLimitOf(script: Script): number {
  const seconds = script.lines.reduce((latest, { at }) => Math.max(latest, Math.ceil(at / SECOND)), 0);
  const blocks = actionsOf(script).reduce(
    (sum, action) =>
      sum + (action.kind === "upload" ? action.files * Math.ceil((action.bytes + 1) / BLOCK_BYTES) : 0),
    0,
  );
  const { recovery, second, block } = SERVER_EVENTS;
  return EVENTS_MIN + script.cluster.nodes * (recovery + second * seconds + block * blocks);
}
