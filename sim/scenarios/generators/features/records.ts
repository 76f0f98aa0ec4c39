/** The features of deletion, expiry and the policies of a directory. */
import { startPartlyRead } from "./storage.ts";
import { fault } from "../faults/fault-table.ts";
import {
  type FeatureTable,
  mergeOptions,
  type Random,
  type Sequence,
  type Step,
} from "../generator-context.ts";
import { canary } from "./releases.ts";

const skew = ({ pick }: Random): string => pick("", "", "", `skew=${pick("+", "-")}${pick(2, 100)}s`);
const pause = ({ pick, below }: Random): number => 300 + below(pick(300, 1_500, 4_000));
const shortLog = ({ pick }: Random): string => pick("", "", "", `log=${pick(1, 2)}`);
const expiry = ({ pick }: Random): string => `expires=${pick(1, 2, 5, 20, 3_600)}s`;
const anywhere = (step: Step): { readonly to: string } => ({ to: step.pick(...step.servers) });

/** Returns the lines that are given, while one server cannot receive them. */
function withoutOne(step: Step, lines: Sequence): Sequence {
  const { other } = step;
  return step.oneIn(2)
    ? [`cut ${other} *`, ...lines, `heal ${other} *`]
    : [`crash ${other} disk=${step.pick("weak", "kept")}`, ...lines, `start ${other}`];
}

/** Uploads a version, which is rejected, approves it, and uploads it again. */
function approvedUpload(step: Step, approval = "", upload = ""): Sequence {
  const first = step.next("environment=production");
  const line = `of=${step.client()} environment=production`;
  return [
    first,
    200,
    step.sign("approve", mergeOptions(line, approval), anywhere(step)),
    pause(step),
    step.again(mergeOptions("environment=production", upload)),
    pause(step),
  ];
}

export const RECORD_FEATURES: FeatureTable = {
  deletion: {
    weight: 5,
    likes: ["hooks", "minority", "appendOnly"],
    faults: ["cut", "crash_weak", "restart", "join", "disk_old", "disk_empty", "io"],
    settings: (random) =>
      `versions=${random.pick(0, 1, 2)} ${shortLog(random)} ${random.pick("", "", "", "delete=yes")}`,
    operations: [
      (step) => [
        step.sign("delete", skew(step), anywhere(step)),
        pause(step),
        step.pick(step.next, step.again)(skew(step)),
      ],
      (step) => [
        ...withoutOne(step, [step.sign("delete"), pause(step)]),
        ...(step.oneIn(2) ? fault("join", step) : []),
      ],
      // One server has only an older version, and another never had the deleted one.
      (step) => withoutOne(step, [step.next(), pause(step), step.sign("delete"), pause(step)]),
      (step) => startPartlyRead(step, () => step.sign("delete", skew(step), anywhere(step))),
      (step) => [
        step.next(step.pick("", canary(step))),
        step.below(step.pick(50, 400)),
        step.sign("delete", "", anywhere(step)),
      ],
      (step) => [step.sign("delete"), pause(step), step.back(), pause(step)],
      // One server judges the deletion differently from the others.
      (step) => [
        `reload ${step.other} delete=${step.pick("yes", "no")} log=${step.pick(1, 100)}`,
        step.sign("delete", `deadline=${step.pick(2, 8)}s`),
        pause(step),
      ],
      // A signature from before the deletion arrives late.
      (step) => [step.sign("delete"), pause(step), step.next("skew=-6s", anywhere(step))],
      (step) => [step.sign("delete", `key=${step.pick("stranger", "second")}`), pause(step)],
    ],
  },
  expiry: {
    weight: 3,
    likes: ["hooks", "minority", "autoClean", "versions"],
    faults: ["clock", "clock", "cut", "restart", "join", "era", "keep"],
    nodes: [1, 2, 3, 3, 3],
    settings: shortLog,
    operations: [
      (step) => [
        step.next(`${expiry(step)} ${skew(step)} ${step.pick("", "", canary(step))}`),
        pause(step),
        3_000,
      ],
      (step) => [
        step.next(expiry(step)),
        pause(step),
        step.pick(step.next, step.again)(step.pick("", expiry(step))),
        5_000,
      ],
      // One clock jumps past the expiry, by too little for the server to distrust it.
      (step) => [
        step.next("expires=40s"),
        pause(step),
        `clock ${step.other} step=+${step.pick(45, 55, 4_000)}s`,
        2_000,
      ],
      (step) => withoutOne(step, [step.next(expiry(step)), pause(step), 2_000]),
      // A deployment that expires is interrupted, or is repeated after a hook may have rejected it.
      (step) => [step.next(expiry(step)), step.below(60), `crash ${step.client()} disk=kept`, 6_000],
      (step) => withoutOne(step, [step.next(expiry(step)), pause(step), step.again(expiry(step)), 6_000]),
      // The rollback of a failed rollout and a retry inherit an expiry.
      (step) => [
        step.next(`expires=${step.pick(8, 20)}s`),
        pause(step),
        step.broken(`${step.pick("", expiry(step))} ${canary(step)}`),
        pause(step),
        step.back(`back=${step.pick("previous", "retry")}`),
        5_000,
      ],
    ],
  },
  policies: {
    weight: 5,
    likes: ["hooks", "minority", "versions"],
    faults: ["cut", "crash_weak", "restart", "join", "disk_empty", "keys"],
    settings: (random) =>
      `versions=2 ${shortLog(random)} ${random.pick("", "", "signatures=2", "signatures=2 environment=production")}`,
    // A server without the policy takes any version, and offers it to the others.
    opening: ({ servers, pick, oneIn }) => {
      const policy = pick(
        "signatures=2",
        "signatures=2",
        "environment=production",
        "signatures=2 environment=production",
      );
      return [...servers.map((host) => `reload ${host} ${oneIn(5) ? "signatures=1" : policy}`), 300];
    },
    operations: [
      (step) => approvedUpload(step),
      (step) => approvedUpload(step, "key=known"),
      (step) =>
        approvedUpload(step, step.pick("key=stranger", "valid=100ms", "environment=staging", skew(step))),
      (step) =>
        approvedUpload(
          step,
          "",
          step.pick("environment=staging", "key=second", canary(step), skew(step), expiry(step)),
        ),
      (step) => [
        step.next(step.pick("", "environment=production", "environment=staging", skew(step)), anywhere(step)),
        pause(step),
      ],
      // The approval has expired when a server returns or joins.
      (step) => [
        ...withoutOne(step, [...approvedUpload(step, "valid=5s"), 4_000]),
        ...(step.oneIn(2) ? fault("join", step) : []),
      ],
      (step) => [...approvedUpload(step), step.back("environment=production"), pause(step)],
      // The approver leaves, or the threshold changes, before a rollback.
      (step) => [
        ...approvedUpload(step, skew(step)),
        step.pick("keys * second=no", `reload ${step.other} signatures=${step.pick(1, 3)}`),
        pause(step),
        step.back("back=previous environment=production", anywhere(step)),
        pause(step),
      ],
      (step) => [
        step.oneIn(2) ? step.sign("approve", "environment=production") : "",
        pause(step),
        step.sign("delete", "environment=production", anywhere(step)),
      ],
    ],
  },
};
