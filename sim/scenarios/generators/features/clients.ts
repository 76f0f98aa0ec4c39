/** The features of clients: uploads and their sources, reads and conditional changes. */
import { STAMP_QUALITIES } from "../../../world/disk/calls/batch-calls.ts";
import { fileNameOf, SMALL_CHANGE_CONTENTS } from "../../../world/disk/content/generated-trees.ts";
import { CACHE_FAULTS } from "../../script/client-verbs.ts";
import { fault } from "../faults/fault-table.ts";
import {
  type FeatureTable,
  type Operation,
  type Random,
  repeated,
  type Step,
  type TreeFamily,
} from "../generator-context.ts";

/** Image names that resemble the server's own file names, are not ASCII, or are the longest that 0.6.12 accepts. */
const UNUSUAL_NAMES = ["foreign.x", "new", "für-alle", `long${"-name".repeat(47)}`];
const DIGEST_CACHE = "digest-cache.FILES_MIN=1 digest-cache.BYTES_MIN=1";

const entryServers = ({ server, others, pick }: Step): string =>
  [server, ...others.slice(0, pick(0, 0, 1, 4))].join(" ");
const confirmation = ({ pick }: Random): string =>
  `confirm=${pick("all", "all", "majority", "auto", "1", "2")}`;
const stamps = ({ pick }: Random): string => pick("", `stamps=${pick(...STAMP_QUALITIES)}`);
const usualOptions = (step: Step): string =>
  step.pick("", "", "", "key=second", "look=yes", confirmation(step));

export const upload: Operation = (step) => [step.next(usualOptions(step), { to: entryServers(step) })];
export const uploadAgain: Operation = (step) => [step.again(usualOptions(step))];

export const read: Operation = (step) => {
  const { pick, below } = step;
  const file = pick(encodeURI(fileNameOf(below(3))), pick("number", "sub1", "link", "number/x", "missing"));
  const target = pick("", "", `blocks=${1 + below(3)}s`, "list=yes", "servers=yes", `file=${file}`);
  const options = `${pick("", "", "signed=yes")} ${pick("", "", "others=no")} ${pick("", "", `deadline=${1 + below(5)}s`)}`;
  return [step.read(`${target} ${options}`, entryServers(step))];
};

/** Versions of one tree that differ in one entry. An update often reverts an earlier change. */
export function smallChanges({ below, pick }: Random): TreeFamily {
  const { from, bits } = SMALL_CHANGE_CONTENTS;
  const favourite = below(bits);
  return {
    size: `files=0 bytes=${pick(20, 200, 200, 5_000)}`,
    first: from + below(2 ** bits),
    after: (content) => from + ((content - from) ^ (1 << pick(favourite, below(bits)))),
  };
}

const competingChanges: Operation = ({ change, server, servers, pick, below, shuffled }) =>
  repeated(pick(2, 2, 2, 3), (nth) => {
    const kind = pick("redo=5", "redo=5", "redo=5", "", "mount=yes redo=5", "mount=yes", "exclusive=yes");
    const skew = pick("", "", `skew=${pick("+", "-")}${pick(2, 100)}s`);
    const extra = pick("", "", "", "think=300ms", "think=2s", "bytes=70000", "deadline=2s");
    const to =
      nth === 0
        ? server
        : shuffled(servers)
            .slice(0, pick(1, 1, 2))
            .join(" ");
    return [change(`${kind} ${skew} ${extra}`, to), below(pick(5, 50, 400))];
  });

/** A program changes the path several times, while a rival or a fault intervenes. */
const serviceChanges: Operation = ({ change, client, server, other, servers, pick, below, shuffled }) =>
  repeated(pick(2, 3, 4), () => {
    const options = `service=yes ${pick("redo=5", "redo=5", "exclusive=yes")} ${pick("", "", "think=2s", "skew=-100s")}`;
    const own = change(options, pick(server, shuffled(servers).join(" ")));
    const interruption = pick(`crash ${client()} disk=kept`, `reset ${client()} ${server}`);
    return [
      own,
      pick("", "", "", `when ${server} ${pick("promising", "committing")} ${interruption}`),
      below(3) === 0 ? change(`redo=5 ${pick("", "service=yes")}`, other) : "",
      below(pick(20, 300, 1_000)),
    ];
  });

