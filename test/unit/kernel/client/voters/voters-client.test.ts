/** Tests the client of `ciruela voters` against scripted responses. */
import { expect, test } from "vitest";
import type { Event } from "../../../../../kernel/boundary/event.ts";
import {
  createVotersClient,
  step,
  type VotersConfig,
  wakeAt,
} from "../../../../../kernel/client/voters/voters-client.ts";
import type { Address, MachineId, Now, VPath } from "../../../../../kernel/core/model/ids.ts";
import { decodeFrame, encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import type {
  PolledServer,
  ServerState,
  VotersResponse,
} from "../../../../../kernel/core/wire/messages/membership-types.ts";

const ID = "0".repeat(32);
const machineOf = (n: number): MachineId => `${n}`.repeat(32) as MachineId;
const server = (n: number, state: ServerState = "ready", at = n): PolledServer => ({
  machine: machineOf(n),
  name: "cluster.test",
  hostname: `web${at}`,
  address: n === 1 ? null : (`10.0.0.${at}:1` as Address),
  state,
});
const THREE = [server(1), server(2), server(3)];
const RESPONSE: VotersResponse = {
  machine: machineOf(1),
  challenge: ID,
  cluster: ID,
  epoch: 1,
  epochId: ID,
  mode: "manual",
  isGuarded: true,
  voters: THREE,
  peers: [server(4)],
  refusal: null,
};

/** Runs a command. `script[n]` is the server's state after n commands. Each list that was sent is returned as digits. */
function run(
  config: Partial<VotersConfig>,
  script: readonly Partial<VotersResponse>[],
  offer = "membership",
) {
  let now = { mono: 0, wall: 0 } as Now;
  const state = createVotersClient(
    {
      path: "/site" as VPath,
      entryPoints: ["entry"],
      action: "change",
      add: [],
      remove: [],
      deadlineMs: 60_000,
      features: ["membership"],
      ...config,
    },
    now,
  );
  const events: Event[] = [];
  const sent: string[] = [];
  while (state.result === null) {
    if (events.length === 0) now = { ...now, mono: wakeAt(state) };
    for (const effect of step(state, events.shift() ?? { kind: "wake" }, now)) {
      if (effect.kind === "resolve")
        events.push({
          ...effect,
          kind: "resolved",
          addresses: effect.name === "entry" ? ["10.0.0.1:1" as Address] : [],
        });
      if (effect.kind === "sign")
        events.push({ ...effect, kind: "signed", signatures: [[new Uint8Array(64)]] });
      if (effect.kind === "dial") {
        expect(effect.address).toBe("10.0.0.1:1");
        events.push({ ...effect, kind: "conn_open", side: "dialled", offer });
      }
      if (effect.kind !== "send_frame") continue;
      const frame = decodeFrame(effect.bytes);
      if (!frame.ok || frame.message.kind !== "request" || frame.message.request.type !== "Voters")
        throw new Error("unexpected frame");
      const { command } = frame.message.request;
      if (command !== null) sent.push(command.machines.map((machine) => machine[0]).join(""));
      const response = {
        type: "Voters",
        ...RESPONSE,
        ...(script[sent.length] ?? script.at(-1)),
        ...(command === null ? { refusal: null } : {}),
      } as const;
      events.push({
        kind: "frame",
        conn: effect.conn,
        bytes: encodeFrame({ kind: "response", id: frame.message.id, response }),
      });
    }
  }
  return { code: state.result.failure?.code ?? "ok", isChanged: state.result.isChanged, sent };
}

test.each(["WEB1", "entry", "10.0.0.1", "10.0.0.1:1", "1111", machineOf(1)])(
  "removes the responder as %s",
  (name) => {
    expect(run({ remove: [name] }, [{}, { voters: THREE.slice(1) }])).toEqual({
      code: "ok",
      isChanged: true,
      sent: ["23"],
    });
  },
);

test.each([
  [{ remove: ["cluster.test"] }, "ambiguous_server"],
  [{ remove: ["wbe3"] }, "unknown_server"],
  [{ remove: [machineOf(9)], add: ["web4"] }, "unknown_server"],
  [{ remove: ["web4"], add: ["web3"] }, "ok"],
  [{ remove: [machineOf(9)] }, "ok"],
])("signs nothing for %j", (config, code) => {
  expect(run(config, [])).toEqual({ code, isChanged: false, sent: [] });
});

test("replaces a dead voter with a new machine of the same name", () => {
  const successor = server(4, "ready", 3);
  const script = [
    { voters: THREE.with(2, server(3, "unreachable")), peers: [successor] },
    { voters: THREE.with(2, successor) },
  ];
  expect(run({ remove: ["web3"], add: ["web3"] }, script)).toMatchObject({ code: "ok", sent: ["124"] });
});

test("keeps a concurrent change when it signs again", () => {
  const voters = [...THREE, server(5)];
  const script = [
    {},
    { voters, refusal: { code: "outdated", machine: null } },
    { voters: [...voters, server(4)] },
  ] as const;
  expect(run({ add: ["web4"] }, script)).toMatchObject({ code: "ok", sent: ["1234", "12354"] });
});

test("repeats a reset to the same servers until the cluster ID changes", () => {
  expect(
    run({ action: "reset", add: ["web1", "web2", "web3"] }, [{}, {}, { cluster: "f".repeat(32) }]),
  ).toMatchObject({ code: "ok", sent: ["123", "123"] });
});

test.each<[Partial<VotersResponse>, string, boolean | null]>([
  [{ voters: [...THREE, server(4, "fetching")] }, "server_not_ready", true],
  [
    { voters: [server(1), server(2, "joining"), server(3, "unreachable"), server(4)] },
    "server_not_ready",
    true,
  ],
  [{}, "deadline", null],
  [{ refusal: { code: "no_majority", machine: null } }, "no_majority", false],
  [{ refusal: { code: "not_master_key", machine: null } }, "not_master_key", false],
])("reports whether the list has changed when it fails (%#)", (after, code, isChanged) => {
  expect(run({ add: ["web4"] }, [{}, after])).toMatchObject({ code, isChanged });
});

test("fails at a server without the feature", () => {
  expect(run({ action: "list" }, [], "votes").code).toBe("older_server");
});
