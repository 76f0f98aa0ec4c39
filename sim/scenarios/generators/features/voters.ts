/** Sequences of membership changes, with conditional changes during and after each of them. */
import { UNRESOLVABLE_NAME } from "../../../runner/cluster/peer-resolution.ts";
import { fault } from "../faults/fault-table.ts";
import {
  type FeatureTable,
  type Operation,
  repeated,
  type Sequence,
  type Step,
} from "../generator-context.ts";

/** An operation on the current `members` of the cluster, which it updates. The servers of the step are those members. */
type Transition = (step: Step, members: Set<string>) => Sequence;

/** Long enough for the voters to replace a silent member. */
const REPAIR_MS = 16_000;

const listAll = (hosts: readonly string[], members: Iterable<string>): Sequence =>
  hosts.map((host) => `peers ${host} peers=${[...members].join()} lasting=yes`);
const edit = ({ change }: Step, to: string): string => change("redo=5 deadline=5s", to);

/** New servers get the new peer file first. The old ones may be cut off before they get it. */
const grow: Transition = (step, members) => {
  const { servers, server, newServer, pick, oneIn } = step;
  const added = Array.from({ length: servers.length === 1 ? 2 : pick(1, 2) }, newServer);
  for (const name of added) members.add(name);
  return [
    ...added.map((name) => `join ${name} peers=${[...members].join()}`),
    pick(300, 2_500, 2_500),
    ...(oneIn(3)
      ? []
      : [
          `split ${servers.join()} ${added.join()}`,
          edit(step, server),
          500,
          edit(step, pick(...added)),
          6_000,
          "heal",
        ]),
    ...listAll(servers, members),
  ];
};

const replace: Transition = ({ server, others, newServer, pick }, members) => {
  const added = newServer();
  members.add(added).delete(server);
  return [
    `leave ${server}`,
    `join ${added} peers=${[...members].join()}`,
    pick(0, 2_000),
    ...listAll(others, members),
    pick(1_000, REPAIR_MS, REPAIR_MS),
  ];
};

const publish = (hosts: Iterable<string>, members: Iterable<string>): Sequence =>
  Array.from(hosts, (host) => `dns ${host} peers=${[...members].join()}`);

/** Delists servers, and then stops or kills them. An impatient operator does not wait for the hand-over. */
function retire(step: Step, members: Set<string>, removed: readonly string[]): Sequence {
  const { next, pick, oneIn } = step;
  const all = [...members];
  for (const name of removed) members.delete(name);
  return [
    ...publish(all, members),
    edit(step, pick(...all)),
    pick(1_000, REPAIR_MS, REPAIR_MS * removed.length),
    ...(oneIn(3) ? [] : [...removed.map((name) => `stop ${name}`), 500]),
    ...removed.map((name) => `leave ${name}`),
    next("confirm=majority", { path: `${step.path}3`, to: pick(...members) }),
  ];
}

function addServers({ servers, newServer, pick }: Step, members: Set<string>, count: number): Sequence {
  const added = Array.from({ length: count }, newServer);
  for (const name of added) members.add(name);
  return [
    ...added.map((name) => `join ${name} peers=${[...members].join()}`),
    ...publish(servers, members),
    pick(300, 4_000, REPAIR_MS),
  ];
}

const scaleIn: Transition = (step, members) => [
  ...addServers(step, members, members.size < 5 ? step.pick(0, 2, 2) : 0),
  ...retire(step, members, step.shuffled([...members]).slice(0, step.pick(1, 2, 2))),
];

/** Retires all but two servers. A change or a failure may coincide with the handover, and the cluster may grow again. */
const shrinkToPair: Transition = (step, members) => {
  const { servers, newServer, shuffled, pick, oneIn, below } = step;
  const [first = "", second = "", ...removed] = shuffled(servers);
  const [pair, victim] = [[first, second], pick(...servers)];
  for (const name of removed) members.delete(name);
  const isDownEarly = oneIn(6);
  const incident = (): Sequence =>
    pick<Sequence>(
      [],
      [edit(step, pick(...servers))],
      [`crash ${victim} disk=${pick("kept", "weak")}`, below(3_000), `start ${victim}`],
      [`split ${victim} ${servers.filter((name) => name !== victim).join()}`, below(3_000), "heal"],
    );
  const lines = [
    3_000,
    isDownEarly ? `crash ${victim} disk=kept` : "",
    ...listAll(shuffled(servers), pair).flatMap((line) => [line, pick(0, 0, 0, below(300))]),
    below(pick(30, 100, 300)),
    ...incident(),
    below(100),
    ...incident(),
    pick(500, 6_000),
    isDownEarly ? `start ${victim}` : "",
  ];
  if (oneIn(2))
    return [...lines, edit(step, first), edit(step, second), ...removed.map((name) => `leave ${name}`)];
  const added = oneIn(2) ? [newServer()] : removed;
  for (const name of added) members.add(name);
  return [
    ...lines,
    edit(step, pick(...pair)),
    ...(added === removed ? [] : [`join ${added.join()} peers=${[...members].join()}`]),
    ...listAll([...members], members),
    below(3_000),
    edit(step, pick(...members)),
  ];
};

