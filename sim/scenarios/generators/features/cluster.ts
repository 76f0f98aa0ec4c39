/** The features of a cluster: its configuration, keys, membership and mix of releases. */
import { FEATURES } from "../../../../kernel/core/features/feature.ts";
import { COLLIDING_CONTENT_MIN, NON_UTF8_CONTENT_MIN } from "../../../world/disk/content/generated-trees.ts";
import { fault, reboot } from "../faults/fault-table.ts";
import type { FeatureTable, Operation, Step } from "../generator-context.ts";
import { read, upload, uploadAgain } from "./clients.ts";

/** The first of the base directories that `beside` adds. Every server has it. */
const EXTRA_BASE_DIRECTORY = `/beside-0000-${"long".repeat(12)}`;

function disable({ oneIn }: Step, host: string): string {
  const features = FEATURES.filter(() => oneIn(2));
  return `disable ${host} ${features.join() || "none"}`;
}

/** Applies each security setting to one server and then to all. The operator may stop halfway. */
function securitySteps(...settings: readonly string[]): Operation {
  return ({ server, below, duration }) =>
    settings
      .slice(0, 1 + below(settings.length))
      .flatMap((setting) => [`secure ${server} ${setting}`, duration(), `secure * ${setting}`, below(2_000)]);
}

const readWithOwnKey: Operation = ({ read: readLine, pick }) => [
  readLine(
    `${pick("", "list=yes", "servers=yes", "blocks=3s")} key=${pick("second", "second", "stranger")} others=${pick("yes", "no")}`,
  ),
];

