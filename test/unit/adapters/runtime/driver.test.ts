/** Tests the driver, which feeds events to a state machine and executes its effects on the ports. */
import { expect, test } from "vitest";
import { createDriver } from "../../../../adapters/runtime/driver.ts";
import type { Ports } from "../../../../adapters/runtime/ports.ts";
import type { Effect } from "../../../../kernel/boundary/effect.ts";
import type { Event } from "../../../../kernel/boundary/event.ts";
import type { Address, Digest, MonoMs, Now, OpId } from "../../../../kernel/core/model/ids.ts";

const NOW: Now = { mono: 5 as MonoMs, wall: 7 as Now["wall"] };
const PEER = "127.0.0.2:24783" as Address;

/** Returns fake ports that record each call. The digester invokes its callback synchronously. */
function createRecordingPorts(calls: string[]): Ports {
  const record = (text: string) => () => void calls.push(text);
  return {
    clock: { now: () => NOW, setAlarm: (at) => void calls.push(`alarm ${at}`) },
    datagrams: { send: (to, bytes) => void calls.push(`datagram ${to} ${bytes.length}`) },
    links: { dial: record("dial"), send: record("frame"), close: record("close") },
    storage: { run: record("disk") },
    digester: {
      digest: (_, done) => {
        calls.push("digest");
        done("d" as Digest);
      },
    },
    compressor: { compress: record("compress"), decompress: record("decompress") },
    verifier: { verify: record("verify") },
    names: { resolve: record("resolve") },
    pages: { get: record("page") },
    tracer: { trace: (name) => void calls.push(`trace ${name}`) },
    stopped: record("stopped"),
  };
}

test("the driver executes a step's effects in order, and delivers a synchronous result only after all of them have run", () => {
  const calls: string[] = [];
  const effectsByEvent = new Map<Event["kind"], readonly Effect[]>([
    [
      "wake",
      [
        { kind: "digest", op: 1 as OpId, bytes: new Uint8Array(1) },
        { kind: "send_datagram", to: PEER, bytes: new Uint8Array(3) },
        { kind: "trace", mark: "looks_again", fields: {} },
      ],
    ],
    ["stop", [{ kind: "stopped" }]],
  ]);
  const driver = createDriver(
    {
      step: (event, now) => {
        calls.push(`step ${event.kind} at ${now.mono}`);
        return effectsByEvent.get(event.kind) ?? [];
      },
      wakeAt: () => 99 as MonoMs,
    },
    createRecordingPorts(calls),
  );
  driver.feed({ kind: "wake" });
  driver.feed({ kind: "stop" });
  expect(calls).toEqual([
    "step wake at 5",
    "digest",
    `datagram ${PEER} 3`,
    "trace looks_again",
    "step digested at 5",
    "alarm 99",
    "step stop at 5",
    "stopped",
    "alarm 99",
  ]);
});

test("the driver keeps processing events after the state machine throws", () => {
  const calls: string[] = [];
  let first = true;
  const driver = createDriver(
    {
      step: () => {
        if (first) {
          first = false;
          throw new Error("invariant broken: planted");
        }
        calls.push("step");
        return [];
      },
      wakeAt: () => 1 as MonoMs,
    },
    createRecordingPorts(calls),
  );
  expect(() => driver.feed({ kind: "wake" })).toThrow("planted");
  driver.feed({ kind: "wake" });
  expect(calls).toEqual(["step", "alarm 1"]);
});