const switchBlueGreen: Transition = (step, members) => [
  ...addServers(step, members, 3),
  ...retire(step, members, step.servers),
];

const readdressInTurn: Transition = (step) => {
  const { servers, pick, below } = step;
  return servers.flatMap((host) => [
    pick(`stop ${host}`, `stop ${host}`, `crash ${host} disk=kept`),
    500,
    `start ${host} address=${1 + below(9)}`,
    edit(step, pick(...servers)),
    below(3_000),
    ...publish(servers, servers),
    pick(0, 1_000, 6_000),
  ]);
};

/** DNS with health checks shows each side of a partition only its own servers. */
const partitionWithDns: Transition = (step) => {
  const { servers, path, next, client, shuffled, below } = step;
  const side = shuffled(servers).slice(1 + below(servers.length - 1));
  const rest = servers.filter((name) => !side.includes(name));
  const upload = next("confirm=majority", { path: `${path}3`, to: step.pick(...side) });
  return [
    `split ${side.join()},${client()} ${rest.join()}`,
    below(3_000),
    ...publish(side, side),
    ...publish(rest, rest),
    8_000,
    upload,
    edit(step, step.server),
    step.duration(),
    "heal",
    ...publish(servers, servers),
  ];
};

const shortenPeerFile: Transition = (step) => {
  const { server, other, servers, pick, duration } = step;
  return [
    `peers ${server} peers=${pick(server, server, other)}`,
    pick("", `restart ${server}`),
    2_500,
    edit(step, server),
    duration(),
    `crash ${server} disk=kept`,
    edit(step, other),
    duration(),
    ...listAll([server], servers),
    `start ${server}`,
  ];
};

const restartWithoutDns: Transition = (step) => [
  `crash ${step.server} disk=kept`,
  edit(step, step.other),
  1_500,
  `peers ${step.server} peers=${UNRESOLVABLE_NAME}`,
  `start ${step.server}`,
  500,
  edit(step, step.server),
  step.duration(),
  ...listAll([step.server], step.servers),
];

const restoreBackup: Transition = (step) => [
  `save ${step.server}`,
  edit(step, step.other),
  step.duration(),
  `crash ${step.server} ${step.pick("disk", "indexes")}=${step.pick("old", "old", "empty")}`,
  `start ${step.server}`,
];

/** A test server starts from a backup. It and the cluster do not list each other. */
const cloneDatabase: Transition = (step) => {
  const copy = step.newServer();
  return [
    `join ${copy} peers=${copy}`,
    `crash ${copy} disk=${step.server}`,
    `start ${copy}`,
    step.oneIn(2) ? edit(step, step.server) : "",
    1_000,
    ...(step.oneIn(2) ? [] : [step.voters(`reset add=${copy}`, copy), 1_500]),
    edit(step, copy),
  ];
};

/** A server of a second cluster gets the address of a dead member, which the others still list. */
const reuseAddress: Transition = (step, members) => {
  const { server, others, path, next, newServer, pick, oneIn } = step;
  const added = oneIn(3) ? [newServer(), newServer()] : [];
  const [second, ownPath] = [[server, ...added], pick(`${path}2`, `${path}2`, path)];
  members.delete(server);
  return [
    `crash ${server} disk=empty`,
    `split ${second.join()} ${others.join()}`,
    ...listAll([server], second),
    `start ${server} machine=${server}00`,
    ...added.map((name) => `join ${name} peers=${second.join()}`),
    1_000,
    next("", { path: ownPath, to: server }),
    500,
    edit(step, server).replace(path, ownPath),
    1_000,
    "heal",
  ];
};

/** An operator moves one seat or all of them to a new server, and switches the old ones off. */
const moveSeats: Transition = (step, members) => {
  const { servers, server, other, voters, newServer, pick, below } = step;
  const [added, removed] = [newServer(), pick([server], [server], servers)];
  const all = [...members.add(added)];
  for (const name of removed) members.delete(name);
  return [
    `join ${added} peers=${all.join()}`,
    pick("", `slow ${added} factor=100`),
    ...listAll(servers, all),
    below(2_000),
    voters(`change add=${added} remove=${removed.join()} retire=yes`, other),
    below(100),
    edit(step, server),
    4_000,
  ];
};

