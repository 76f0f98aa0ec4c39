/** The features of a server's disk: durability, recycled trees, repairs, changes by hand and auto-clean. */
import { RENAMED_CONTENTS } from "../../../world/disk/content/generated-trees.ts";
import { PAGED_CONTENTS } from "../../../world/disk/content/paged-trees.ts";
import { fault, reboot } from "../faults/fault-table.ts";
import {
  type FeatureTable,
  type Random,
  repeated,
  type Sequence,
  type Step,
  type TreeFamily,
} from "../generator-context.ts";
import { read, smallChanges, upload, uploadAgain } from "./clients.ts";

/** A server notices a deleted path within 37 seconds. */
const DELETION_NOTICED_MS = 40_000;

const tinyTrees = ({ below }: Random): TreeFamily => ({
  size: `files=${below(2)} bytes=200`,
  first: 1 + below(80),
});

function cleanRules({ pick }: Random): string {
  const min = pick(1, 1, 1, 2);
  return `clean=${min},${pick(min, 3, 100)},${pick(1, 1, 1, 5, 15, 30)}s${pick("", ",list", ",list")}`;
}

function uploadEach({ next, pathOf }: Step, ...names: readonly string[]): Sequence {
  return names.flatMap((name) => [next("", { path: pathOf(name) }), 200]);
}

/** Errors outlast the five scans of startup, so the server serves what it could read, and rescans the rest while uploads arrive. */
export function startPartlyRead({ next, again, server, pick, below }: Step, meanwhile = () => ""): Sequence {
  const call = pick("read", "open_file", "list", "stat_name", "sync", "open_directory");
  return [
    pick("", `when ${server} committing call=rename:${1 + below(3)} crash ${server} disk=kept`),
    next(),
    500,
    `crash ${server} disk=kept`,
    `when ${server} recovering call=*:${15 + below(45)} fail ${server} ${call} io count=${5 + below(45)}`,
    `start ${server}`,
    7_000 + below(2_000),
    meanwhile(),
    pick(() => "", next, again)(),
    pick("", `slow ${server} factor=100`),
    6_000 + below(4_000),
    pick(next, again)(),
  ];
}