export const CLIENT_FEATURES: FeatureTable = {
  uploads: {
    weight: 8,
    startsEmpty: true,
    operations: [
      upload,
      upload,
      uploadAgain,
      ({ next, pathOf, pick }) => [next("", { path: pathOf(pick("b", pick(...UNUSUAL_NAMES))) })],
      // A server misses an upload, and must learn of it from its peers after the client has gone.
      ({ next, client, server, other, duration }) => [
        `cut ${server} *`,
        next("", { to: other }),
        500 + duration(),
        `crash ${client()} disk=kept`,
        `heal ${server} *`,
      ],
    ],
  },
  rivals: {
    weight: 5,
    likes: ["hooks", "versions"],
    operations: [
      // The client's clock is far behind the signature of the current version.
      ({ next, pick, below }) => [next(`skew=-${400 + below(9_000)}s look=yes ${pick("", "key=second")}`)],

      ({ next, other, below }) => [next(), below(60), next("", { to: other })],
      ({ next, other }) => [next("clock=frozen"), next("clock=frozen", { to: other })],
      ({ next, again, server, other, pick }) => [
        next("clock=frozen"),
        again("clock=frozen key=second", { to: pick(server, other) }),
      ],
      ({ next, uploader, pick }) => [next(`old=${pick(uploader(), "c1")} ${pick("", "part=yes")}`)],
      ({ next, again, pick, below }) => [
        pick(
          next,
          again,
        )(
          `skew=${pick("+", "-")}${1 + below(pick(10, 600, 31_536_000))}s ${pick("", "look=yes")} ${pick("", "key=second")}`,
        ),
      ],
      ({ next, pick }) => [next(pick("key=stranger", "mode=append", "mode=replace", "empty=yes"))],
    ],
  },
  confirmations: {
    weight: 4,
    startsEmpty: true,
    likes: ["hooks", "minority"],
    faults: ["cut", "filter", "pause", "leave", "reload", "unsupported"],
    operations: [
      // The membership changes while the client waits for a server.
      (step) => [
        `pause ${step.other}`,
        step.next(confirmation(step)),
        step.duration(),
        step.pick(
          step.others.length > 1 ? `leave ${step.other}` : "",
          `names ${step.server} ${step.other}=none`,
          ...fault("join", step),
        ),
        15_000,
        "run",
      ],

      (step) => [step.pick(step.next, step.again)(confirmation(step), { to: entryServers(step) })],
      (step) => [step.next(confirmation(step)), `cut ${step.client()} ${step.other}`, step.duration(), "run"],
      ({ next, server, other, pick }) => [
        pick(`crash ${other} disk=kept`, `pause ${other}`),
        pick("", `restart ${server}`),
        2_500,
        next(pick("confirm=majority", "confirm=auto")),
        pick(5_000, 25_000),
        "run",
      ],
    ],
  },
  sources: {
    weight: 3,
    startsEmpty: true,
    trees: smallChanges,
    settings: () => DIGEST_CACHE,
    nodes: [1],
    faults: ["client_disk"],
    operations: [
      // A client finds the digest cache of the previous client with its name.
      (step) =>
        repeated(2, () => [
          step.next(
            `cache=yes ${stamps(step)} ${step.pick("", "", `cache-fault=${step.pick(...CACHE_FAULTS)}`)}`,
            { client: "c0" },
          ),
          500 + step.below(3_000),
        ]),
      // The source changes during the scan. Changed content fails its hash check anyway, so the two trees differ little.
      (step) => {
        const { first: content, after } = smallChanges(step);
        const [other, switches, every] = [after?.(content), step.pick(1, 1, 2, 3, 40), 1 + step.below(150)];
        const switching = `other=#${other} switches=${switches} every=${every} ${every % 2 === 0 ? "excludes=yes " : ""}${stamps(step)}`;
        return [
          step.oneIn(4)
            ? step.next(`${switching} cache=yes`, { content, client: "c0" })
            : step.next(switching, { content }),
        ];
      },
      ({ next, client, pick }) => [
        next(),
        `fail ${client()} ${pick("list", "stat", "open_directory", "open_file", "read", "digest_blocks")} ${pick("io", "not_permitted", "too_many_open")} count=${pick(1, 3)}`,
      ],
    ],
  },
  readers: {
    weight: 5,
    likes: ["versions", "blocks"],
    faults: ["reset", "halve", "cut", "pause", "upload", "betray", "rot"],
    phases: ["serving"],
    operations: [
      // The version is replaced while a slow reader still needs its blocks, or the reader's deadline expires.
      (step) => [
        step.next("files=3 bytes=70000"),
        500,
        step.read(step.pick("", "", "blocks=3s", "deadline=1s"), entryServers(step)),
        `link ${step.client()}>* delay=200ms..300ms`,
        300 + step.below(900),
        step.next(),
      ],

      read,
      read,
      (step) => [...read(step), `rate ${step.client()} down=500`, step.below(100), step.next()],
      // The reader fails over between servers that have different versions.
      ({ next, read: readLine, client, server, other, pick }) => [
        `cut ${server} *`,
        next("", { to: other }),
        500,
        `heal ${server} *`,
        readLine(pick("", "file=plain0", "blocks=2s"), `${server} ${other}`),
        `when ${server} serving reset ${server} ${client()}`,
      ],
    ],
  },
  changes: {
    weight: 8,
    faults: [
      "split",
      "split",
      "cut",
      "delay",
      "crash_weak",
      "mass_crash",
      "clock",
      "disk_empty",
      "disk_old",
      "join",
      "leave",
      "peers",
    ],
    phases: ["running", "promising"],
    likes: ["versions"],
    nodes: [1, 2, 3, 3, 3, 3, 3, 3, 3, 4, 5],
    trees: () => ({ size: "files=0 bytes=200", first: 1 }),
    operations: [
      ({ change, server, other }) => [server, other].map((to) => change("mount=yes redo=5", to)),
      // The client does not learn the outcome of its change.
      ({ change, client, server, other, pick, duration }) => [
        change(`redo=5 deadline=3s ${pick("", "mount=yes")}`, server),
        `when ${server} committing cut ${client()} *`,
        500,
        change("redo=5", other),
        3_000 + duration(),
        "heal",
      ],

      competingChanges,
      competingChanges,
      serviceChanges,
      serviceChanges,
      // Two clients make the same edit.
      ({ change, server, other, timeMs, pick }) =>
        [server, other].map((to) => change(`exclusive=yes think=${pick(0, 100, 600)}ms`, to, timeMs)),
      // Clients with slow clocks sign the same timestamp, just after that of their base.
      ({ change, server, other }) => [server, other].map((to) => change("redo=5 skew=-100s", to)),
      ({ change, client, server, other, pick, below }) => [
        change("redo=5", server),
        `when ${server} preparing +${below(20)}ms ${pick(`crash ${client()} disk=kept`, `reset ${client()} ${server}`)}`,
        change("redo=5", other),
      ],
      // Each entry server is isolated as soon as it has its grants, so that several granted versions exist at once.
      ({ change, client, server, other, servers, duration }) =>
        server === other
          ? [change("", server)]
          : [
              ...[server, other].flatMap((entry) => [
                change("redo=5", entry),
                `when ${entry} promising heal`,
                `when ${entry} promising split ${entry},${client()} ${servers.filter((each) => each !== entry).join()}`,
              ]),
              6_000 + duration(),
              "heal",
            ],
      (step) => [
        step.change("redo=5", step.other),
        300,
        ...fault(step.pick("join", "leave", "disk_empty", "crash_weak"), step),
        ...competingChanges(step),
      ],
    ],
  },
};
