/**
 * Tests the memory limits of the event recorder, and its behaviour when a limit is exceeded.
 *
 * @module-tag full
 */
import { randomBytes } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { createRecorder, type Recorder } from "../../../adapters/daemon/recording/in-memory-recorder.ts";
import type { ConnId, MonoMs, OpId } from "../../../kernel/core/model/ids.ts";
import {
  addressOf,
  createRig,
  foundImage,
  imageOf,
  indexOf,
  pathOf,
  stateOf,
  START_WALL_MS,
} from "../../unit/kernel/node-rig.ts";

const MIB = 1024 * 1024;
const PACKET_BYTES = 1_400;

function recorderWith(images: number): {
  readonly recorder: Recorder;
  readonly receivePackets: (packets: number) => void;
} {
  const rig = createRig();
  rig.start(
    Array.from({ length: images }, (_, at) =>
      foundImage(pathOf(`i${at}`), stateOf(imageOf(at), START_WALL_MS)),
    ),
  );
  expect(rig.node.catalog.images).toBe(images);
  const machine = { step: () => [], wakeAt: () => 0 as MonoMs };
  const recorder = createRecorder({ machine, node: rig.node, sink: null });
  return {
    recorder,
    receivePackets(packets) {
      for (let count = 0; count < packets; count++)
        recorder.machine.step(
          { kind: "datagram", from: addressOf(1), bytes: randomBytes(PACKET_BYTES) },
          rig.now(),
        );
    },
  };
}

const sizeOf = (recorder: Recorder): number =>
  recorder.parts(null).reduce((sum, { length }) => sum + length, 0);

test("the recorder stays below 32 MiB with 10,000 images, however many events arrive", async () => {
  const { recorder, receivePackets } = recorderWith(10_000);
  let peakBytes = 0;
  for (let receivedBytes = 0; receivedBytes < 24 * MIB; receivedBytes += 2_000 * PACKET_BYTES) {
    receivePackets(2_000);
    await setImmediate();
    if (receivedBytes % (6 * MIB) < 2_000 * PACKET_BYTES) peakBytes = Math.max(peakBytes, sizeOf(recorder));
  }
  expect(recorder.failure()).toBeNull();
  expect(peakBytes).toBeGreaterThan(5 * MIB);
  expect(peakBytes).toBeLessThan(32 * MIB);
});

test("the recorder drops the indexes of old versions, although a small update records only a few bytes of events", () => {
  const { recorder } = recorderWith(1);
  const rig = createRig();
  for (let version = 1; version <= 24; version++) {
    const index = indexOf(imageOf(version), 1);
    const value = { kind: "index", index: { ...index, hashes: randomBytes(MIB / 2) } } as const;
    recorder.machine.step({ kind: "disk_done", op: version as OpId, result: { ok: true, value } }, rig.now());
  }
  expect(sizeOf(recorder)).toBeLessThan(8 * MIB);
});

test("the recorder stops and reports the reason when the server has more than 10,000 images", () => {
  const { recorder, receivePackets } = recorderWith(10_001);
  receivePackets(2_000);
  expect(recorder.failure()).toBe("the server has 10001 paths, but a recording can hold only 10000");
  expect(sizeOf(recorder)).toBeLessThan(100);
});

test("the recorder skips an oversized event, and starts a new recording after a delay", () => {
  const rig = createRig();
  rig.start();
  const machine = { step: () => [], wakeAt: () => 0 as MonoMs };
  const recorder = createRecorder({ machine, node: rig.node, sink: null });
  const wake = (): unknown => recorder.machine.step({ kind: "wake" }, rig.now());
  wake();
  const frame = { kind: "frame", conn: 2 as ConnId, bytes: new Uint8Array(13 * MIB) } as const;
  recorder.machine.step(frame, rig.now());
  expect(recorder.failure()).toBe("a frame is too large");
  wake();
  expect(recorder.failure()).toBe("a frame is too large");
  rig.wait(10_000);
  wake();
  expect(recorder.failure()).toBeNull();
});
