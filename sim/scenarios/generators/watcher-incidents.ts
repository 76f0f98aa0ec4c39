/** Operator procedures that a watcher must outlive. Each starts once the watcher is running, and acts on its path and first host. */
import { fault, reboot } from "./faults/fault-table.ts";
import type { Operation, Sequence, Step } from "./generator-context.ts";

/** A 0.6.12 server cannot join a closed cluster. */
function inClosedCluster({ hasFeature }: Step, lines: () => Sequence): Sequence {
  if (hasFeature("legacy")) return [];
  return ["secure * mixed keys=K1", 1_000, "secure * closed keys=K1", 1_500, ...lines()];
}

const rotateClusterKey: Operation = (step) =>
  inClosedCluster(step, () => [
    ...["K1,K2", "K2,K1", "K2"].flatMap((keys) => [`secure * closed keys=${keys}`, step.duration()]),
    ...(step.oneIn(2) ? reboot(step) : []),
    step.next(),
  ]);

const revokeUserKey: Operation = (step) =>
  inClosedCluster(step, () => {
    const key = `keys ${step.pick("*", "*", step.server)} known`;
    return [
      `${key}=${step.pick("no", "no", "retired")}`,
      step.duration(),
      step.next("key=second"),
      step.duration(),
      step.pick("", `${key}=yes`),
    ];
  });

/** The watcher has delivered a version that the backup does not have. */
const restoreBackup: Operation = ({ servers, server, next, pick, duration }) => {
  const restored = pick(servers, servers, servers, [server]);
  return [
    ...restored.map((each) => `save ${each}`),
    next(),
    1_500,
    ...restored.map((each) => `crash ${each} disk=old`),
    duration(),
    ...restored.map((each) => `start ${each}`),
    ...(pick(true, false, false) ? [pick(1_000, 8_000), next()] : []),
  ];
};

const changeMembership: Operation = (step) => [
  ...fault("join", step),
  step.duration(),
  ...fault(step.pick("leave", "leave", "peers", "machine"), step),
  step.duration(),
  step.next("", { to: step.other }),
];

const deleteAndReconnect: Operation = (step) => [step.sign("delete"), step.duration(), ...reboot(step)];

export const WATCHER_INCIDENTS: readonly Operation[] = [
  rotateClusterKey,
  revokeUserKey,
  restoreBackup,
  restoreBackup,
  changeMembership,
  deleteAndReconnect,
];
