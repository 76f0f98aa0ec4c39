/**
 * A client that keeps a version open, as a mount does. It combines the kernel's long-lived reader with an application
 * that reads random blocks until its time is up.
 */
import type { Machine } from "../../adapters/port.ts";
import type { Effect } from "../../kernel/effect.ts";
import type { Event } from "../../kernel/event.ts";
import type { MonoMs, Now } from "../../kernel/ids.ts";
import { below, chance, keyed } from "../../kernel/prng.ts";
import { openedBy, type ReaderState, step, wakeAt } from "../../kernel/client/reader.ts";
import type { Told } from "./participants.ts";

const PAUSE_MS = 300; // maximum pause between two reads
const RUN = 6; // maximum number of consecutive blocks per read

/** @param lastsMs  how long the client keeps reading after it has opened the version */
export function blockReader(
  state: ReaderState,
  seed: string,
  lastsMs: number,
  tell: (told: Told) => void,
): Machine {
  const draw = keyed(seed, "program");
  let readAt = Infinity;
  let endsAt = Infinity;

  function fed(event: Event, now: Now): readonly Effect[] {
    const effects = step(state, event, now);
    for (const effect of effects) {
      if (effect.kind === "ready") {
        const opened = openedBy(state);
        if (opened !== null) tell({ kind: "opened", opened });
        readAt = now.mono;
        endsAt = now.mono + lastsMs;
      } else if (effect.kind === "block") {
        tell({ kind: "given", block: effect.block, given: effect.given });
      }
    }
    return effects;
  }

  /** Requests a random range of consecutive blocks. One request in three is marked as read-ahead. */
  function read(now: Now): readonly Effect[] {
    const count = openedBy(state)?.index.blockCount ?? 0;
    readAt = now.mono + 1 + below(draw, PAUSE_MS);
    if (count === 0) return [];
    const first = below(draw, count);
    const blocks = Math.min(count - first, 1 + below(draw, RUN));
    for (let block = first; block < first + blocks; block++) tell({ kind: "wanted", block });
    return fed({ kind: "want_blocks", first, count: blocks, isAhead: chance(draw, 1, 3) }, now);
  }

  return {
    step(event, now) {
      const effects = fed(event, now);
      if (now.mono >= endsAt) {
        endsAt = Infinity;
        readAt = Infinity;
        return [...effects, ...fed({ kind: "stop" }, now)];
      }
      return now.mono < readAt ? effects : [...effects, ...read(now)];
    },
    wakeAt: () => Math.min(wakeAt(state), readAt, endsAt) as MonoMs,
  };
}
