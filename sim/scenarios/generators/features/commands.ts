/** The feature of the user's commands: `sync` with its undo, `rollback`, changes to files and `release`. */
import { fault } from "../faults/fault-table.ts";
import {
  type CommandLine,
  type FeatureTable,
  type Operation,
  type Random,
  repeated,
  type Sequence,
  type Step,
} from "../generator-context.ts";

const pause = ({ pick, below }: Random): number => 500 + below(pick(500, 1_500, 4_000));
const moment = ({ pick, below }: Random): number => below(pick(5, 100, 600));
const anywhere = ({ pick, servers }: Step): { readonly to: string } => ({ to: pick(...servers) });

function someOf({ oneIn }: Random, ...options: readonly string[]): string {
  return options.filter(() => oneIn(5)).join(" ");
}

function usualOptions(step: Step): string {
  const { pick, oneIn } = step;
  const rare = pick(
    `skew=${pick("+", "-")}${pick(2, 100)}s`,
    `confirm=${pick("1", "auto", "majority")}`,
    `deadline=${pick(1, 3, 8)}s`,
    "key=second",
  );
  return oneIn(3) ? rare : "";
}

/** Deploys a new build, or with `isRepeated` the latest one. */
function sync(step: Step, options = "", target: Parameters<CommandLine>[2] = {}): string {
  const drawn = someOf(step, `retain=${step.pick(2, 3_600)}s`, "canary=yes", "commit=no");
  return step.command("sync", `${usualOptions(step)} ${drawn} ${options}`, { ...anywhere(step), ...target });
}

const failingJob = (step: Step, options = ""): string =>
  sync(step, `undo=yes ${options}`, { isBroken: true });

function changeFiles(step: Step): string {
  return step.oneIn(4)
    ? step.change(step.pick("", "mount=yes", "redo=2"), step.pick(...step.servers))
    : step.command("patch", someOf(step, "older=yes"), anywhere(step));
}

/** Names the latest build, an earlier one, or one that no job has deployed yet. */
function recall(step: Step, age = step.pick(0, 0, 0, 1, -1)): string {
  const options = `from=${step.build(age)} ${someOf(step, "id=yes", "short=yes")} ${usualOptions(step)}`;
  return step.command("rollback", options, anywhere(step));
}

function release(step: Step): string {
  const { command, build, pick } = step;
  return pick(
    () => recall(step),
    () => command("rollback", `${pick("", "refuse=yes")} ${usualOptions(step)}`, anywhere(step)),
    () => command("rollback", `target=${build(pick(0, 1, 2))} ${someOf(step, "id=yes")}`, anywhere(step)),
    () => command("stop", usualOptions(step), anywhere(step)),
    () => command("retry", `${someOf(step, "canary=yes")} ${usualOptions(step)}`, anywhere(step)),
  )();
}

/** Another user's command. */
function rival(step: Step): string {
  return step.pick(
    () => sync(step, step.pick("", "undo=yes")),
    () => sync(step, "undo=yes retain=3600s"),
    () => failingJob(step),
    () => sync(step, "undo=yes", { isRepeated: true }),
    () => changeFiles(step),
    () => changeFiles(step),
    () => release(step),
  )();
}

/** Starts a line while a hook or an undo is running. */
function overlapping(step: Step, line: string): string {
  return `when ${step.server} ${step.pick("hooking", "hooking", "hooking nth=2", "undoing")} +${moment(step)}ms ${line}`;
}

/** Starts the faults of a kind when the undo starts. */
function duringUndo(step: Step): Sequence {
  const { server, pick } = step;
  const kind = pick("cut", "cut", "split", "crash_weak", "crash_kept", "restart", "pause", "io", "reset");
  let delayMs = moment(step);
  return fault(kind, step).flatMap((item) => {
    if (typeof item === "string") return `when ${server} undoing +${delayMs}ms ${item}`;
    delayMs += item;
    return [];
  });
}

const failUnderFault: Operation = (step) => [failingJob(step), ...duringUndo(step), pause(step)];
const failBesideRival: Operation = (step) => [failingJob(step), overlapping(step, rival(step)), 3_000];