/** Operators run commands at the same time, some without a master key. */
const runCommands: Transition = (step) => {
  const { servers, voters, pick, below, shuffled } = step;
  return repeated(pick(1, 2), () => {
    const some = shuffled(servers).slice(below(servers.length)).join();
    const command = pick(
      "list",
      `init add=${some}`,
      `change add=${some}`,
      `change remove=${pick(...servers)}`,
      `change remove=${some}`,
      `reset add=${some}`,
    );
    return [
      voters(`${command} deadline=5s ${pick("", "", "", "key=second", "key=stranger")}`, pick(...servers)),
      edit(step, pick(...servers)),
      below(pick(30, 1_000)),
    ];
  });
};

const changeSettings: Transition = (step) => {
  const { servers, server, pick, below, shuffled } = step;
  const pinned = `voters=${shuffled(servers).slice(below(servers.length)).join()}`;
  const setting = pick(pinned, `voter-count=${pick(0, 1, 3)}`);
  return [
    edit(step, server),
    ...shuffled(servers)
      .slice(pick(0, 0, 1))
      .flatMap((host) => [`reload ${host} ${setting}`, below(500)]),
  ];
};

const recoverFromDisaster: Transition = ({ server, others, voters, oneIn }, members) => {
  for (const name of others) members.delete(name);
  return [
    ...others.map((name) => `leave ${name}`),
    oneIn(2) ? voters(`reset add=${server}`, server) : `reload ${server} force-voters=1`,
    8_000,
  ];
};

const operate: Transition = (step, members) =>
  step.pick(
    moveSeats,
    moveSeats,
    runCommands,
    runCommands,
    changeSettings,
    recoverFromDisaster,
  )(step, members);

function transitionsFor(size: number): readonly Transition[] {
  if (size < 3) return [grow, grow, grow, grow, cloneDatabase, operate, operate];
  const usual = [
    replace,
    replace,
    scaleIn,
    shrinkToPair,
    switchBlueGreen,
    readdressInTurn,
    partitionWithDns,
    shortenPeerFile,
    restartWithoutDns,
    restoreBackup,
    cloneDatabase,
    reuseAddress,
    operate,
    operate,
    operate,
  ];
  return size < 5 ? [...usual, grow] : usual;
}

const changeMembership: Operation = (first) => {
  const { pick, oneIn, below } = first;
  const members = new Set(first.servers);
  function nextStep(): Step {
    const [servers, server] = [[...members], pick(...members)];
    const others = servers.filter((name) => name !== server);
    return { ...first, servers, server, others, other: pick(...(others.length > 0 ? others : servers)) };
  }
  // Only a list that no change has used can dissolve.
  const opening =
    members.size >= 3 && oneIn(6)
      ? shrinkToPair(nextStep(), members)
      : [
          oneIn(members.size === 1 ? 2 : 6)
            ? !oneIn(3)
              ? ""
              : first.voters(`init add=${first.servers.join()}`)
            : edit(first, first.server),
        ];
  return [
    ...opening,
    pick(below(100), 1_000, 1_000),
    ...repeated(pick(1, 2, 2, 3), (nth) => [
      nth > 0 && oneIn(2) ? edit(first, pick(...members)) : "",
      ...pick(...transitionsFor(members.size))(nextStep(), members),
      below(2_000),
      ...(oneIn(4) ? fault(pick("split", "crash_weak", "mass_crash", "delay"), nextStep()) : []),
    ]),
    // This change outlasts the faults, so the liveness check applies to it.
    first.change("redo=5", pick(...members)),
  ];
};

export const VOTER_FEATURES: FeatureTable = {
  voters: {
    weight: 6,
    likes: ["closed"],
    excludes: ["minority"],
    faults: ["split", "cut", "delay", "crash_weak"],
    phases: ["running", "promising"],
    nodes: [1, 1, 2, 3, 3, 3, 3, 3, 3, 4],
    trees: () => ({ size: "files=0 bytes=200", first: 1 }),
    settings: ({ pick }) => pick("", "dns=yes"),
    opening(step) {
      const [lines, count] = [changeMembership(step), step.pick(0, 3, 3, 5)];
      const hosts = step.oneIn(10) ? step.servers : [];
      return [...hosts.map((host) => `reload ${host} voter-count=${count}`), ...lines];
    },
  },
};
