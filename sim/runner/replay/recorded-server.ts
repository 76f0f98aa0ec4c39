/**
 * Records a simulated server as the daemon does, and replays the recording after a fixed number of steps. Each step
 * must produce the same effects, and the final state must be the same.
 */
import type { Machine } from "../../../adapters/runtime/ports.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import { payloadBuffersOf, createItemWriter } from "../../../kernel/server/recording/recording.ts";
import { Violation } from "../../invariants/violation.ts";
import { type InspectableState, stateDigest } from "../../world/determinism/state-digest.ts";
import { replay } from "./replay.ts";

const RECORDED_STEPS = 100;
const RESPONSE_KIND = 2; // the second byte of a response frame
const BYTES_MAX = 2 ** 30;
const PART_BYTES = 32 * 1024;
const END_MARKER = { error: "the recording ends here…", at: "" };

export type RecordableMachine = {
  readonly machine: Machine;
  /** Starts recording the next steps. Returns false if a recording is already in progress. */
  readonly record: () => boolean;
};

export function makeRecordable(
  name: string,
  machine: Machine,
  state: NodeState,
  unorderedFields: InspectableState["bags"],
): RecordableMachine {
  const indexes = new Set<PackedIndex>();
  const writer = createItemWriter((index) => void indexes.add(index));
  const parts: Uint8Array[] = [];
  let [stepsLeft, mayDiffer] = [0, false];

  /**
   * Finishes the recording. Indexes must precede the items that refer to them, and the end marker follows the last
   * step.
   */
  function close(): readonly Uint8Array[] {
    writer.ended(END_MARKER);
    const items = [...parts.splice(0), writer.take()];
    for (const index of indexes) writer.index(index);
    indexes.clear();
    return [writer.take(), ...items];
  }

  function compare(): void {
    let replayedDigest = "";
    const { divergentSteps, failed, ended, steps } = replay(
      () => close(),
      ({ number, node }) => {
        if (number === RECORDED_STEPS) replayedDigest = comparableStateDigest(node, unorderedFields);
      },
    );
    const [first] = divergentSteps;
    const why =
      failed !== null
        ? `step ${failed.step} fails: ${failed.error}`
        : first !== undefined
          ? `step ${first} produces different effects`
          : steps !== RECORDED_STEPS || ended?.error !== END_MARKER.error
            ? `it has ${steps} of ${RECORDED_STEPS} steps`
            : replayedDigest !== comparableStateDigest(state, unorderedFields)
              ? "the server's final state differs"
              : null;
    if (why !== null) throw new Violation("recording_differs", `the recording of ${name}: ${why}`);
  }

  return {
    record() {
      if (stepsLeft > 0) return false;
      stepsLeft = RECORDED_STEPS + 1;
      return true;
    },
    machine: {
      step(event, now) {
        if (stepsLeft === 0) return machine.step(event, now);
        if (stepsLeft > RECORDED_STEPS) {
          writer.snapshot(state, now, BYTES_MAX);
          stepsLeft = RECORDED_STEPS;
        }
        writer.event(event, now, BYTES_MAX);
        const effects = machine.step(event, now);
        writer.outcome(effects);
        if (writer.size() > PART_BYTES) parts.push(writer.take());
        // A recording omits the whole body of a malformed data response, so its replay may refuse it for another reason.
        const isRefused = effects.some((each) => each.kind === "trace" && each.mark === "frame_refused");
        mayDiffer ||= isRefused && event.kind === "frame" && event.bytes[1] === RESPONSE_KIND;
        if ((stepsLeft -= 1) === 0 && !mayDiffer) compare();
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
export function comparableStateDigest(state: NodeState, unorderedFields: InspectableState["bags"]): string {
  const { recent } = state.downloads;
  const downloads = { ...state.downloads, recent: [...recent.keys()], pushedIndexes: null };
  const conns = [...state.connections.conns].map(
    ([id, conn]) => [id, { ...conn, proof: conn.proof?.by ?? null }] as const,
  );
  const connections = { ...state.connections, conns: new Map(conns) };
  const auth = { ...state.auth, keys: null };
  const comparable = { ...state, auth, admission: null, downloads, connections };
  const before = [...payloadBuffersOf(state)].flatMap((each) =>
    each instanceof Uint8Array ? [[each, each.slice()] as const] : [],
  );
  for (const [content] of before) content.fill(0);
  try {
    // A reservation has the public key of its signature in the field `key`.
    return String(stateDigest({ inspect: () => comparable, bags: unorderedFields }, "key"));
  } finally {
    for (const [content, bytes] of before) content.set(bytes);
  }
}
