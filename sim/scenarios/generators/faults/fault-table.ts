/**
 * The faults that seeds inject. A key that `script/fault-kinds.ts` lists is only aimed at the phases in which it can
 * occur. The generator may put a `when` before each line, so no line has one of its own.
 */
import { UNRESOLVABLE_NAME } from "../../../runner/cluster/peer-resolution.ts";
import { TRAFFIC_KINDS } from "../../../world/network/network.ts";
import { BYZANTINE_BEHAVIOURS, FAILING_CALLS, FAILING_CODES } from "../../script/fault-verbs.ts";
import { KEEP_LIST_FORMATS } from "../../script/keep-lists.ts";
import type { Operation, Random, Step } from "../generator-context.ts";

/** The relative share of the worlds that enable a kind of fault, and its lines. With a weight of 0, a feature enables it. */
type FaultTable = Readonly<Record<string, readonly [weight: number, lines: Operation]>>;

const DAY_SECONDS = 86_400;

/** Returns a link fault that is either mild and lasting, or severe and brief. */
function linkFault(mild: (random: Random) => string, severe: string, end: string): Operation {
  return (step) => {
    const { server, other, pick, oneIn } = step;
    const link = `link ${pick(`*>${server}`, `*>${server}`, `${server}>*`, `${other}>${server}`, "*>*")}`;
    return oneIn(2) ? [`${link} ${mild(step)}`] : [`${link} ${severe}`, 1_500, `${link} ${end}`];
  };
}

const farEnd = ({ server, other, client, pick }: Step): string =>
  pick("*", other === server ? "*" : other, client());

function cut(options: (random: Random) => string): Operation {
  return (step) => {
    const ends = step.shuffled([step.server, farEnd(step)]).join(step.pick(" ", " ", ">"));
    return [`cut ${ends} ${options(step)}`, step.duration(), `heal ${ends}`];
  };
}

/** Splits the servers into two groups. `bridges` of them are in neither group, and reach both. */
function split(bridges: number): Operation {
  return ({ server, others, shuffled, below, duration }) => {
    const rest = shuffled(others).slice(others.length > 1 ? bridges : 0);
    if (rest.length === 0) return [];
    const count = below(rest.length);
    return [
      `split ${[server, ...rest.slice(0, count)].join()} ${rest.slice(count).join()}`,
      duration(),
      "heal",
    ];
  };
}

function crash(disk: (step: Step) => string): Operation {
  return (step) => [`crash ${step.server} ${disk(step)}`, step.duration(), `start ${step.server}`];
}

function diskError(code: string): Operation {
  return ({ server, pick }) => {
    const call = pick("*", "*", pick("sync", "rename", "write", "read", "unlink"), pick(...FAILING_CALLS));
    return [`fail ${server} ${call} ${code} count=${pick(1, 1, 1, 2, 3, 6, 30, 1_000)}`];
  };
}

function corruption(verb: string): Operation {
  return ({ server, pick, below }) => [
    `${verb} ${server} ${pick("images", "images", "images", "indexes")} nth=${below(pick(4, 40))}`,
  ];
}

const anyDisk = ({ pick }: Random): string => pick("disk", "disk", "images", "indexes");

