/** The feature of systemd services: builds that crash, and the rollbacks, joins, repairs and kills that follow them. */
import { fault, reboot } from "../faults/fault-table.ts";
import { type FeatureTable, type Operation, repeated, type Step } from "../generator-context.ts";
import { uploadAgain } from "./clients.ts";
import { canary } from "./releases.ts";

/** A pause that ends during a start, the settling time or a crash loop, or after systemd has given up. */
const pause = ({ pick, below }: Step): number => below(pick(100, 500, 2_500, 6_000, 12_000));

const recover: Operation = (step) => [
  step.pick(
    () => step.back("back=previous"),
    () => step.back(),
    () => step.next(),
  )(),
];

const crashAndRecover: Operation = (step) => [step.broken(), pause(step), ...recover(step)];

/** The operator names a kind of unit that may be missing from the world, so each line is repeated for all. */
const systemctl = ({ server }: Step, command: string): readonly string[] =>
  ["restart", "reload"].map((unit) => `systemctl ${server} ${command} ${unit}`);

export const SERVICE_FEATURES: FeatureTable = {
  // `world-plan.ts` gives this feature its own seeds. Its broken builds crash the units.
  services: {
    weight: 0,
    likes: ["hooks", "canary", "damage", "deployments"],
    faults: ["restart", "crash_kept", "crash_kept", "crash_weak", "pause", "join", "upload"],
    phases: ["hooking", "hooking", "resetting"],
    nodes: [1, 1, 2, 2, 3],
    settings: ({ pick, oneIn }) =>
      [
        `versions=${pick(1, 2, 3)}`,
        `units=${pick("restart", "restart", "reload", "reload", "reload", "oneshot", "restart,reload", "oneshot,reload")}`,
        ...[
          "after=yes",
          `crash-after=${pick("0ms", "20ms", "1200ms", "2500ms")}`,
          `start-takes=${pick("50ms", "400ms", "1500ms")}`,
          `restart-sec=${pick("no", "no", "1s", "3s")}`,
          `settle=${pick("500ms", "4s")}`,
        ].filter(() => oneIn(3)),
        ...[`start-limit=${pick(0, 2, 3)}`, "old-polkit=yes", "needs-files=yes"].filter(() => oneIn(5)),
        oneIn(12) ? "enabled=no" : "",
      ].join(" "),
    operations: [
      crashAndRecover,
      crashAndRecover,
      (step) => [step.broken(canary(step)), pause(step), step.next(step.pick("", canary(step)))],
      // More paths than the start limit allows starts share the units.
      (step) =>
        repeated(step.pick(2, 3, 7), (nth) => [
          (step.oneIn(8) ? step.broken : step.next)("", { path: step.pathOf(`p${nth}`) }),
          step.below(step.pick(10, 700, 2_500)),
        ]),
      // The server dies between `reset-failed` and the start.
      (step) => [
        step.broken(),
        step.pick(3_000, pause(step)),
        `when ${step.server} resetting crash ${step.server} disk=${step.pick("kept", "kept", "weak")}`,
        ...recover(step),
        1_000 + pause(step),
        `start ${step.server}`,
      ],
      (step) => [step.broken(), pause(step), ...reboot(step), ...(step.oneIn(2) ? recover(step) : [])],
      (step) => [
        ...(step.oneIn(2) ? crashAndRecover(step) : [step.next()]),
        pause(step),
        ...systemctl(step, "stop"),
        pause(step),
        step.next(),
        pause(step),
        ...(step.oneIn(2) ? systemctl(step, "start") : []),
      ],
      (step) => {
        const joiner = step.newServer();
        return [
          step.pick(step.next, step.broken)(),
          pause(step),
          `join ${joiner} peers=${step.servers.join()}`,
          step.pick("", `when ${joiner} hooking +${step.below(1_000)}ms crash ${joiner} disk=kept`),
          pause(step),
          `start ${joiner}`,
          step.pick(step.next, step.broken)(),
        ];
      },
      (step) =>
        repeated(step.pick(1, 2), () => [
          pause(step),
          ...fault(step.pick("edit", "remove"), step),
          ...step.pick(uploadAgain, reboot)(step),
          3_000,
        ]),
    ],
  },
};