export const CLUSTER_FEATURES: FeatureTable = {
  // The generator gives a minority of the servers a fault that never ends.
  minority: {
    weight: 3,
    startsEmpty: true,
    nodes: [3, 3, 3, 5],
    likes: ["changes", "confirmations"],
    operations: [upload],
  },
  // The server that has a version first sends false data to its peers and to readers.
  byzantine: {
    weight: 2,
    likes: ["blocks", "deltas"],
    nodes: [3],
    opening: (step) => [
      ...fault("betray", step),
      step.next(),
      `cut ${step.client()} ${step.other}`,
      1_000,
      ...read(step),
    ],
    operations: [upload, read],
  },
  monitoring: {
    weight: 4,
    startsEmpty: true,
    likes: ["hooks", "canary"],
    faults: ["look"],
    operations: [
      (step) => [`record ${step.server}`, ...upload(step), 5_000, "run"],
      (step) => [
        ...upload(step),
        `when ${step.server} ${step.pick("fetching", "committing")} look ${step.server}`,
        step.duration(),
        `look ${step.other}`,
      ],
    ],
  },
  appendOnly: {
    weight: 3,
    startsEmpty: true,
    likes: ["rivals", "autoClean"],
    settings: () => "append=yes",
    operations: [
      upload,
      uploadAgain,
      ({ next, pathOf, server, other, below, pick }) => {
        const path = pathOf(`v${below(4)}`);
        return pick([server], [server, other]).map((to) => next("", { path, to }));
      },
    ],
  },
  baseDirectories: {
    weight: 2,
    startsEmpty: true,
    settings: ({ pick }) => `beside=${pick(2, 2, 2, 25)} ${pick("", "baseDirsInPacketMax=1")}`,
    operations: [
      ({ next, again, path, pick }) => [
        next(),
        pick(next, again)("", { path: path.replace("/site", EXTRA_BASE_DIRECTORY) }),
      ],
    ],
  },
  reconfiguration: {
    weight: 4,
    faults: ["reload", "keys", "restart"],
    phases: ["collecting"],
    settings: () => "indexCollectMs=5000 indexCollectBytes=1",
    setup: ({ server, levels, pick }) => [
      pick(
        "",
        "",
        `config ${server} ${pick("append=yes", "append=no", `levels=${3 - levels}`, "keys=known", "keys=second", "keys=")}`,
      ),
    ],
    operations: [
      (step) => [
        `reload ${step.server} ${step.pick("append=yes", "append=no", "directory=no", "moved=yes", "broken=yes")}`,
        step.duration(),
        ...upload(step),
      ],
      // The directory is added again during a disk fault.
      ({ server, pick, duration }) => [
        `reload ${server} directory=no`,
        duration(),
        `fail ${server} ${pick("rename unsupported", `${pick("open_directory", "list", "stat_name", "open_file", "*")} io`)} count=${pick(1, 3, 30)}`,
        `reload ${server} directory=yes`,
      ],
      // The depth changes, and an image is uploaded above or below one that is on the disk.
      ({ next, server, path, levels, pick, duration }) => [
        `reload ${server} levels=${3 - levels}`,
        600,
        next("", { path: levels === 1 ? `${path}${pick("", "f")}/x` : path.slice(0, path.lastIndexOf("/")) }),
        duration(),
        pick("", `restart ${server}`),
        ...(pick(true, false)
          ? [2_200, `reload ${server} levels=${levels}`, 600, next("", { path: `${path}f` })]
          : []),
      ],
    ],
  },
  deployKeys: {
    weight: 3,
    startsEmpty: true,
    likes: ["versions", "closed"],
    faults: ["keys", "join", "restart"],
    opening: ({ next }) => [next("key=second"), 300],
    operations: [
      (step) => [
        ...fault("keys", step),
        step.duration(),
        step.pick(
          step.next,
          step.again,
        )(`key=${step.pick("second", "second", "known")} ${step.pick("", "", "skew=-3s")}`),
      ],
      (step) => [...fault("keys", step), step.duration(), ...fault(step.pick("join", "restart"), step)],
    ],
  },
  closed: {
    weight: 5,
    // A 0.6.12 server cannot join a closed cluster.
    excludes: ["legacy", "closing"],
    faults: ["secure", "deceive", "restart", "join", "keys"],
    settings: ({ pick }) => pick("", "beside=2"),
    setup: ({ server, pick }) => [
      `secure * ${pick("closed", "closed", "mixed")} keys=K1`,
      pick("", "", `secure ${server} mixed keys=K1`),
    ],
    operations: [
      upload,
      read,
      readWithOwnKey,
      securitySteps("closed keys=K1,K2", "closed keys=K2,K1", "closed keys=K2"),
      (step) => [...fault("deceive", step), step.next(), 2_000, ...reboot(step), 2_000, "run"],
      (step) => [
        step.read("blocks=4s key=second"),
        step.below(1_000),
        step.pick(
          "keys * second=no",
          `keys * second=${step.timeMs + 1_500}ms`,
          `reload ${step.server} readers=no`,
        ),
        1_000,
        ...readWithOwnKey(step),
        step.duration(),
        `reload ${step.server} readers=yes`,
      ],
      ({ next, server, duration }) => [
        `secure ${server} closed keys=K2`,
        next(),
        duration(),
        "secure * closed keys=K1",
      ],
    ],
  },
  closing: {
    weight: 1,
    excludes: ["legacy"],
    faults: ["deceive", "restart"],
    opening: securitySteps("mixed keys=K1", "closed keys=K1"),
    operations: [upload, readWithOwnKey],
  },
  mixedFeatures: {
    weight: 4,
    likes: ["readers", "confirmations"],
    setup: (step) => [disable(step, step.server), disable(step, step.pick(step.other, "c1", "c2"))],
    operations: [upload, upload, (step) => [disable(step, step.server), `restart ${step.server}`]],
  },
  legacy: {
    weight: 2,
    startsEmpty: true,
    likes: ["fileNames", "readers", "confirmations"],
    faults: ["names", "loss"],
    setup: ({ server, pick }) => [`config ${server} old=yes`, pick("", "", "secure * mixed keys=K1")],
    operations: [upload],
  },
  // Some servers cannot store names that are not UTF-8, or that differ only in case.
  fileNames: {
    weight: 2,
    startsEmpty: true,
    setup: ({ server, pick, hasFeature }) => [
      hasFeature("legacy") ? "" : pick("", `config ${server} folds=yes`),
    ],
    operations: [
      ({ next, pick, below }) => [
        next("", { content: pick(COLLIDING_CONTENT_MIN, NON_UTF8_CONTENT_MIN) + below(10) }),
      ],
    ],
  },
  membership: {
    weight: 4,
    startsEmpty: true,
    faults: ["join", "leave", "peers", "names", "speak", "split"],
    phases: ["connecting", "reconciling"],
    operations: [
      (step) => [
        ...fault(step.pick("join", "leave", "clone", "machine", "peers", "names", "speak"), step),
        step.duration(),
        ...upload(step),
      ],
      (step) => [
        step.next(),
        ...fault("split", step).slice(0, 1),
        ...fault("join", step),
        step.duration(),
        "heal",
      ],
      // Two servers swap their addresses.
      ({ next, server, other }) => [
        `crash ${server} disk=kept`,
        `crash ${other} disk=kept`,
        `start ${server} machine=${other}`,
        `start ${other} machine=${server}`,
        1_000,
        next(),
      ],
    ],
  },
};
