/** The features of releases: hooks, canary rollouts, retained versions and rollbacks. */
import { fault, reboot } from "../faults/fault-table.ts";
import type { FeatureTable, Operation, Step } from "../generator-context.ts";
import { read, upload, uploadAgain } from "./clients.ts";

export function canary({ server, other, others, pick }: Step): string {
  return `canary=${others.length === 0 ? server : pick(server, server, other, `${server}/${other}`, `${server}/${others.slice(0, 2).join()}`)}`;
}

const rollout: Operation = (step) => [
  step.pick(step.next, step.broken)(canary(step), { to: step.pick(...step.servers) }),
];

const rollback: Operation = ({ back, uploader, pick }) => [
  back(pick("", "confirm=all", "back=previous", "back=previous", `old=${uploader()}`, `stop=${uploader()}`)),
];

export const RELEASE_FEATURES: FeatureTable = {
  // The generator chooses the versions that a configured hook rejects.
  hooks: {
    weight: 6,
    startsEmpty: true,
    likes: ["versions"],
    faults: ["restart", "crash_kept", "signature", "reload"],
    phases: ["hooking", "hooking", "held"],
    settings: ({ pick, below }) =>
      `${pick("check=yes", "after=yes", "check=yes after=yes")} ${pick("", "hook-takes=300ms", "hook-takes=1500ms", `hook-timeout=${200 + below(2_800)}ms`)}`,
    setup: ({ server, oneIn }) => (oneIn(5) ? [`config ${server} hooks=no`] : []),
    operations: [
      upload,
      (step) => [step.next(), step.below(200), step.next(), step.below(1_000), ...uploadAgain(step)],
      (step) => [step.next(), 1_000, step.next("skew=-1500ms"), 500, ...reboot(step)],
      // A hook writes into the tree.
      ({ next, server, below }) => [`when ${server} hooking edit ${server} images nth=${below(3)}`, next()],
      (step) => [step.broken(), step.duration(), ...uploadAgain(step)],
    ],
  },
  versions: {
    weight: 5,
    likes: ["hooks", "damage"],
    settings: ({ pick }) =>
      `versions=${pick(1, 2, 3)} ${pick("", "indexCollectMs=4000 indexCollectBytes=1")} ${pick("", "", "readAtOnceBlocks=0")}`,
    opening: ({ next }) => [next(), 300],
    operations: [
      upload,
      rollback,
      rollback,
      (step) => [...reboot(step), ...rollback(step)],
      (step) => [...read(step), step.below(40), step.next(`old=${step.uploader()} part=yes`)],
      (step) => [`reload ${step.server} versions=${step.below(4)}`, step.next()],
      // A retained version is damaged on one server or on all.
      (step) => {
        const nth = step.below(4);
        return [
          ...step
            .pick([step.server], step.servers.slice(0, 3))
            .map((host) => `edit ${host} images nth=${nth}`),
          100,
          ...rollback(step),
          step.pick(0, 15_000),
          "run",
        ];
      },
    ],
  },
  // A server misses the version that a rollback must restore.
  missedVersion: {
    weight: 2,
    nodes: [2, 2, 3],
    settings: ({ pick }) => `versions=${pick(2, 3)}`,
    opening: ({ next, back, client, other }) => [
      `crash ${other} disk=kept`,
      next(),
      500,
      `crash ${client()} disk=kept`,
      next(),
      500,
      `start ${other}`,
      3_000,
      back("back=previous"),
      500,
    ],
    operations: [
      rollback,
      // An earlier image is deployed again or restored while a server is down. A rollback repeats only the latter.
      ({ back, other, pick }) => [
        `crash ${other} disk=kept`,
        back(pick("confirm=1", "back=previous confirm=1", "confirm=auto")),
        3_000,
        back("back=previous"),
        3_000,
        `start ${other}`,
      ],
    ],
  },
  canary: {
    weight: 7,
    likes: ["hooks", "versions"],
    faults: ["restart", "crash_weak", "cut", "pause", "upload"],
    phases: ["held", "hooking"],
    nodes: [2, 3, 3, 3, 3, 4],
    operations: [
      rollout,
      rollout,
      (step) => [
        ...rollout(step),
        step.below(600),
        step.pick(step.next, step.broken, step.again)(canary(step)),
      ],
      (step) => [...rollout(step), step.below(600), ...rollback(step)],
      // The version gets a second signature with the same timestamp.
      (step) => [
        step.next(`${canary(step)} clock=frozen`),
        200,
        step.again("clock=frozen skew=-200ms key=second", { to: step.other }),
      ],
      // A server restarts while it waits for the canary.
      (step) => [
        `when ${step.other} fetching pause ${step.other}`,
        step.next(`canary=${step.other}`),
        1_000,
        ...reboot(step),
        `resume ${step.other}`,
      ],
      // After the final signature of a rollout, servers must reject its pre-signed rollback.
      (step) => {
        const [first, client] = [step.next(`${canary(step)} clock=frozen`), step.client()];
        return [
          first,
          3_000,
          step.again(`back=${client} clock=frozen skew=-2997ms`),
          500,
          ...fault("restart", step),
          2_200,
          step.back(`stop=${client}`),
        ];
      },
    ],
  },
  // A rollout starts while the canary still runs the hook of a broken version.
  overlappingRollouts: {
    weight: 3,
    needs: ["canary"],
    settings: ({ below }) => `versions=${below(4)} after=yes hook-takes=1500ms`,
    opening: ({ broken, back, server, other, pick, below, oneIn }) => [
      2_000,
      broken(`canary=${server}`),
      `when ${server} hooking +${below(50)}ms ${broken(`canary=${pick(server, server, other)}`)}`,
      6_000,
      oneIn(2) ? "run" : back("back=previous"),
    ],
  },
  // A canary that retains no versions must roll back while its peers stay down.
  strandedCanary: {
    weight: 2,
    needs: ["canary"],
    excludes: ["minority"],
    nodes: [2, 3],
    settings: ({ pick }) => `core=n1 versions=0 after=yes hook-takes=1500ms ${pick("", "oldTreeGraceMs=1")}`,
    opening: ({ broken, servers }) => [
      2_000,
      ...servers.slice(1).map((host) => `when n1 committing crash ${host} disk=kept`),
      broken("canary=n1", { to: "n1" }),
      5_000,
      "run",
    ],
  },
};
