/**
 * Scenario template: concurrent conditional changes of one path, under partitions, crashes, lost disks, wrong clocks
 * and changes of the peer list.
 *
 * Changes start in waves, so that several compete for the same base version. Faults start just before a wave, or are
 * triggered by the first upload or commit in it.
 */
import type { TemplateRandom } from "../generator-context.ts";
import { serverNames } from "../../script/script.ts";

type WaveContext = TemplateRandom & {
  readonly time: number;
  /** When the wave's fault ends. It may outlast the next wave. */
  readonly end: number;
  readonly servers: readonly string[];
  /** The servers in a random order. The first is the target of the fault. */
  readonly order: readonly string[];
  /** The clients of the wave, each with its first entry server. */
  readonly clients: readonly { readonly name: string; readonly server: string }[];
};

type WaveFault = (context: WaveContext) => readonly string[];

const PATH = "/site/a";
const FIRST_WAVE_MS = 3_000;
const MOVING_PARTITION_EXTRA_MS = 6_000; // Time for a hold to expire, and for the client to try another server.
const CRASH_KINDS = ["weak", "weak", "ordered", "kept"];

/** Cuts off up to half of the servers, with their clients or without. The cut may fall between a grant and a commit. */
const partition: WaveFault = ({ at, below, pick, time, end, order, clients }) => {
  const count = 1 + below(order.length >> 1);
  const withClients = below(2) === 0;
  const [near, far] = [order.slice(0, count), order.slice(count)].map((side) =>
    [
      ...side,
      ...clients.filter(({ server }) => withClients && side.includes(server)).map(({ name }) => name),
    ].join(","),
  );
  const trigger = pick("", "", `when ${pick(...order)} ${pick("preparing", "committing")} `);
  return [`${at(time - 200)} ${trigger}split ${near} ${far}`, `${at(end)} heal`];
};

/**
 * Isolates each entry server as soon as it has its grants, and reconnects the previous one. Several granted versions
 * then exist at once, each known to a different server.
 */
const movingPartition: WaveFault = ({ at, time, end, servers, clients }) => {
  const armed = at(time - 200);
  const moves = [...new Set(clients.map(({ server }) => server))].flatMap((entry) => {
    const near = [entry, ...clients.filter(({ server }) => server === entry).map(({ name }) => name)];
    const far = [...servers, ...clients.map(({ name }) => name)].filter((name) => !near.includes(name));
    const when = `${armed} when ${entry} promising`;
    return [`${when} heal`, `${when} split ${near.join(",")} ${far.join(",")}`];
  });
  return [...moves, `${at(end + MOVING_PARTITION_EXTRA_MS)} heal`];
};

const crash: WaveFault = ({ at, below, pick, time, end, order }) => {
  const trigger = pick(
    "",
    `running call=sync:${1 + below(6)}`,
    `running call=rename:${1 + below(3)}`,
    `committing call=*:${1 + below(40)}`,
  );
  const when = trigger === "" ? "" : `when ${order[0]} ${trigger} `;
  const restartAt = below(2) === 0 ? time + 400 : end;
  return [
    `${at(time - 60)} ${when}crash ${order[0]} disk=${pick(...CRASH_KINDS)}`,
    `${at(restartAt)} start ${order[0]}`,
  ];
};

const SINGLE_SERVER_FAULTS: readonly WaveFault[] = [
  crash,
  ({ at, below, pick, time }) => [
    `${at(time + below(150))} crash * disk=${pick(...CRASH_KINDS)}`,
    `${at(time + 400)} start *`,
  ],
  ({ at, below, time, end, order }) => [
    `${at(time + below(100))} pause ${order[0]}`,
    `${at(end)} resume ${order[0]}`,
  ],
  ({ at, pick, time, end, order }) => [
    `${at(time - 100)} slow ${order[0]} factor=${pick("20", "100", "400")}`,
    `${at(end)} slow ${order[0]} factor=1`,
  ],
  ({ at, pick, time, order }) => [
    `${at(time - 100)} clock ${order[0]} step=${pick("-100s", "-2s", "+2s", "+100s")}`,
  ],
  // Kill a client, or reset its connection, after its version has been reserved.
  ({ at, below, pick, time, clients }) =>
    clients
      .slice(0, 1)
      .map(
        ({ name, server }) =>
          `${at(time - 60)} when ${server} preparing +${below(20)}ms ${pick(`crash ${name} disk=kept`, `reset ${name} ${server}`)}`,
      ),
  // Compete with an unconditional upload.
  ({ at, below, pick, time, servers }) => [
    `${at(time + below(100))} upload c${100 + below(100)} ${PATH} #${200 + below(100)} files=0 bytes=200${pick("", " look=yes")} to ${pick(...servers)}`,
  ],
];

