/** Checks the script lines that the playground writes for each action. */
import { expect, test } from "vitest";
import { type Action, appendAction, extendScript } from "../../../sim/playground/actions.ts";
import { checkScript } from "../../../sim/playground/limits.ts";
import type { Frame, ServerView } from "../../../sim/playground/scene.ts";
import type { Script } from "../../../sim/scenarios/script/script.ts";

const HEAD = "seed 1\ncluster 3 levels=1 append=no disk=weak\n";
const PAST = "at 1s upload c1 /site/current #4 files=3 to n1\n";
const server = (name: string, power: ServerView["power"]): ServerView => ({
  name,
  power,
  version: 4,
  download: null,
});
const FRAME: Frame = {
  time: 0,
  servers: [server("n1", "off"), server("n2", "up"), server("n3", "paused")],
  clients: [],
  cuts: [
    ["n1", "n3"],
    ["n2", "n3"],
  ],
};

function scriptOf(text: string): Script {
  const checked = checkScript(text);
  if (!checked.ok) throw new Error(checked.reason);
  return checked.script;
}

test.each<[Action, string[]]>([
  [{ kind: "deploy" }, ["upload c2 /site/current #5 files=4 bytes=12000 to n2", "rate c2 up=4000 down=0"]],
  [{ kind: "add_server" }, ["join n4 peers=n1,n2,n3", "rate n4 up=4000 down=0", "dns * peers=n1,n2,n3,n4"]],
  [{ kind: "heal_all" }, ["heal", "start n1", "resume n3"]],
  [{ kind: "toggle_power", host: "n1" }, ["start n1"]],
  [{ kind: "toggle_power", host: "n2" }, ["crash n2"]],
  [{ kind: "toggle_isolation", host: "n2" }, ["cut n2 *"]],
  [{ kind: "toggle_isolation", host: "n3" }, ["heal n3 *"]],
  [{ kind: "kill_client", host: "c1" }, ["crash c1"]],
  [{ kind: "toggle_link", pair: ["n1", "n2"] }, ["cut n1 n2"]],
  [{ kind: "toggle_link", pair: ["n1", "n3"] }, ["heal n1 n3"]],
])("the action %j appends valid lines, and keeps the faults active after them", (action, verbs) => {
  const { text, at, dropped } = appendAction(
    scriptOf(`${HEAD}${PAST}run until 9s`),
    2_341_007,
    FRAME,
    action,
  );
  expect(text).toBe(`${HEAD}${PAST}${verbs.map((verb) => `at 2350ms ${verb}\n`).join("")}run until 23s\n`);
  expect([at, dropped, checkScript(text).ok]).toEqual([2_350_000, 0, true]);
});

test("an action in the past replaces later lines and expectations, and keeps a line at the same time", () => {
  const script = scriptOf(`${HEAD}${PAST}at 5s heal\nat 6s crash n3\nat 7s expect * no problem *`);
  expect(appendAction(script, 1_000_000, FRAME, { kind: "toggle_power", host: "n2" })).toEqual({
    text: `${HEAD}${PAST}at 1s crash n2\nrun until 21s\n`,
    at: 1_000_000,
    dropped: 2,
  });
});

test("a new client has the cut links of the last one, and avoids their servers", () => {
  const frame = {
    ...FRAME,
    servers: ["n1", "n2"].map((name) => server(name, "up")),
    clients: [{ name: "c1", version: 4, status: "done" }],
    cuts: [["c1", "n1"]],
  };
  const { text } = appendAction(scriptOf(HEAD + PAST), 2_000_000, frame, { kind: "deploy" });
  expect(text).toMatch(/^at 2s cut c2 n1\nat 2s upload c2 .* to n2$/m);
});

test("heals one link of a cut with a wildcard by cutting the others again", () => {
  const { text } = appendAction(scriptOf("cut n3 *"), 1_000_000, FRAME, {
    kind: "toggle_link",
    pair: ["n1", "n3"],
  });
  expect(text).toContain("cut n3 *\nat 1s heal\nat 1s cut n2 n3\nrun until");
});

test.each([
  ["link n1>n2 loss=1/4 mtu=500 delay=1ms..2ms", ["link *>* loss=0/1 mtu=65535"]],
  ["link *>* dup=1/2\nlink n1>n2 dup=0/2", ["link *>* dup=0/1"]],
  ["link n1>n2 loss=1/4 corrupt=1/9\nlink n1>* loss=0/4", ["link *>* corrupt=0/1"]],
  ["link *>* delay=200ms..250ms", []],
  ["at 2s link n1>n2 loss=1/4", []],
])("heals the link faults that are active in the script %j, and only once", (lines, verbs) => {
  const frame = { ...FRAME, servers: [], cuts: [] };
  const heal = (text: string) => appendAction(scriptOf(text), 1_000_000, frame, { kind: "heal_all" }).text;
  const healed = heal(lines);
  expect(healed.match(/(?<=^at 1s ).*/gm) ?? []).toEqual(verbs);
  expect(heal(healed)).toBe(healed);
});

test("extends a script without healing it, up to the limit of simulated time", () => {
  expect(extendScript(scriptOf(`${HEAD}cut n1 n2\nrun until 20s`))).toBe(`${HEAD}cut n1 n2\nrun until 40s\n`);
  expect(extendScript(scriptOf(`${HEAD}run until 590s`))).toBe(`${HEAD}run until 600s\n`);
  expect(extendScript(scriptOf(`${HEAD}run until 600s`))).toBeNull();
});