/** The network, process, clock and disk faults after which every server still has its identity and its data. */
export const TRANSIENT_FAULTS = {
  loss: [3, linkFault(({ below }) => `loss=${1 + below(30)}/100`, "loss=1/1", "loss=0/1")],
  retransmit: [1, linkFault(() => "loss=3/100 dup=5/100 late=500ms", "loss=1/2", "loss=0/1")],
  burst: [
    1,
    linkFault(
      ({ below }) => `loss=${1 + below(10)}/100 burst=${100 + below(4_000)}ms`,
      "loss=1/1 burst=2s",
      "loss=0/1 burst=0s",
    ),
  ],
  dup: [
    2,
    linkFault(({ below }) => `dup=${1 + below(20)}/100 late=${1 + below(20_000)}ms`, "dup=1/1", "dup=0/1"),
  ],
  flip: [2, linkFault(({ below }) => `flip=${1 + below(5)}/100`, "flip=1/2", "flip=0/1")],
  corrupt: [1, linkFault(({ below }) => `corrupt=${1 + below(10)}/100`, "corrupt=1/1", "corrupt=0/1")],
  mtu: [1, linkFault(({ below }) => `mtu=${150 + below(1_000)}`, "mtu=50", "mtu=65535")],
  tail: [
    1,
    linkFault(
      ({ below }) => `tail=${1 + below(5)}/100 long=${500 + below(4_000)}ms`,
      "tail=1/2 long=1s",
      "tail=0/1",
    ),
  ],
  delay: [
    3,
    linkFault(
      ({ below }) => `delay=${1 + below(20)}ms..${20 + below(400)}ms`,
      "delay=300ms..700ms",
      "delay=1ms..5ms",
    ),
  ],
  rate: [2, ({ server, below }) => [`rate ${server} up=${500 + below(5_000)} down=${500 + below(5_000)}`]],
  // A few gossip packets fill the send queue of this uplink.
  queue: [1, ({ other, duration }) => [`rate ${other} up=15`, duration(), `rate ${other} up=0`]],
  cut: [6, cut(() => "")],
  filter: [2, cut(({ pick }) => `only=${pick(...TRAFFIC_KINDS)}`)],
  split: [3, split(0)],
  partial: [1, split(1)],
  flap: [
    1,
    (step) => [
      `flap ${step.server} ${farEnd(step)} every=${50 + step.below(1_000)}ms for=${1 + step.below(5)}s`,
    ],
  ],
  reset: [3, (step) => [`reset ${step.server} ${farEnd(step)}`]],
  halve: [2, (step) => [`halve ${step.shuffled([step.server, farEnd(step)]).join(" ")}`]],
  stall: [1, ({ server, duration }) => [`stall ${server} for=${duration()}ms`]],
  crash_weak: [10, crash(() => "disk=weak")],
  crash_ordered: [3, crash(() => "disk=ordered")],
  crash_kept: [5, crash(() => "disk=kept")],
  mass_crash: [
    3,
    ({ pick, duration }) => [
      `crash * disk=${pick("weak", "weak", "ordered", "kept")}`,
      duration(),
      "start *",
    ],
  ],
  restart: [6, ({ server }) => [`restart ${server}`]],
  pause: [3, ({ server, duration }) => [`pause ${server}`, duration(), `resume ${server}`]],
  clock: [
    2,
    ({ server, below }) => [
      `clock ${server} step=${below(240_001) - 120_000}ms drift=${below(2_001) - 1_000}`,
    ],
  ],
  slow: [3, ({ server, below }) => [`slow ${server} factor=${2 + below(200)}`]],
  hang: [
    2,
    ({ server, pick, duration }) => [
      `hang ${server} ${pick("*", "*", "sync", "rename")} for=${duration()}ms`,
    ],
  ],
  freeze: [1, ({ server, duration }) => [`freeze ${server} for=${duration()}ms`]],
  ...Object.fromEntries(FAILING_CODES.map((code) => [code, [1, diskError(code)] as const])),
  io: [8, diskError("io")],
} as const satisfies FaultTable;

