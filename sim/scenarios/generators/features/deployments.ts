/** The feature of deployments with `retain`. */
import { fault } from "../faults/fault-table.ts";
import { type FeatureTable, repeated, type Step } from "../generator-context.ts";
import { canary } from "./releases.ts";

const usualOptions = (step: Step): string =>
  step.pick(
    "",
    "",
    "",
    "",
    canary(step),
    step.pick("confirm=1", "confirm=auto"),
    `skew=${step.pick("+", "-")}${step.pick(2, 100)}s`,
    "deadline=8s",
  );
/** Some pauses outlast a short period. */
const pause = ({ pick, below }: Step): number => 600 + below(pick(500, 3_000, 9_000));

export const DEPLOYMENT_FEATURES: FeatureTable = {
  deployments: {
    weight: 8,
    startsEmpty: true,
    likes: ["hooks", "minority"],
    faults: ["cut", "split", "pause", "crash_weak", "restart", "join", "delay"],
    nodes: [2, 3, 3, 3, 3, 4],
    settings: ({ pick }) => `versions=${pick(0, 1, 2, 3, 3)}`,
    opening: ({ deploy }) => [deploy(), 600],
    operations: [
      (step) =>
        repeated(step.pick(2, 3), () => [
          step.deploy(usualOptions(step), { to: step.pick(...step.servers) }),
          pause(step),
        ]),
      (step) => [step.deploy(canary(step), { isBroken: step.oneIn(2) }), pause(step), step.deploy()],
      // Concurrent deployments.
      (step) => [
        step.deploy(usualOptions(step)),
        step.below(step.pick(5, 100, 400)),
        step.deploy("", { to: step.other }),
      ],
      // Rollbacks in both directions, and to an older release.
      (step) => [
        ...repeated(step.pick(1, 2), () => [step.deploy(), pause(step)]),
        ...repeated(step.pick(1, 2), () => [step.deploy(`back=${step.pick(1, 1, 2)}`), pause(step)]),
      ],
      (step) => [
        step.deploy(step.pick("", canary(step))),
        step.below(400),
        step.deploy("back=1", { to: step.other }),
      ],
      // The client dies between its two steps, and the same build or another one follows.
      (step) => [
        step.deploy(),
        `when ${step.server} committing +${step.below(30)}ms crash ${step.client()} disk=kept`,
        pause(step),
        step.deploy(step.pick("", "", "back=1"), { isRepeated: step.oneIn(2) }),
      ],
      // A server responds to the survey, but is slow to serve the assets.
      (step) => [
        step.pick(`freeze ${step.other} for=${step.duration()}ms`, `hang ${step.other} sync for=5s`),
        step.deploy(usualOptions(step)),
        pause(step),
      ],
      // A server misses a deployment, or joins after it.
      (step) => [
        `cut ${step.other} *`,
        step.deploy(),
        12_000,
        `heal ${step.other} *`,
        ...(step.oneIn(2) ? fault("join", step) : []),
        step.below(1_500),
        step.deploy(step.pick("", "", "back=1")),
      ],
      (step) => [
        step.deploy("drop=yes", { isRepeated: step.oneIn(2) }),
        pause(step),
        step.deploy(step.pick("", "back=1")),
      ],
      (step) => [step.deploy(), pause(step), step.deploy(usualOptions(step), { isRepeated: true })],
    ],
  },
};
