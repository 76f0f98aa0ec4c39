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

/** Starts to add web4 through two entry points. Each action returns its effects as text. */
function drive(config = {}) {
  const now = { mono: 0, wall: 0 };
  const defaults = { path: "/site", entryPoints: ["entry"], action: "change", features: ["membership"] };
  const state = createVotersClient(
    { ...defaults, add: [machineOf(4)], remove: [], deadlineMs: 60_000, ...config },
    now,
  );
  const last = {};
  const print = (effect) => {
    Object.assign(last, effect, effect.bytes && decodeFrame(effect.bytes).message);
    if (effect.kind !== "send_frame") return effect.address ?? effect.kind;
    return (last.request.command ? "command" : "poll") + (last.request.withPeers ? "+peers" : "");
  };
  const feed = (kind, fields) =>
    step(state, { ...last, kind, ...fields }, now)
      .map(print)
      .join(" ");
  const wake = (mono) => ((now.mono = mono), feed("wake"));
  const open = () => feed("conn_open", { side: "dialled", offer: "membership" });
  const respond = (fields, id = last.id) =>
    feed("frame", {
      bytes: encodeFrame({ kind: "response", id, response: { type: "Voters", ...RESPONSE, ...fields } }),
    });
  const sign = () => feed("signed", { signatures: [[new Uint8Array(64)]] });
  expect([wake(0), feed("resolved", { addresses: ["a:1", "b:1"] }), open()]).toEqual([
    "resolve",
    "a:1",
    "poll+peers",
  ]);
  return { state, feed, wake, open, respond, sign };
}

test("polls every 200 ms, signs every two seconds, and signs an outdated command again at the next poll", () => {
  const { wake, respond, sign } = drive();
  expect([respond({}, 99), respond(), sign(), respond()]).toEqual(["", "sign", "command+peers", ""]);
  expect([wake(199), wake(200), wake(1_800), respond(), wake(2_000), respond()]).toEqual([
    "",
    "poll",
    "",
    "",
    "poll",
    "sign",
  ]);
  sign();
  expect([respond({ refusal: { code: "outdated", machine: null } }), wake(2_200), respond()]).toEqual([
    "",
    "poll",
    "sign",
  ]);
});

test.each([
  ["may_not_read", "may_not_read"],
  ["no_config", "not_served"],
  ["unknown_message", "older_server"],
  ["other", "server_error"],
])("prefers the error %s to an unreachable entry point, in either order", (text, code) => {
  const [a, b, error] = [drive(), drive(), { type: "Error", text }];
  expect([a.respond(error), a.wake(200), a.feed("conn_closed")]).toEqual(["close", "b:1", "stopped"]);
  expect([b.wake(24_999), b.wake(25_000), b.open(), b.respond(error), b.wake(25_200)]).toEqual([
    "",
    "close b:1",
    "poll+peers",
    "close",
    "stopped",
  ]);
  expect([a, b].map(({ state }) => state.result.failure)).toEqual(
    ["a:1", "b:1"].map((subject) => ({ code, subject })),
  );
});

test("discards a signature for a lost connection, and forgets that failure after a response", () => {
  const { state, feed, wake, open, respond, sign } = drive();
  expect([respond(), feed("conn_closed"), sign(), wake(200), open(), respond()]).toEqual([
    "sign",
    "",
    "",
    "b:1",
    "poll",
    "sign",
  ]);
  expect([wake(59_999), wake(60_000), feed("stop")]).toEqual(["", "close stopped", ""]);
  expect(state.result).toMatchObject({ failure: { code: "deadline" }, isChanged: false });
});

test.each([
  ["server_not_ready", "fetching", ""],
  ["server_not_ready", "joining", ""],
  ["server_not_ready", "unreachable", "close"],
  ["no_majority", "joining", "close"],
  ["no_new_majority", "ready", "close"],
  ["server_not_ready", "not_served", "close stopped"],
  ["server_not_ready", "other_cluster", "close stopped"],
  ["server_not_ready", "older_server", "close stopped"],
  ["not_master_key", "ready", "close stopped"],
])(
  "waits, fails over or stops after the refusal %s about a server that is %s",
  (code, condition, effects) => {
    const { state, wake, respond, sign } = drive();
    const peers = [server(4, condition)];
    expect([respond(), sign(), respond({ peers, refusal: { code, machine: machineOf(4) } })].at(-1)).toBe(
      effects,
    );
    wake(60_000);
    expect(state.result.failure).toEqual({ code, servers: peers });
  },
);

test.each([
  [9_999, ""],
  [10_000, "close stopped"],
])("waits ten seconds for a new server that is absent (%i ms)", (mono, effects) => {
  const { wake, respond } = drive();
  const absent = { peers: [server(4, "unreachable")] };
  expect([respond(absent), wake(mono), respond(absent)]).toEqual(["", "poll+peers", effects]);
});

const ALL = ["web1", "web2", "web3"];
const NINE = [1, 2, 3, 4, 5, 6, 7, 8, 9].map((n) => server(n));
test.each([
  [{ add: ["web4"] }, { isGuarded: false }, "not_initialised"],
  [{ remove: ALL }, {}, "invalid_list"],
  [{ add: ["web0"] }, { voters: NINE, peers: [server(0)] }, "invalid_list"],
  [{ add: ["web9"] }, { voters: NINE }, "ok"],
  [{ add: ["444"] }, {}, "unknown_server"],
  [{ add: ["cluster.test"] }, { peers: [server(4), server(5)] }, "ambiguous_server"],
  [{ add: ["web4"] }, { peers: [{ ...server(4), machine: null }] }, "server_not_ready"],
  [{ add: ["web3"] }, { peers: [server(4, "unreachable", 3), { ...server(3), machine: null }] }, "ok"],
  [{ add: ["web1"] }, { voters: THREE.with(2, server(3, "unreachable")) }, "ok"],
  [{ action: "init", add: ALL }, {}, "ok"],
  [{ entryPoints: ["unknown"] }, {}, "unreachable"],
])("sends no command for %j if the list is invalid or already in use", (config, response, code) => {
  expect(run(config, [response])).toEqual({ code, isChanged: false, sent: [] });
});

test.each([
  { isGuarded: false },
  { isProvisional: true },
  { voters: THREE.with(2, server(4)), peers: [server(3)] },
])("initialises a list that is unguarded, provisional or different (%#)", (before) => {
  expect(run({ action: "init", add: ALL }, [before, {}])).toEqual({
    code: "ok",
    isChanged: true,
    sent: ["123"],
  });
});
