/**
 * Tests the recording mechanism inside the simulator, by recording a simulated server in the same way as the daemon
 * does.
 *
 * After a fixed number of steps, the recording is replayed. Each step must produce the same effects, and the final
 * state must be the same.
 */
import type { Machine } from "../../adapters/port.ts";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import type { NodeState } from "../../kernel/node.ts";
import { contentsOf, createItemWriter } from "../../kernel/recording.ts";
import { Violation } from "../oracle/violation.ts";
import { type Known, stateDigest } from "../digest/state-digest.ts";
import { replay } from "./replay.ts";

const STEPS = 100;
const BYTES_MAX = 2 ** 30;
const PART_BYTES = 32 * 1024;
const ENDED = { error: "the recording ends here…", at: "" };

export type Recorded = {
  readonly machine: Machine;
  /** Starts recording the next steps. Returns false if a recording is already in progress. */
  readonly record: () => boolean;
};

export function recorded(name: string, machine: Machine, state: NodeState, bags: Known["bags"]): Recorded {
  const indexes = new Set<PackedIndex>();
  const writer = createItemWriter((index) => void indexes.add(index));
  const parts: Uint8Array[] = [];
  let stepsLeft = 0;

  /**
   * Finishes the recording. Indexes must precede the items that refer to them, and the end marker follows the last
   * step.
   */
  function close(): readonly Uint8Array[] {
    writer.ended(ENDED);
    const items = [...parts.splice(0), writer.take()];
    for (const index of indexes) writer.index(index);
    indexes.clear();
    return [writer.take(), ...items];
  }

  function compare(): void {
    let known = "";
    const { divergentSteps: different, failed, ended, steps } = replay(
      () => close(),
      ({ number, node }) => {
        if (number === STEPS) known = knownBy(node, bags);
      },
    );
    const [first] = different;
    const why =
      failed !== null
        ? `step ${failed.step} fails: ${failed.error}`
        : first !== undefined
          ? `step ${first} produces different effects`
          : steps !== STEPS || ended?.error !== ENDED.error
            ? `it has ${steps} of ${STEPS} steps`
            : known !== knownBy(state, bags)
              ? "the server's final state differs"
              : null;
    if (why !== null) throw new Violation("recording_differs", `the recording of ${name}: ${why}`);
  }

  return {
    record() {
      if (stepsLeft > 0) return false;
      stepsLeft = STEPS + 1;
      return true;
    },
    machine: {
      step(event, now) {
        if (stepsLeft === 0) return machine.step(event, now);
        if (stepsLeft > STEPS) {
          writer.snapshot(state, now, BYTES_MAX);
          stepsLeft = STEPS;
        }
        writer.event(event, now, BYTES_MAX);
        const effects = machine.step(event, now);
        writer.outcome(effects);
        if (writer.size() > PART_BYTES) parts.push(writer.take());
        stepsLeft -= 1;
        if (stepsLeft === 0) compare();
        return effects;
      },
      wakeAt: () => machine.wakeAt(),
    },
  };
}

/**
 * Returns a digest of the server's state. It ignores public keys and file contents, which a recording replaces with
 * pseudonyms and zeros.
 */
export function knownBy(state: NodeState, bags: Known["bags"]): string {
  const { recent } = state.downloads;
  const downloads = { ...state.downloads, recent: [...recent.keys()], pushedIndexes: null };
  const conns = [...state.connections.conns].map(
    ([id, conn]) => [id, { ...conn, proof: conn.proof?.by ?? null }] as const,
  );
  const links = { ...state.connections, conns: new Map(conns) };
  const trust = { ...state.auth, keys: null };
  const known = { ...state, auth: trust, admission: null, downloads, connections: links };
  const before = [...contentsOf(state)].flatMap((each) =>
    each instanceof Uint8Array ? [[each, each.slice()] as const] : [],
  );
  for (const [content] of before) content.fill(0);
  try {
    return String(stateDigest({ inspect: () => known, bags }));
  } finally {
    for (const [content, bytes] of before) content.set(bytes);
  }
}
