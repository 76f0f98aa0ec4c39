import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  ADDRESS,
  CURRENT,
  labelOf,
  OFFER,
  OTHER_ADDRESS,
  PoolRig,
  WITH_RESET,
  WITHOUT_RESET,
} from "./pool-rig.ts";

const CALLERS = 3;
const MACHINES = 4;

/** Runs machines against a rig, and records what each of them must receive. */
class Scenario {
  readonly rig = new PoolRig();
  readonly callers = Array.from({ length: CALLERS }, () => ({}));
  readonly all = [];
  readonly running = Array.from({ length: MACHINES }, (_, at) => this.start(at));

  start(at) {
    const caller = this.callers[at % CALLERS];
    const machine = {
      ...this.rig.machine({ caller }),
      caller,
      name: this.all.length,
      dials: 0,
      pages: [],
      offers: 0,
    };
    this.all.push(machine);
    return machine;
  }

  restart(at) {
    const machine = this.running[at];
    machine.end();
    machine.eventsAtEnd = machine.events.length;
    this.running[at] = this.start(at);
  }

  /** Returns one of the sockets in a state, if there is any. */
  pick(state, choice) {
    const sockets = this.rig.sockets.filter((each) => each.state === state);
    return sockets.length === 0 ? [] : [sockets[choice % sockets.length]];
  }
}

const addressOf = (choice) => (choice % 4 === 0 ? OTHER_ADDRESS : ADDRESS);
const oneOf = (choice, ...values) => values[choice % values.length];
/** One of the last two streams, which may have been closed. */
const connOf = ({ dials }, choice) => dials - Number(choice % 4 === 0);

/** Each step gets a machine, its position, and an arbitrary number. */
const STEPS = {
  dial: (_, machine, _at, choice) =>
    machine.dial({ conn: ++machine.dials, address: addressOf(choice), isFresh: choice % 7 === 0 }),
  ask: (_, machine, _at, choice) =>
    machine.ask(`${machine.name}-${connOf(machine, choice)}`, connOf(machine, choice)),
  offer: (_, machine) => (machine.offers++, machine.send(OFFER, machine.dials)),
  close: (_, machine, _at, choice) => machine.close(connOf(machine, choice)),
  get({ rig }, machine, _at, choice) {
    machine.pages.push({ target: `/${choice % 3}`, version: ++rig.version });
    machine.get(`/${choice % 3}`, { address: addressOf(choice) });
  },
  endMachine: (scenario, _, at) => scenario.restart(at),
  endCaller(scenario, { caller }, at) {
    scenario.rig.driver.endCaller(caller);
    scenario.callers[at % CALLERS] = {};
    for (const [other, machine] of scenario.running.entries())
      if (machine.caller === caller) scenario.restart(other);
  },
  accept(scenario, _, at, choice) {
    const offer = oneOf(choice, CURRENT, CURRENT, CURRENT, CURRENT, WITH_RESET, WITHOUT_RESET);
    for (const socket of scenario.pick("dialling", at)) scenario.rig.accept(socket, { offer });
  },
  refuse(scenario, _, at, choice) {
    const failure = oneOf(choice, ["refused"], ["refused", 401], ["refused", 503], ["silent"]);
    for (const socket of scenario.pick("dialling", at)) scenario.rig.lose(socket, ...failure);
  },
  lose(scenario, _, at, choice) {
    for (const socket of scenario.pick("open", at))
      scenario.rig.lose(socket, oneOf(choice, "broken", "closed", "silent"));
  },
  deliver(scenario, _, at, choice) {
    scenario.rig.flush();
    for (const socket of scenario.pick("open", at))
      for (let left = choice % 5; left >= 0; left--)
        scenario.rig.deliver(socket, oneOf(choice, "toServer", "toClient"));
  },
  settle: ({ rig }) => rig.settle(),
  limitStreams: ({ rig }, _, _at, choice) => (rig.hasCapacity = choice % 3 > 0),
  wait: ({ rig }, _, _at, choice) => rig.advance(oneOf(choice, 100, 1_000, 2_500)),
};
const FREQUENT = ["dial", "dial", "ask", "ask", "ask", "get", "accept", "deliver", "deliver", "deliver"];

function checkMachine({ name, events, dials, pages, eventsAtEnd }) {
  const isComplete = eventsAtEnd === undefined;
  if (!isComplete) expect(events).toHaveLength(eventsAtEnd);
  for (let conn = 1; conn <= dials; conn++) {
    const own = events.filter((event) => event.conn === conn);
    const history = own.map(({ kind, bytes }) => (kind === "frame" ? labelOf(bytes) : kind)).join(" ");
    expect(history).toMatch(
      new RegExp(`^(conn_open( ${name}-${conn})* ?)?(conn_closed)${isComplete ? "" : "?"}$`),
    );
  }
  for (const [at, { target, version }] of pages.entries()) {
    const results = events.filter(({ op }) => op === at + 1);
    expect(results.length).toBeOneOf(isComplete ? [1] : [0, 1]);
    if (!results[0]?.body) continue;
    const [served, servedVersion] = new TextDecoder().decode(results[0].body).split(" v");
    expect([served, Number(servedVersion) >= version]).toEqual([target, true]);
  }
}

test("completes each dial and page once, keeps streams apart and leaks nothing, whatever fails", async () => {
  const step = fc.tuple(
    fc.constantFrom(...Object.keys(STEPS), ...FREQUENT),
    fc.nat(MACHINES - 1),
    fc.nat(83),
  );
  const property = fc.property(fc.array(step, { maxLength: 80, size: "max" }), (steps) => {
    const scenario = new Scenario();
    const { rig, running, all } = scenario;
    for (const [kind, at, choice] of steps) STEPS[kind](scenario, running[at], at, choice);
    rig.settle();
    for (const { done } of rig.httpRequests) done(null);
    for (const machine of running)
      for (let conn = 1; conn <= machine.dials; conn++) {
        expect(machine.events.some((event) => event.conn === conn)).toBe(true);
        machine.close(conn);
      }
    rig.settle();
    all.forEach(checkMachine);
    const offers = rig.sockets.flatMap(({ sent }) => sent.filter((label) => label === "PublishImage"));
    expect(offers.length).toBeLessThanOrEqual(all.reduce((sum, each) => sum + each.offers, 0));
    // The node has one connection for each socket, and none for a stream.
    expect(rig.accepted.size).toBe(rig.states.filter((state) => state === "open").length);
    rig.advance(60_000);
    expect(rig.states.filter((state) => state !== "closed")).toEqual([]);
    expect([rig.pool.connections.size, rig.accepted.size, rig.pool.wakeAt]).toEqual([0, 0, Infinity]);
  });
  await fc.assert(property, { seed: 1, numRuns: 100 });
});
