/** Generates the common network, process, clock and disk faults. Each kind appears in about half of all runs. */
import type { BasicScenario, GeneratorContext } from "../generator-context.ts";
import { FAILING_CALLS, FAILING_CODES } from "../../script/action-verbs.ts";

type FaultContext = GeneratorContext<BasicScenario>;

/** For each kind of fault: the maximum number per run, and a function that adds one occurrence. */
export const COMMON_FAULTS: Readonly<
  Record<string, readonly [most: number, lines: (generator: FaultContext) => void]>
> = {
  loss: [2, linkFault(({ below }) => `loss=${1 + below(30)}/100`)],
  dup: [2, linkFault(({ below }) => `dup=${1 + below(20)}/100 late=${1 + below(20_000)}ms`)],
  flip: [2, linkFault(({ below }) => `flip=${1 + below(5)}/100`)],
  delay: [2, addLatency],
  rate: [
    2,
    ({ add, servers, pick, below }) =>
      add(0, `rate ${pick(servers)} up=${2_000 + below(50_000)} down=${2_000 + below(50_000)}`),
  ],
  cut: [3, (generator) => addPartition(generator, " ")],
  one_way_cut: [3, (generator) => addPartition(generator, ">")],
  crash: [3, addPowerCut],
  kill: [2, addKill],
  pause: [2, addPause],
  join: [
    1,
    ({ add, servers, pickMany, below, randomTime }) =>
      add(
        randomTime(),
        `join n${servers.length + 1} peers=${pickMany(servers, 1 + below(servers.length)).join()}`,
      ),
  ],
  clock: [
    2,
    ({ add, servers, pick, below, randomTime }) =>
      add(
        randomTime(),
        `clock ${pick(servers)} step=${below(240_001) - 120_000}ms drift=${below(2_001) - 1_000}`,
      ),
  ],
  fail: [3, addDiskError],
  slow: [
    1,
    ({ add, servers, pick, below, randomTime }) =>
      add(randomTime(), `slow ${pick(servers)} factor=${2 + below(200)}`),
  ],
};

/**
 * Returns a generator that applies a link fault to one pair of hosts, to all traffic to or from one host, or to all
 * traffic.
 */
function linkFault(options: (generator: FaultContext) => string): (generator: FaultContext) => void {
  return (generator) => {
    const { add, servers, pickMany, chance, randomTime } = generator;
    const [at, [from = "*", to = "*"]] = [randomTime(), pickMany(servers, 2)];
    add(at, `link ${chance(1, 3) ? "*" : from}>${chance(1, 3) ? "*" : to} ${options(generator)}`);
  };
}

function addLatency(generator: FaultContext): void {
  const min = 1 + generator.below(20);
  const max = min + generator.below(400);
  linkFault(() => `delay=${min}ms..${max}ms`)(generator);
}

function addPartition(
  { add, servers, pick, pickMany, chance, randomTime, randomDuration }: FaultContext,
  separator: string,
): void {
  const [from = "n1", to = "*"] = chance(1, 4) ? [pick(servers), "*"] : pickMany(servers, 2);
  const at = randomTime();
  add(at, `cut ${from}${separator}${to}`);
  add(at + randomDuration(), `heal ${from}${separator}${to}`);
}

function addPowerCut({ add, servers, pick, chance, randomTime, randomDuration }: FaultContext): void {
  const [host, at] = [pick(servers), randomTime()];
  add(at, `crash ${host} disk=${chance(2, 3) ? "weak" : "ordered"}`);
  add(at + randomDuration(), `start ${host}`);
}

/**
 * Kills or restarts a server at a random time. Rarely, it kills a client in mid-upload instead, which may leave no
 * complete copy of the image.
 */
function addKill(generator: FaultContext): void {
  const { add, servers, uploadTimes, pick, chance, ms, randomTime, randomDuration } = generator;
  if (chance(1, 200)) return add((uploadTimes[0] ?? 0) + ms(0, 150), "crash c1 disk=kept");
  const [host, at] = [pick(servers), randomTime()];
  if (chance(1, 2)) return add(at, `restart ${host}`);
  add(at, `crash ${host} disk=kept`);
  add(at + randomDuration(), `start ${host}`);
}

function addPause({ add, servers, pick, randomTime, randomDuration }: FaultContext): void {
  const [host, at] = [pick(servers), randomTime()];
  add(at, `pause ${host}`);
  add(at + randomDuration(), `resume ${host}`);
}

function addDiskError({ add, servers, uploadTimes, pick, below, chance, randomTime }: FaultContext): void {
  const [host, at, call] = [pick(servers), randomTime(), pick(FAILING_CALLS)];
  const how = `${pick(FAILING_CODES)} count=${1 + below(3)}`;
  if (!chance(1, 2)) return add(at, `fail ${host} ${call} ${how}`);
  // Trigger the failure in the middle of a download, where most disk calls write blocks.
  const when = `when ${host} fetching call=*:${1 + below(80)}`;
  add(pick(uploadTimes), `${when} fail ${host} * ${how}`);
}