const CLUSTER_FAULTS: readonly WaveFault[] = [
  ...SINGLE_SERVER_FAULTS,
  partition,
  partition,
  partition,
  partition,
  movingPartition,
  movingPartition,
  crash,
  // Cut single links, so that two majorities overlap in only one server.
  ({ at, below, time, end, order }) => [
    `${at(time - 200)} cut ${order[0]}${below(3) === 0 ? ">" : " "}${order[1]}`,
    `${at(end)} heal`,
  ],
  ({ at, pick, time, end }) => [
    `${at(time - 200)} link *>* delay=1ms..${pick("40ms", "200ms")}`,
    `${at(end)} link *>* delay=1ms..2ms`,
  ],
];

/** Faults that change the set of voters. A run has at most one, so that a majority of the databases always survives. */
const MEMBERSHIP_FAULTS: readonly WaveFault[] = [
  ({ at, below, time, order }) => [
    `${at(time - 300 + below(500))} crash ${order[0]} disk=empty`,
    `${at(time + 300)} start ${order[0]}`,
  ],
  ({ at, below, time, order }) => [
    `${at(below(4) === 0 ? FIRST_WAVE_MS - 200 : time - 200)} save ${order[0]}`,
    `${at(time + below(600))} crash ${order[0]} disk=old`,
    `${at(time + 700)} start ${order[0]}`,
  ],
  ({ at, below, time, servers }) => [
    `${at(time - 300 + below(500))} join n${servers.length + 1} peers=${servers.join(",")}`,
  ],
  ({ at, below, time, order }) => [`${at(time - 300 + below(500))} leave ${order[0]}`],
  // Shorten one server's peer list, so that the lists disagree.
  ({ at, below, time, order }) => [
    `${at(time - 300)} peers ${order[0]} peers=${order.slice(1, 2 + below(order.length - 2)).join(",")}`,
  ],
];

export function concurrentChangesTemplate(random: TemplateRandom): string {
  const { at, below, pick } = random;
  const servers = serverNames(pick(1, 3, 3, 3, 3, 3, 4, 4, 5, 5, 6, 7));
  const waves = 2 + below(3);
  const membershipWave = servers.length > 1 && below(3) === 0 ? 1 + below(waves - 1) : -1;
  // In some runs the last server stays down, and the changes must finish without it.
  const hasDeadServer = servers.length > 1 && membershipWave < 0 && below(6) === 0;
  const core = hasDeadServer ? servers.slice(0, -1) : servers;
  const lines = [
    `cluster ${servers.length}${hasDeadServer ? ` core=${core.join(",")}` : ""}${pick("", "", " versions=2", " after=yes")}`,
    `at 1500ms upload c1 ${PATH} #1 files=0 bytes=200 to n1`,
    ...(hasDeadServer
      ? [`${at(FIRST_WAVE_MS - 400)} crash n${servers.length} disk=${pick("weak", "kept")}`]
      : []),
  ];
  let count = 1;
  for (let wave = 0, time = FIRST_WAVE_MS; wave < waves; wave++, time += 1_200 + below(2_500)) {
    const isEqual = below(6) === 0;
    // Clients with slow clocks that start together sign the same timestamp, just after that of their base.
    const isTied = !isEqual && below(4) === 0;
    const first = count + 1;
    const clients = Array.from({ length: 2 + below(3) }, () => ({
      name: `c${++count}`,
      server: pick(...core),
    }));
    for (const [nth, { name, server }] of clients.entries()) {
      const kind = isEqual
        ? ` exclusive=yes think=${pick("0s", "100ms", "600ms")}`
        : isTied
          ? " redo=5"
          : randomChangeOptions(random);
      const to = below(4) === 0 ? [...new Set([server, pick(...core)])] : [server];
      const skew = isTied
        ? " skew=-100s"
        : pick("", "", "", "", " skew=+2s", " skew=-2s", " skew=+100s", " skew=-100s");
      lines.push(
        `${isTied ? `at ${time}ms` : at(time + below(2) * below(400))} change ${name} ${PATH} #${isEqual ? first : first + nth}${kind}${skew} to ${to.join(" ")}`,
      );
    }
    const faults = servers.length === 1 ? SINGLE_SERVER_FAULTS : CLUSTER_FAULTS;
    const chosen = Array.from({ length: below(3) }, () => pick(...faults));
    if (wave === membershipWave) chosen.push(pick(...MEMBERSHIP_FAULTS));
    for (const fault of chosen) {
      const order = core.map((name) => ({ name, rank: below(1_000) })).toSorted((a, b) => a.rank - b.rank);
      const context = { ...random, time, end: time + 800 + below(4_000), servers: core, clients };
      lines.push(...fault({ ...context, order: order.map(({ name }) => name) }));
    }
  }
  return lines.join("\n");
}

function randomChangeOptions({ pick }: TemplateRandom): string {
  return [
    pick(" redo=5", " redo=5", " redo=5", "", " mount=yes redo=5", " mount=yes", " exclusive=yes"),
    pick("", "", "", " think=300ms", " think=2s"),
    pick("", "", "", "", " bytes=100000"),
    pick("", "", "", "", "", " deadline=2s"),
  ].join("");
}
