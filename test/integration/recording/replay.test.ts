/**
 * Checks in simulated clusters that a recording contains enough to replay a server exactly, starting from any snapshot.
 *
 * @module-tag full
 */
import { expect, test } from "vitest";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import { step, type NodeState } from "../../../kernel/server/dispatch/step.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import {
  createItemWriter,
  createRecordingReadState,
  readItems,
  hashEffects,
} from "../../../kernel/server/recording/recording.ts";
import { payloadBuffersOf } from "../../../kernel/server/recording/payload-buffers.ts";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { generateScript } from "../../../sim/scenarios/generators/generate-scenario.ts";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { comparableStateDigest } from "../../../sim/runner/replay/recorded-server.ts";
import { runScript } from "../../../sim/runner/run.ts";
import type { ProtocolUnderTest } from "../../../sim/runner/protocols/protocol-interface.ts";

const SEEDS = [1, 2, 4];
const EVENTS_PER_SNAPSHOT = 90; // Number of events between snapshots.

const crypto = createCrypto(await createFastCrypto());

/**
 * Asserts that a snapshot contains none of the file data or index text that the server has in memory. Returns the
 * number of buffers checked.
 */
function expectNoContents(state: NodeState, bytes: Uint8Array): number {
  const long = [...payloadBuffersOf(state)]
    .map((each) => Buffer.from(each as Uint8Array))
    .filter(({ length }) => length > 64);
  for (const content of long) expect(Buffer.from(bytes).includes(content.subarray(0, 64))).toBe(false);
  return long.length;
}

test.each(SEEDS)(
  "replaying a simulated server's recording from any snapshot reproduces its effects and final state (seed %i)",
  (seed) => {
    const indexes = new Map<string, PackedIndex>();
    let contents = 0;
    const parts: {
      readonly bytes: Uint8Array;
      readonly digest: string;
      readonly bags: ReadonlySet<string>;
    }[] = [];
    const cast: ProtocolUnderTest = {
      ...kernelCast,
      node(spec, start) {
        const process = kernelCast.node(spec, start);
        const state = process.inspect?.() as NodeState;
        const bags = process.bags ?? new Set<string>();
        const writer = createItemWriter((index) => indexes.set(index.image, index));
        let events = 0;
        return {
          ...process,
          machine: {
            ...process.machine,
            step(event, now) {
              if (events % EVENTS_PER_SNAPSHOT === 0) {
                if (events > 0)
                  parts.push({ bytes: writer.take(), digest: comparableStateDigest(state, bags), bags });
                writer.snapshot(state, now, 1e9);
                contents += expectNoContents(state, writer.take());
                writer.snapshot(state, now, 1e9);
              }
              events += 1;
              writer.event(event, now, 1e9);
              const effects = process.machine.step(event, now);
              writer.outcome(effects);
              return effects;
            },
          },
        };
      },
    };
    // A script for a given number of servers overrides no constants, which a recording does not contain.
    runScript(generateScript(seed, 3), cast, { crypto: crypto });
    expect(contents).toBeGreaterThan(0);
    expect(parts.length).toBeGreaterThan(1);
    for (const { bytes, digest, bags } of parts) {
      let node: NodeState | null = null;
      let effects: readonly Effect[] = [];
      let count = 0;
      for (const item of readItems(bytes, { ...createRecordingReadState(), indexes })) {
        if (item.kind === "snapshot") node = item.node;
        else if (item.kind === "event" && node !== null) {
          effects = step(node, item.event, item.now);
          count += 1;
        } else if (item.kind === "outcome" && hashEffects(effects) !== item.sum) {
          throw new Error(`event ${count} has other effects: ${effects.map(({ kind }) => kind).join(", ")}`);
        }
      }
      expect(count).toBe(EVENTS_PER_SNAPSHOT);
      if (node !== null) expect(comparableStateDigest(node, bags)).toBe(digest);
    }
  },
);