export const FAULTS = {
  ...TRANSIENT_FAULTS,
  // The clock steps by minutes, days or years, possibly to before 1970.
  era: [
    2,
    ({ server, pick, below }) => [
      `clock ${server} step=${pick("+", "-")}${300 + below(pick(1, 60, 22_000) * DAY_SECONDS)}s`,
    ],
  ],
  lose: [2, ({ server, pick }) => [`lose ${server} told=${pick("yes", "no")}`]],
  disk_empty: [2, crash((step) => `${anyDisk(step)}=empty`)],
  disk_old: [
    2,
    (step) => [
      `save ${step.server}`,
      step.pick(0, step.duration()),
      ...crash(() => `${anyDisk(step)}=old`)(step),
    ],
  ],
  disk_copied: [1, crash(({ server, other }) => `disk=${other === server ? "empty" : other}`)],
  rot: [2, corruption("rot")],
  edit: [2, corruption("edit")],
  remove: [2, ({ server, path }) => [`remove ${server} ${path}`]],
  put: [
    1,
    ({ server, path, next, duration }) => [
      `put ${server} images ${path}p`,
      duration(),
      next("", { path: `${path}p` }),
    ],
  ],
  litter: [1, ({ server, below }) => [`litter ${server} nth=${below(12)}`]],
  lock: [
    1,
    ({ server, path, next, pick }) => [`lock ${server} ${path} for=${pick("3s", "20s", "100s")}`, next()],
  ],
  mount: [
    1,
    ({ server, pick, below, duration }) => [
      `mount ${server} ${pick("visible", "visible", "hidden")} nth=${below(24)} ${pick("", "bind=yes")} ${pick("", "", "", "readonly=yes")}`,
      duration(),
      pick("", `unmount ${server}`),
    ],
  ],
  space: [
    2,
    ({ server, pick, below, duration }) => {
      const space = `space ${server} ${pick("images", "images", "indexes")}`;
      return [`${space} free=${pick(1, 256, 257, below(300))}`, duration(), pick("", `${space} free=50000`)];
    },
  ],
  join: [
    3,
    ({ server, servers, newServer, pick }) => [`join ${newServer()} peers=${pick(server, servers.join())}`],
  ],
  leave: [
    2,
    ({ server, others, pick, duration }) =>
      others.length < 2
        ? []
        : [`leave ${server}`, duration(), pick("", `join ${server} peers=${others.join()}`)],
  ],
  clone: [
    1,
    ({ server, servers, newServer, pick, duration }) => {
      const clone = newServer();
      return [
        `join ${clone} peers=${server} machine=${server}`,
        duration(),
        pick("", `peers ${server} peers=${servers.join()},${clone}`),
      ];
    },
  ],
  machine: [
    1,
    ({ server, pick, below, duration }) => [
      `crash ${server} disk=${pick("weak", "kept")}`,
      duration(),
      `start ${server} machine=n${70 + below(9)}`,
    ],
  ],
  peers: [
    2,
    ({ server, servers, shuffled, below, pick, duration }) => [
      `peers ${server} peers=${shuffled(servers).slice(0, below(servers.length)).join()},${pick("", UNRESOLVABLE_NAME)}`,
      duration(),
      pick("", `peers ${server} peers=${servers.join()}`),
    ],
  ],
  names: [
    1,
    ({ server, other, pick, duration }) => [
      `names ${server} ${other}=${pick("none", "both")}`,
      2_000 + duration(),
      `names ${server} ${other}=one`,
    ],
  ],
  speak: [1, ({ server, below }) => [`speak ${server} from=${below(4)}`]],
  betray: [
    2,
    ({ server, others, shuffled, below }) =>
      others.length < 2
        ? []
        : [
            `betray ${server} how=${shuffled(BYZANTINE_BEHAVIOURS)
              .slice(0, 1 + below(3))
              .join()}`,
          ],
  ],
  reload: [
    3,
    ({ server, pick, below, duration }) => {
      const reload = `reload ${server}`;
      const suspended = (option: string) => [`${reload} ${option}=no`, duration(), `${reload} ${option}=yes`];
      return pick(suspended("directory"), suspended(pick("directory", "hooks")), [
        `${reload} ${pick("moved=yes", "broken=yes", `versions=${below(4)}`)} ${pick("", "mtime-step=1ms", "mtime-step=1s")}`,
      ]);
    },
  ],
  keys: [
    1,
    ({ server, timeMs, pick, duration }) => {
      const key = `keys ${pick(server, "*")} ${pick("second", "second", "known")}`;
      return [
        `${key}=${pick("no", "retired", `${timeMs + duration()}ms`, "300s")}`,
        duration(),
        pick("", `${key}=yes`),
      ];
    },
  ],
  keep: [
    0,
    ({ server, paths, pick, shuffled, below }) => {
      const list = `${shuffled(paths).slice(0, below(4)).join() || "none"} as=${pick(...KEEP_LIST_FORMATS)}`;
      return [`keep ${pick(server, server, "*")} ${pick(list, list, list, "broken")}`];
    },
  ],
  secure: [0, ({ server, pick }) => [`secure ${pick(server, "*")} closed keys=${pick("K1,K2", "K2,K1")}`]],
  deceive: [0, ({ server, below }) => [`deceive ${server} for=${3 + below(8)}s`]],
  upload: [
    6,
    ({ next, uploader, server, other, pick }) => [
      next(pick("", "", "skew=-2s", `old=${uploader()}`), { to: pick(server, other) }),
    ],
  ],
  signature: [3, ({ again, pick }) => [again(pick("", "key=second"))]],
  client_crash: [2, ({ uploader }) => [`crash ${uploader()} disk=kept`]],
  client_disk: [
    1,
    ({ uploader, pick, below }) => [
      pick(
        `fail ${uploader()} ${pick("open_file", "read", "*")} io count=${pick(1, 2, 40)}`,
        `slow ${uploader()} factor=${100 + below(20_000)}`,
      ),
    ],
  ],
  look: [2, ({ server }) => [`look ${server}`]],
  record: [1, ({ server }) => [`record ${server}`]],
} as const satisfies FaultTable;

/** Returns the lines of a fault, for a feature that makes it part of an operation. */
export function fault(kind: keyof typeof FAULTS, step: Step): ReturnType<Operation> {
  return FAULTS[kind][1](step);
}

/** Stops a server cleanly, kills it or cuts its power, and starts it again. */
export const reboot: Operation = (step) => [
  ...fault(step.pick("restart", "crash_kept", "crash_weak"), step),
  step.pick(100, 2_200),
];
