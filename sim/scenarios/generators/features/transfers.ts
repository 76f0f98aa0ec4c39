/** The features of replication: block scheduling, deltas, catching up and bandwidth limits. */
import { EDITED_CONTENTS } from "../../../world/disk/content/edited-trees.ts";
import { TEXT_CONTENTS } from "../../../world/disk/content/generated-trees.ts";
import { fault, reboot } from "../faults/fault-table.ts";
import { type FeatureTable, type Operation, repeated } from "../generator-context.ts";
import { read, upload } from "./clients.ts";
import { PAGED_CONTENTS } from "../../../world/disk/content/paged-trees.ts";

/** Starts an upload that takes about a second, and waits until it is in progress. */
const slowUpload: Operation = ({ next, client, pick, below }) => [
  next(),
  `rate ${client()} up=${pick(500, 1_500)}`,
  100 + below(600),
];

export const TRANSFER_FEATURES: FeatureTable = {
  blocks: {
    weight: 7,
    startsEmpty: true,
    likes: ["rateLimits", "mixedFeatures"],
    faults: ["reset", "halve", "cut", "io", "edit", "betray", "client_crash"],
    phases: ["fetching", "serving"],
    trees: ({ pick, below }) => ({
      size: pick("files=3 bytes=70000", "files=2 bytes=150000", "files=5 bytes=40000"),
      first: pick(1, 1, TEXT_CONTENTS.from) + below(80),
    }),
    settings: ({ pick }) =>
      pick(
        "",
        "blocksTogether=1",
        "blocksInflightMax=3",
        "longRequestMs=1000 longRequestsMin=1 sampledAfterBytes=20000",
      ),
    operations: [
      upload,
      slowUpload,
      // The download resumes, possibly with a damaged stage or after another image has supplied its blocks.
      (step) => [
        ...slowUpload(step),
        ...(step.oneIn(2) ? [step.again("", { path: step.pathOf("b") }), 200] : fault("edit", step)),
        ...reboot(step),
      ],
      (step) => [
        ...slowUpload(step),
        step.pick("", `crash ${step.client()} disk=kept`),
        step.pick(step.next, step.again)(),
      ],
      (step) => [...slowUpload(step), step.next("files=1 bytes=200", { path: step.pathOf("b") })],
      ({ next, client, server, other, below }) => [
        `rate ${other} up=1000`,
        next("", { to: other }),
        `cut ${client()} ${server}`,
        200 + below(800),
        `reset ${server} *`,
      ],
    ],
  },
  // Most versions have blocks of 1 MiB (`world-plan.ts`), and a server or client may not support them.
  largeBlocks: {
    weight: 0,
    likes: ["versions", "hooks", "minority"],
    faults: ["reset", "cut", "io", "rot", "edit", "crash_weak", "restart", "client_crash"],
    phases: ["preparing", "fetching", "serving", "committing"],
    trees: ({ pick, below }) => ({
      size: pick(
        "files=3 bytes=70000",
        "files=3 bytes=70000",
        "files=2 bytes=150000",
        "files=1 bytes=2300000",
      ),
      first: pick(1, TEXT_CONTENTS.from, EDITED_CONTENTS.from, PAGED_CONTENTS.from) + below(20),
    }),
    settings: ({ pick }) => `${pick("", "versions=2")} ${pick("", "", "clones=yes")}`,
    setup: ({ other, oneIn }) => (oneIn(4) ? [`disable ${other} large-blocks`] : []),
    operations: [
      upload,
      read,
      ({ again }) => [again()],
      ({ back }) => [back()],
      ({ next, uploader }) => [next(`old=${uploader()} part=yes`)],
      ({ change, server, pick }) => [change(pick("bytes=70000", "bytes=70000 mount=yes", ""), server)],
      ({ command, deploy, pick }) => [
        pick(
          () => command("rollback"),
          () => deploy(),
        )(),
      ],
      ({ next, client, other, pick }) => [next(), `rate ${pick(client(), other)} up=256 down=256`],
      (step) => [...slowUpload(step), ...reboot(step)],
    ],
  },
  // Some thresholds of the protocol are fixed, and only an image of this size exceeds them.
  largeImage: {
    weight: 1,
    startsEmpty: true,
    nodes: [1, 2, 2],
    opening: (step) => [
      step.next(
        step.oneIn(60)
          ? "files=2000 bytes=1"
          : step.pick(
              "files=70 bytes=200",
              "files=70 bytes=2000",
              "files=260 bytes=1",
              "files=5 bytes=500000",
              "files=8 bytes=1000000",
            ),
        { to: step.servers.join(" ") },
      ),
      1_000,
      ...read(step),
    ],
  },
  deltas: {
    weight: 4,
    likes: ["mixedFeatures"],
    faults: ["betray", "rot", "edit", "io", "upload"],
    phases: ["fetching", "serving"],
    trees: ({ pick, below }) => ({
      size: pick("files=2 bytes=70000", "files=1 bytes=150000", "files=5 bytes=9000"),
      first: EDITED_CONTENTS.from + below(EDITED_CONTENTS.count - 10),
    }),
    settings: ({ pick }) => `deltaBytesMin=1 ${pick("", "", "basisBytesMax=40000")}`,
    operations: [upload, upload, ({ next, pathOf }) => [next("", { path: pathOf("b") })]],
  },
  rateLimits: {
    weight: 1,
    startsEmpty: true,
    needs: ["blocks"],
    settings: ({ pick, below }) =>
      pick(["upload"], ["download"], ["upload", "download"])
        .map((way) => `${way}-rate=${40_000 * (1 + below(8))}`)
        .join(" "),
  },
  // A server misses more images than it downloads at once, or than fit into a packet or a listing.
  catchUp: {
    weight: 3,
    startsEmpty: true,
    phases: ["reconciling", "connecting"],
    nodes: [2, 2, 3],
    trees: () => ({ size: "files=0 bytes=200", first: 1 }),
    settings: ({ pick }) =>
      `levels=${pick(1, 2)} ${pick("", "downloadsInflightMax=4", "downloadsPerBaseMax=2", "downloadIndexBytesMax=1")} ${pick("baseDirsInPacketMax=1", "longListingEntries=2")}`,
    opening: ({ next, pathOf, server, other, levels, pick }) => [
      `crash ${server} disk=kept`,
      ...repeated(pick(2, 3, 5), (nth) => [
        next("", { to: other, path: levels === 1 ? pathOf(`m${nth}`) : `/site/d${pick(0, nth)}/m${nth}` }),
        50,
      ]),
      500,
      pick("", `rate ${server} down=200`),
      `start ${server}`,
    ],
    operations: [upload],
  },
  // A fault outlasts the timers that report it, and that expire what servers know of each other.
  lastingFault: {
    weight: 2,
    startsEmpty: true,
    settings: ({ pick }) => pick("", "stillMs=5000"),
    opening: ({ next, newServer, servers, server, other, pick }) => [
      pick(
        `join ${newServer()} peers=${servers.join()} machine=${server}`,
        `cut ${pick(`${server} *`, `*>${server}`)} ${pick("", "only=datagrams", "only=connections", "only=large")}`,
        `freeze ${server} for=70s`,
        `crash ${server} disk=kept`,
        `clock ${server} step=${pick("+", "-")}${pick(90, 200, 4_000)}s`,
        `space ${server} images free=100`,
        "link *>* dup=1/2 late=100s",
      ),
      500,
      next("", { to: other }),
      pick(35_000, 75_000),
      `look ${pick(server, other)}`,
    ],
    operations: [upload],
  },
};