export const STORAGE_FEATURES: FeatureTable = {
  // The disk fails or loses writes, and a later power cut shows what was durable.
  durability: {
    weight: 6,
    startsEmpty: true,
    likes: ["versions"],
    faults: ["crash_weak", "crash_kept", "io", "lose"],
    settings: ({ pick }) => pick("", "sync-tree.INDIVIDUAL_SYNCS_MAX=1"),
    operations: [
      (step) => [step.pick(step.next, step.again)(), 20 + step.below(200), ...fault("mass_crash", step)],
      ({ next, server, pick, below }) => [
        `when ${server} committing call=rename:${1 + below(3)} +${pick(0, 0, 1, 2)}ms crash ${server} disk=${pick("weak", "ordered")}`,
        next(),
        500,
        `start ${server}`,
      ],
      (step) => {
        const { server, pick, below } = step;
        return [
          `when ${server} committing ${pick("", `call=rename:${1 + below(3)}`)} fail ${server} ${pick("sync io", "sync io", "sync_file_system io", "stat_name io", "rename no_space", "rename unsupported")} count=${pick(1, 2, 4)}`,
          step.next(),
          step.duration(),
          ...fault("crash_weak", step),
        ];
      },
      // The process that sees a write-back error may be killed before it can react.
      (step) => {
        const { server, pick } = step;
        return [
          `when ${server} ${pick("fetching call=write:1", "committing")} lose ${server} told=${pick("yes", "no")}`,
          pick(
            "",
            `when ${server} committing call=${pick("sync:1", "sync:2", "check_written:1")} crash ${server} disk=kept`,
          ),
          step.next(),
          500,
          `start ${server}`,
          2_000,
          ...fault("crash_weak", step),
        ];
      },
      ({ next, server }) => [`fail ${server} sync_file_system unsupported count=1000000`, next()],
    ],
  },
  // A server stops, usually cleanly so that it trusts its stored state, and starts in a changed environment.
  changedEnvironment: {
    weight: 4,
    likes: ["versions", "hooks"],
    phases: ["recovering", "down"],
    opening: ({ next, server, pick, below }) => [
      `save ${server}`,
      next(pick("", "key=second")),
      1_000,
      pick(`restart ${server}`, `restart ${server}`, `crash ${server} disk=kept`),
      500,
      pick(
        `crash ${server} ${pick("images", "indexes", "disk")}=old`,
        `crash ${server} ${pick("images=old", "images=empty", "indexes=empty")}`,
        `when ${server} recovering call=*:${1 + below(120)} fail ${server} ${pick("list", "read", "open_file", "open_directory", "*")} io count=${pick(1, 5, 20)}`,
        pick(
          `reload ${server} moved=yes`,
          `keys ${server} second=no`,
          `edit ${server} images nth=${below(9)}`,
        ),
      ),
      1_500,
      `start ${server}`,
      500,
    ],
    operations: [upload, uploadAgain, read, startPartlyRead],
  },
  recycling: {
    weight: 5,
    likes: ["versions", "hooks"],
    faults: ["crash_weak", "restart", "io", "edit", "rot", "litter", "lock", "mount", "space"],
    phases: ["preparing", "cleaning"],
    nodes: [1, 1, 1, 2],
    trees: smallChanges,
    settings: ({ pick }) =>
      `${pick("spareEntriesMin=1", "spareEntriesMin=1 verifiedCacheBytesMin=1", "verifiedCacheBytesMin=1")} ${pick("oldTreeGraceMs=1", "oldTreeGraceMs=1", "")}`,
    opening: ({ next }) => repeated(2, () => [next(), 1_000]),
    operations: [
      ({ next, pick }) => repeated(2, () => [next(), pick(1_000, 2_600)]),
      (step) => [
        ...fault(step.pick("litter", "lock", "edit", "mount", "restart"), step),
        ...repeated(2, () => [1_000, step.next()]),
      ],
    ],
  },
  // Pages of large files change in place. The other blocks are cloned, or copied on several threads.
  largeFiles: {
    weight: 6,
    likes: ["versions", "hooks"],
    faults: ["rot", "edit", "io", "lose", "crash_weak", "crash_kept", "restart", "space", "upload"],
    phases: ["preparing", "fetching", "committing"],
    nodes: [1, 1, 2, 3],
    trees: ({ pick, below }) => ({
      size: pick(
        ...Array<string>(3).fill("files=1 bytes=200000"),
        ...Array<string>(3).fill("files=2 bytes=131072"),
        "files=1 bytes=1100000",
      ),
      first: PAGED_CONTENTS.from + below(PAGED_CONTENTS.count - 20),
    }),
    settings: ({ pick }) =>
      [
        "block-runs.LARGE_FILE_BYTES_MIN=1 verifiedCacheBytesMin=1",
        pick("clones=yes", "clones=yes wide-clones=yes", ""),
        pick("", "commit.SYNCFS_BYTES_MIN=1", "commit.SYNCFS_BYTES_MIN=1"),
        pick("", "reuse-blocks.REQUEST_BYTES_MAX=32768 clone-runs.CLONE_BYTES_MAX=32768"),
        pick("", "deltaBytesMin=1", "deltaBytesMin=1"),
        pick("", "scrubAfterMs=3000 scrubEveryMs=5000"),
      ].join(" "),
    operations: [
      upload,
      (step) => [...fault(step.pick("rot", "edit"), step), 100, step.next(), step.pick(500, 9_000)],
      ({ next, server, pick, below }) => [
        `fail ${server} ${pick("clone_range io", "clone_range no_space", "read io", "truncate io")} count=${1 + below(3)}`,
        next(),
      ],
      ({ next, server, pick, below }) => [
        `when ${server} ${pick("preparing call=clone_range", "fetching call=read", "fetching call=write")}:${1 + below(2)} edit ${server} images nth=${below(9)}`,
        next(),
      ],
    ],
  },
  // More versions replace each other than a server keeps for their readers. A fast clock also reaches the limit of `mtime-step`.
  rapidVersions: {
    weight: 1,
    startsEmpty: true,
    nodes: [1],
    trees: tinyTrees,
    opening: ({ next, server, pick }) => {
      const clock = pick("", "", "skew=+90s");
      return repeated(3, () => [
        ...repeated(4, () => [next(clock), 130]),
        `reload ${server} mtime-step=${pick("1ms", "1s")}`,
      ]);
    },
  },
  volumes: {
    weight: 2,
    likes: ["versions", "autoClean"],
    faults: ["mount", "restart"],
    settings: () => "oldTreeGraceMs=1",
    operations: [
      (step) => [
        ...fault("mount", step).slice(0, 1),
        100,
        ...step.pick(upload, upload, uploadAgain, read)(step),
        2_000,
        step.pick("run", `unmount ${step.server}`),
      ],
    ],
  },
  damage: {
    weight: 5,
    faults: ["rot", "edit", "cut", "io"],
    settings: ({ pick }) =>
      `${pick("", "scrubAfterMs=3000 scrubEveryMs=5000", "scrubAfterMs=3000 scrubEveryMs=5000")} ${pick("", "scrubBlocks=1")} ${pick("", "", "readAtOnceBlocks=0")}`,
    operations: [
      (step) => [
        ...fault(step.pick("rot", "edit"), step),
        step.below(500),
        ...step.pick(upload, uploadAgain, read, reboot, () => [9_000, "run"])(step),
      ],
    ],
  },
  // The free space is near the reserve. A renamed directory needs none, because its files are linked.
  fullDisk: {
    weight: 2,
    settings: ({ pick }) => `versions=${pick(0, 2, 2)}`,
    nodes: [1],
    trees: ({ pick }) => ({
      size: `files=${pick(2, 2, 12)} bytes=200000`,
      first: pick(1, RENAMED_CONTENTS.from),
    }),
    opening: ({ next, server, pick }) => [
      next(),
      500,
      `space ${server} ${pick("images free=257", "images free=256", "images free=256", "indexes free=100")}`,
    ],
    operations: [
      ({ next, server }) => [`when ${server} fetching fail ${server} write no_space`, next()],
      ({ next, pathOf, pick }) => [next("", { path: pathOf(pick("a", "b")) })],
    ],
  },
  deletedByHand: {
    weight: 2,
    likes: ["versions", "hooks"],
    settings: ({ pick }) => pick("", "abandonMs=8000"),
    operations: [
      (step) => [
        `remove ${step.server} ${step.path}`,
        ...step.pick(uploadAgain, upload, reboot, () => [DELETION_NOTICED_MS, "run"])(step),
      ],
      (step) => [
        `remove ${step.server} ${step.path}`,
        `restart ${step.server}`,
        ...step.others.slice(0, 2).map((host) => `cut ${step.server} ${host}`),
        2_500,
        ...read(step),
        step.duration(),
        "heal",
      ],
    ],
  },
  replacedByHand: {
    weight: 2,
    settings: () => "oldTreeGraceMs=1",
    opening: (step) => [
      `remove ${step.server} ${step.path}`,
      `put ${step.server} images ${step.path}`,
      ...step.pick([DELETION_NOTICED_MS], reboot(step)),
      5_000,
      "run",
    ],
    operations: [upload, uploadAgain],
  },
  // Retention passes are ten seconds apart, and the second one removes.
  autoClean: {
    weight: 7,
    likes: ["versions"],
    faults: ["keep", "keep", "crash_weak", "io", "reload", "signature"],
    phases: ["removing", "removing", "removing", "collecting"],
    lastsMs: 24_000,
    trees: tinyTrees,
    settings: (random) =>
      `${cleanRules(random)} ${random.pick("", "indexCollectMs=5000 indexCollectBytes=1")}`,
    setup: (step) => [step.pick("", "", `config ${step.server} ${step.pick("clean=no", cleanRules(step))}`)],
    opening: (step) => [
      `keep * ${step.pathOf(step.pick("other", "other", "b"))}`,
      ...uploadEach(step, ...step.pick(["b"], ["b", "c"])),
      step.pick(0, 9_000, 17_000),
    ],
    operations: [
      // A removal is interrupted after it has written the tombstone or hidden the tree.
      ({ server, timeMs, pick }) => [
        `when ${server} removing ${pick("", "call=rename:1", "call=rename:2", "call=unlink:1")} ${pick(`crash ${server} disk=${pick("weak", "ordered", "kept")}`, `fail ${server} ${pick("sync", "rename", "unlink")} io count=${pick(1, 3)}`)}`,
        Math.max(0, 22_000 - timeMs),
        `start ${server}`,
        12_000,
        "run",
      ],

      uploadAgain,
      read,
      (step) => [...fault("keep", step), 11_000, ...fault("keep", step)],
      (step) => [`reload ${step.server} ${step.pick("clean=no", cleanRules(step))}`],
      // An old signature of a removed image is replayed, or the image is added to the keep list.
      (step) => {
        const waitMs = Math.max(0, 22_000 - step.timeMs);
        return [
          waitMs,
          step.pick("", `restart ${step.server}`, `keep ${step.server} ${step.path}`),
          3_000,
          step.again(
            `skew=-${step.timeMs + waitMs + step.pick(1_500, 2_500)}ms clock=frozen ${step.pick("", "key=second")}`,
          ),
        ];
      },
      // The server was down for weeks, or its clock is wrong.
      ({ server, below }) => [
        `restart ${server}`,
        500,
        `clock ${server} step=+${(1 + below(90)) * 86_400}s`,
        24_000,
        "run",
      ],
    ],
  },
  // The newest releases are deleted by hand before the older ones expire, and no longer count towards the minimum.
  deletedReleases: {
    weight: 2,
    startsEmpty: true,
    nodes: [1, 1, 2],
    lastsMs: 75_000,
    trees: tinyTrees,
    settings: ({ pick }) => `clean=2,100,${pick(5, 45, 45)}s`,
    opening: (step) => [
      ...uploadEach(step, "b", "c", "d"),
      1_000,
      ...step.servers
        .slice(0, 3)
        .flatMap((host) => ["c", "d"].map((name) => `remove ${host} ${step.pathOf(name)}`)),
    ],
  },
  // The keep list is cut off in the middle of a name, which leaves the name of another image.
  truncatedKeepList: {
    weight: 2,
    startsEmpty: true,
    nodes: [1, 3],
    trees: tinyTrees,
    settings: () => "clean=1,1,1s,list",
    opening: (step) => {
      const { server, pathOf, pick } = step;
      return [
        `keep * ${pathOf("v1")},${pathOf("v10")}`,
        ...uploadEach(step, "v10", "v1"),
        pick(1_000, 11_000),
        `keep ${server} ${pathOf("v10")} as=cut`,
        pick(1_000, 11_000),
        ...(step.oneIn(4) ? [] : reboot(step)),
        25_000,
        "run",
      ];
    },
  },
};
