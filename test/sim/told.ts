/** Builds inputs for unit tests of individual oracle checkers. By default they come from a fault-free server n1. */
import type { Said, Step } from "../../sim/oracle/judge.ts";
import type { Site } from "../../sim/oracle/trees.ts";

const USUAL = { host: "n1", server: { host: "n1" } as Site, time: 0, mayBeCorrupt: false };

export function saidOf(mark: string, more: Partial<Said>): Said {
  return { ...USUAL, mark, fields: {}, path: "", image: "", reason: "", latest: 0, ...more };
}

export function stepOf(more: Partial<Step>): Step {
  return { ...USUAL, event: { kind: "wake" }, effects: [], isHostile: false, ...more };
}
