/** Generates the common network, process, clock and disk faults. Each kind appears in about half of all runs. */
import { FAILING_CALLS, FAILING_CODES } from "../script/script.ts";
import type { Dice } from "./dice.ts";

/** For each kind of fault: the maximum number per run, and a function that adds one occurrence. */
export const COMMON: Readonly<Record<string, readonly [most: number, lines: (dice: Dice) => void]>> = {
  loss: [2, linked(({ below }) => `loss=${1 + below(30)}/100`)],
  dup: [2, linked(({ below }) => `dup=${1 + below(20)}/100 late=${1 + below(20_000)}ms`)],
  flip: [2, linked(({ below }) => `flip=${1 + below(5)}/100`)],
  delay: [2, delayed],
  rate: [
    2,
    ({ add, servers, pick: one, below }) =>
      add(0, `rate ${one(servers)} up=${2_000 + below(50_000)} down=${2_000 + below(50_000)}`),
  ],
  cut: [3, (dice) => cut(dice, " ")],
  one_way_cut: [3, (dice) => cut(dice, ">")],
  crash: [3, crash],
  kill: [2, kill],
  pause: [2, pause],
  join: [
    1,
    ({ add, servers, pickMany: some, below, randomTime: moment }) =>
      add(moment(), `join n${servers.length + 1} peers=${some(servers, 1 + below(servers.length)).join()}`),
  ],
  clock: [
    2,
    ({ add, servers, pick: one, below, randomTime: moment }) =>
      add(moment(), `clock ${one(servers)} step=${below(240_001) - 120_000}ms drift=${below(2_001) - 1_000}`),
  ],
  fail: [3, fail],
  slow: [
    1,
    ({ add, servers, pick: one, below, randomTime: moment }) => add(moment(), `slow ${one(servers)} factor=${2 + below(200)}`),
  ],
};

/**
 * Returns a generator that applies a link fault to one pair of hosts, to all traffic to or from one host, or to all
 * traffic.
 */
function linked(options: (dice: Dice) => string): (dice: Dice) => void {
  return (dice) => {
    const { add, servers, pickMany: some, chance, randomTime: moment } = dice;
    const [at, [from = "*", to = "*"]] = [moment(), some(servers, 2)];
    add(at, `link ${chance(1, 3) ? "*" : from}>${chance(1, 3) ? "*" : to} ${options(dice)}`);
  };
}

function delayed(dice: Dice): void {
  const min = 1 + dice.below(20);
  const max = min + dice.below(400);
  linked(() => `delay=${min}ms..${max}ms`)(dice);
}

function cut({ add, servers, pick: one, pickMany: some, chance, randomTime: moment, randomDuration: lasting }: Dice, way: string): void {
  const [from = "n1", to = "*"] = chance(1, 4) ? [one(servers), "*"] : some(servers, 2);
  const at = moment();
  add(at, `cut ${from}${way}${to}`);
  add(at + lasting(), `heal ${from}${way}${to}`);
}

function crash({ add, servers, pick: one, chance, randomTime: moment, randomDuration: lasting }: Dice): void {
  const [host, at] = [one(servers), moment()];
  add(at, `crash ${host} disk=${chance(2, 3) ? "weak" : "ordered"}`);
  add(at + lasting(), `start ${host}`);
}

/**
 * Kills or restarts a server at a random time. Rarely, it kills a client in mid-upload instead, which may leave no
 * complete copy of the image.
 */
function kill({ add, servers, uploadTimes: busy, pick: one, chance, ms, randomTime: moment, randomDuration: lasting }: Dice): void {
  if (chance(1, 200)) return add((busy[0] ?? 0) + ms(0, 150), "crash c1 disk=kept");
  const [host, at] = [one(servers), moment()];
  if (chance(1, 2)) return add(at, `restart ${host}`);
  add(at, `crash ${host} disk=kept`);
  add(at + lasting(), `start ${host}`);
}

function pause({ add, servers, pick: one, randomTime: moment, randomDuration: lasting }: Dice): void {
  const [host, at] = [one(servers), moment()];
  add(at, `pause ${host}`);
  add(at + lasting(), `resume ${host}`);
}

function fail({ add, servers, uploadTimes: busy, pick: one, below, chance, randomTime: moment }: Dice): void {
  const [host, at, call] = [one(servers), moment(), one(FAILING_CALLS)];
  const how = `${one(FAILING_CODES)} count=${1 + below(3)}`;
  if (!chance(1, 2)) return add(at, `fail ${host} ${call} ${how}`);
  // Trigger the failure in the middle of a download, where most disk calls write blocks.
  const when = `when ${host} fetching call=*:${1 + below(80)}`;
  add(one(busy), `${when} fail ${host} * ${how}`);
}
