/** Runs a script with the report's recorder, and reduces the recording to the scene that the playground displays. */
import { getOrCreate } from "../invariants/tables.ts";
import type { BrowserRunOptions } from "../reports/recording/browser-run.ts";
import { recordRun } from "../reports/recording/recorder.ts";
import type { RunRecording } from "../reports/recording/run-recording.ts";
import { formatCausalTrace } from "../reports/trace/causal-trace.ts";
import { castOf } from "../runner/protocols/active-protocol.ts";
import type { Script } from "../scenarios/script/script.ts";
import { MILLISECOND } from "../world/hosts/timeline.ts";
import { createFrameObserver } from "./frame-observer.ts";
import { endOf } from "./limits.ts";
import { type Flight, type Frame, frameAt, type Scene } from "./scene.ts";

/** A message that waits in a queue for longer than this is drawn only for the last part of its delay. */
const FLIGHT_MICROS_MAX = 900 * MILLISECOND;
/** The blocks of one response are drawn this far apart, because they would otherwise hide each other. */
const BLOCK_GAP_MICROS = 50 * MILLISECOND;

export function recordScene(script: Script, options: BrowserRunOptions): Scene {
  const observer = createFrameObserver(script);
  const recording = recordRun(script, castOf({}), { ...options, states: [], observer });
  const { digest, steps, failure, verdict, story, finalState, idle = [] } = recording;
  const [{ frames, excuses }, end] = [observer, Math.min(endOf(script), failure?.time ?? Infinity)];
  const why = failure === null ? [] : formatCausalTrace({ sentences: story, verdict, finalState }, failure);
  const flights = listFlights(recording, frames, end);
  return { digest, steps, failure, verdict, why, excuses, idle, end, frames, flights };
}

function listFlights(
  { entries, blocks }: RunRecording,
  frames: readonly Frame[],
  end: number,
): readonly Flight[] {
  const blockCounts = new Map<number, number>();
  for (const { entry } of blocks) blockCounts.set(entry, getOrCreate(blockCounts, entry, () => 0) + 1);
  return entries.flatMap((entry, at): Flight[] => {
    if (entry.kind !== "message" || entry.from === null || entry.host === null) return [];
    const { from, host: to, time: arrival } = entry;
    const departure = Math.max(entries[entry.sent]?.time ?? arrival, arrival - FLIGHT_MICROS_MAX);
    if (departure >= end) return [];
    const count = blockCounts.get(at);
    if (count === undefined) return [{ kind: "message", from, to, departure, arrival, version: null }];
    const receiver = frameAt(frames, departure).servers.find(({ name }) => name === to);
    const version = receiver?.download?.version ?? null;
    const gap = Math.min(BLOCK_GAP_MICROS, (arrival - departure) / (2 * count));
    return Array.from({ length: count }, (_, nth) => ({
      kind: "block",
      from,
      to,
      departure: departure + nth * gap,
      arrival: arrival - (count - 1 - nth) * gap,
      version,
    }));
  });
}
