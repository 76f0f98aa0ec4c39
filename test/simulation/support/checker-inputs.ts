/** Builds inputs for unit tests of individual oracle checkers. By default they come from a fault-free server n1. */
import type { ObservedTraceEvent, ObservedStep } from "../../../sim/invariants/black-box/checker.ts";
import type { CheckedServer } from "../../../sim/invariants/black-box/storage/published-trees.ts";
import { createStepDecoder } from "../../../sim/invariants/dispatch.ts";

const DEFAULTS = { host: "n1", server: { host: "n1" } as CheckedServer, time: 0, mayBeCorrupt: false };

export function makeTraceInput(mark: string, overrides: Partial<ObservedTraceEvent>): ObservedTraceEvent {
  return { ...DEFAULTS, mark, fields: {}, path: "", image: "", reason: "", latest: 0, ...overrides };
}

export function makeStepInput(overrides: Partial<ObservedStep>): ObservedStep {
  const { event = { kind: "wake" }, effects = [] } = overrides;
  return { ...DEFAULTS, ...createStepDecoder()("n1", event, effects), isHostile: false, ...overrides };
}