export const COMMAND_FEATURES: FeatureTable = {
  // `world-plan.ts` gives this feature its own seeds.
  commands: {
    weight: 0,
    startsEmpty: true,
    likes: ["minority"],
    faults: ["cut", "split", "pause", "crash_weak", "restart", "join", "delay", "io"],
    phases: ["undoing", "undoing", "hooking"],
    nodes: [1, 2, 2, 3, 3, 3],
    settings: ({ pick }) =>
      `versions=${pick(1, 1, 2, 3, 5)} after=yes ${pick("", "", "check=yes")} ${pick("", "hook-takes=300ms", "hook-takes=1500ms")} ${pick("", "", "log=1", "log=2")}`,
    opening: (step) =>
      repeated(step.pick(1, 1, 2), () => [
        step.command("sync", someOf(step, "retain=3600s", "commit=no", "older=yes")),
        1_600,
      ]),
    operations: [
      failUnderFault,
      failUnderFault,
      failUnderFault,
      failBesideRival,
      failBesideRival,
      failBesideRival,
      // Changes to files build on a job during its smoke test, whether that fails or not.
      (step) => [
        sync(step, "undo=yes", { isBroken: !step.oneIn(3) }),
        ...repeated(step.pick(1, 1, 2), () => [overlapping(step, changeFiles(step))]),
        3_000,
      ],
      // Two users roll back, or stop and retry, one after the other or at once.
      (step) => [
        sync(step, "", { isBroken: step.oneIn(3) }),
        ...repeated(step.pick(2, 3), () => [step.pick(moment, pause)(step), release(step)]),
        1_000,
      ],
      // Failed jobs push the last healthy build out of a short history.
      (step) => repeated(step.pick(2, 3), () => [failingJob(step), pause(step)]),
      // The hook fails for every version, also for the one that the undo restores.
      (step) => [
        `outage ${step.pick("*", "*", step.server)} for=${step.pick(3, 20)}s`,
        step.pick(
          changeFiles,
          () => "",
          () => "",
        )(step),
        step.pick(0, 600),
        ...repeated(step.pick(1, 2), () => [
          sync(step, "undo=yes", { isRepeated: step.oneIn(2) }),
          pause(step),
        ]),
      ],
      // The job is killed or misses its deadline during its hook, and runs again.
      (step) => [
        failingJob(step, step.pick("", "deadline=1s")),
        step.pick(
          "",
          overlapping(step, `crash ${step.client()} disk=kept`),
          `slow ${step.server} factor=100`,
        ),
        pause(step),
        sync(step, "undo=yes", { isRepeated: true }),
      ],
      // A healthy job misses a server, while another user acts.
      (step) => [
        `cut ${step.other} *`,
        sync(step, "undo=yes deadline=3s", { to: step.server }),
        step.pick(
          () => "",
          () => overlapping(step, rival(step)),
        )(),
        step.pick(3_000, 12_000),
        `heal ${step.other} *`,
      ],
      // Changes to files push their build out of a short history.
      (step) => [
        ...repeated(step.pick(1, 2, 3), () => [changeFiles(step), 1_000]),
        step.pick<(step: Step) => string>(recall, recall, release, failingJob)(step),
        pause(step),
      ],
      // The user names one change of a chain, which has a gap if the history and the log are short.
      (step) => {
        const lines = repeated(step.pick(1, 3), () => [step.command("patch"), 700]);
        const [first, data] = [step.command("patch"), step.client().slice(1)];
        return [
          ...lines,
          first,
          700,
          ...step.pick<() => Sequence>(
            () => [],
            () => [step.command("rollback"), 700],
          )(),
          ...repeated(step.pick(0, 1, 2), () => [step.command("patch"), 700]),
          step.command("rollback", `from=${step.build(0)} data=${data}`),
          pause(step),
        ];
      },
      // A promoted change to files has a root, but no parent.
      (step) => {
        const path = step.pathOf("staging");
        return [
          step.command("sync", "", { path }),
          1_600,
          step.pick(
            () => step.command("patch", "", { path }),
            () => step.command("patch", "", { path }),
            () => "",
          )(),
          1_600,
          step.command("promote", `source=${path} ${someOf(step, "retain=3600s", "canary=yes")}`),
          pause(step),
          recall(step, step.pick(0, 1)),
        ];
      },
      // The only server that has the failed build stops responding, as the others return.
      (step) => [
        ...step.others.slice(0, 2).map((host) => `cut ${host} *`),
        step.command("sync", "undo=yes confirm=1 deadline=3s", {
          to: step.servers.slice(0, 3).join(" "),
          isBroken: true,
        }),
        `when ${step.server} undoing heal`,
        `when ${step.server} undoing ${step.pick(`cut ${step.server} *`, `crash ${step.server} disk=weak`)}`,
        12_000,
        "run",
      ],
      // Some or all servers reject the job's key, for a new build, the live one or a path's first.
      (step) => [
        `keys ${step.pick(step.other, "*")} second=no`,
        100,
        sync(step, "undo=yes key=second", step.pick({}, { isRepeated: true }, { path: step.pathOf("b") })),
        pause(step),
      ],
      // A server responds to the undo, but cannot switch back.
      (step) => [
        failingJob(step),
        `when ${step.server} undoing ${step.pick(`freeze ${step.other} for=45s`, `fail ${step.other} ${step.pick("rename", "make_directory")} io count=1000`)}`,
        step.pick(5_000, 40_000),
        "run",
      ],
      // Further jobs sign the failed build again, which voids a cancellation.
      (step) => [
        failingJob(step),
        ...repeated(step.pick(1, 3), (nth) => [
          `when ${step.server} undoing +${nth * step.below(400)}ms ${sync(step, step.pick("", "undo=yes"), { isRepeated: true })}`,
        ]),
        3_000,
      ],
      // An older client states no origins, so only the order of the versions shows what they were made from.
      (step) => [
        ...repeated(step.pick(1, 2, 3), () => [
          step.command(step.pick("patch", "patch", "sync"), `older=yes ${step.pick("", "commit=no")}`),
          1_000,
        ]),
        recall(step, step.pick(0, 1)),
        pause(step),
      ],
      (step) => [
        sync(step, step.pick("", "retain=3600s", "canary=yes", "canary=yes older=yes commit=no"), {
          isBroken: step.oneIn(2),
        }),
        step.pick(moment, moment, pause)(step),
        ...repeated(step.pick(1, 2), () => [release(step), step.pick(moment, pause)(step)]),
      ],
    ],
  },
};
