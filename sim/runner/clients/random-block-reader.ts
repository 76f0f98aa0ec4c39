/**
 * A client that keeps a version open, as a mount does. It combines the kernel's long-lived reader with an application
 * that reads random blocks until its time is up.
 */
import type { Machine } from "../../../adapters/runtime/ports.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { MonoMs, Now } from "../../../kernel/core/model/ids.ts";
import { randomBelow, chance, keyedPrng } from "../../../kernel/core/base/prng.ts";
import { openedIndexOf, type ReaderState, step, wakeAt } from "../../../kernel/client/read/reader.ts";
import type { ReaderNotification } from "../protocols/protocol-interface.ts";

const PAUSE_MAX_MS = 300; // maximum pause between two reads
const RANGE_BLOCKS_MAX = 6; // maximum number of consecutive blocks per read

/** Creates a client that opens a version and then reads random blocks of it for `durationMs` milliseconds. */
export function createRandomBlockReader(
  state: ReaderState,
  seed: string,
  durationMs: number,
  notify: (notification: ReaderNotification) => void,
): Machine {
  const prng = keyedPrng(seed, "program");
  let readAt = Infinity;
  let endsAt = Infinity;

  function stepReader(event: Event, now: Now): readonly Effect[] {
    const effects = step(state, event, now);
    for (const effect of effects) {
      if (effect.kind === "ready") {
        const opened = openedIndexOf(state);
        if (opened !== null) notify({ kind: "opened", opened });
        readAt = now.mono;
        endsAt = now.mono + durationMs;
      } else if (effect.kind === "block") {
        notify({ kind: "given", block: effect.block, given: effect.given });
      }
    }
    return effects;
  }

  /** Requests a random range of consecutive blocks. One request in three is marked as read-ahead. */
  function read(now: Now): readonly Effect[] {
    const count = openedIndexOf(state)?.index.blockCount ?? 0;
    readAt = now.mono + 1 + randomBelow(prng, PAUSE_MAX_MS);
    if (count === 0) return [];
    const first = randomBelow(prng, count);
    const blocks = Math.min(count - first, 1 + randomBelow(prng, RANGE_BLOCKS_MAX));
    for (let block = first; block < first + blocks; block++) notify({ kind: "wanted", block });
    return stepReader({ kind: "want_blocks", first, count: blocks, isAhead: chance(prng, 1, 3) }, now);
  }

  return {
    step(event, now) {
      const effects = stepReader(event, now);
      if (now.mono >= endsAt) {
        endsAt = Infinity;
        readAt = Infinity;
        return [...effects, ...stepReader({ kind: "stop" }, now)];
      }
      return now.mono < readAt ? effects : [...effects, ...read(now)];
    },
    wakeAt: () => Math.min(wakeAt(state), readAt, endsAt) as MonoMs,
  };
}
