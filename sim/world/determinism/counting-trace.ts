/**
 * A trace that only counts events and hashes nothing, for benchmarks that never compare two runs.
 *
 * With a thousand servers, a full trace hashes each block three times on its way to each server, which takes a sixth of
 * the run time.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import type { Timeline } from "../hosts/timeline.ts";
import type { TraceStep, Trace } from "./trace.ts";

export function createCountingTrace(timeline: Timeline): Trace {
  let steps = 0;
  let ids = 0;
  let last: TraceStep | null = null;

  return {
    record(host, event, effects) {
      steps += 1;
      ids += 1;
      const time = timeline.now();
      last = { step: steps, time, host, event, effects, cause: timeline.cause(), id: ids };
      timeline.setCause(ids);
      return last;
    },
    note() {
      ids += 1;
      timeline.setCause(ids);
      return ids;
    },
    nameFile() {},
    absorb() {},
    digest() {
      assert(false, "a counting trace has no digest");
    },
    steps: () => steps,
    recent: () => (last === null ? [] : [last]),
  };
}
