/** The feature of recoveries: requests and faults that meet a server while it identifies, repairs or recovers a path. */
import { fault } from "../faults/fault-table.ts";
import type { FeatureTable, Operation, Sequence, Step } from "../generator-context.ts";

/** Starts a client that needs to know which version the server has, or an operator who looks at it. */
function request(step: Step): string {
  const { next, again, read, sign, change, command, uploader, server, pick } = step;
  return pick(
    () => again(),
    () => again("confirm=all"),
    () => next(pick("", `old=${uploader()}`, "look=yes")),
    () => read(pick("", "servers=yes", "list=yes", "others=no")),
    () => sign("delete"),
    () => change("", server),
    () => command("rollback"),
    () => `look ${server}`,
  )();
}

/** Leaves the server stopped, with a tree that may differ from its state file. */
function restore({ next, server, servers, path, pick }: Step): Sequence {
  const touch = (hosts: readonly string[]): Sequence => [
    1_200,
    ...hosts.flatMap((host) => [`crash ${host} disk=kept`, `touch ${host} ${path}`]),
    ...hosts.flatMap((host) => (host === server ? [] : `start ${host}`)),
  ];
  return pick(
    () => touch([server]),
    () => touch(servers.slice(0, 3)),
    () => [`save ${server}`, next(), 1_200, `crash ${server} ${pick("images", "images", "indexes")}=old`],
    () => [`crash ${server} indexes=empty`],
  )();
}

/** A hanging or failing disk call prolongs the scrub that identifies the tree. */
const requestDuringScrub: Operation = (step) => {
  const { server, pick, below } = step;
  const trigger = `when ${server} scrubbing`;
  const stopped = restore(step);
  return [
    ...stopped,
    `${trigger} ${pick(`hang ${server} * for=3s`, `slow ${server} factor=1000`, `fail ${server} ${pick("open_file", "digest_blocks", "*")} io count=${pick(1, 3)}`)}`,
    `${trigger} +${below(pick(5, 1_500))}ms ${request(step)}`,
    `${trigger} +${below(2_500)}ms look ${server}`,
    `start ${server}`,
    4_000,
  ];
};

/** Fails a disk call around the switch of the next commit, so that its outcome is unknown and the path must be recovered. */
function failSwitch({ server, pick, below }: Step): string {
  const moment = pick("", "", `call=rename:${1 + below(3)}`, `call=rename:1`, `call=sync:${1 + below(6)}`);
  return `when ${server} committing ${moment} fail ${server} ${pick("rename", "rename", "sync", "sync", "stat_name", "*")} io count=${pick(1, 1, 1, 2, 5)}`;
}

function deleteByHand({ server, path, levels, pick }: Step): string {
  const parent = levels > 1 ? path.slice(0, path.lastIndexOf("/")) : path;
  return `remove ${server} ${pick(path, `${path} link=no`, `${path} link=no`, parent)}`;
}

/** Something else happens after a commit or a removal has failed, and before the recovery of its path has ended. */
function duringRecovery(step: Step): Sequence {
  const { server, path, pick } = step;
  return pick<() => readonly string[]>(
    () => [],
    () => [deleteByHand(step)],
    () => [`remove ${server} ${path}`, `put ${server} images ${path}`],
    () => [`touch ${server} ${path}`],
    () => [`hang ${server} * for=1500ms`, request(step)],
    () => [`fail ${server} * io count=${pick(1, 3)}`, request(step)],
  )().map((line) => `when ${server} resolving ${line}`);
}

export const RECOVERY_FEATURES: FeatureTable = {
  // `world-plan.ts` gives this feature its own seeds.
  recovery: {
    weight: 0,
    likes: ["versions", "hooks"],
    faults: ["io", "crash_weak", "crash_kept", "cut", "lose", "signature"],
    phases: ["scrubbing", "resolving", "committing"],
    nodes: [1, 2, 2, 3, 3],
    settings: ({ pick }) =>
      `${pick("", "layout=linked", "layout=linked")} ${pick("", "levels=2")} scrubAfterMs=3000 scrubEveryMs=5000`,
    operations: [
      requestDuringScrub,
      requestDuringScrub,
      // The switch of a new version fails.
      (step) => [failSwitch(step), ...duringRecovery(step), step.next(), 3_000],
      // The switch of a repair fails. An upload of the same version starts the repair at once.
      (step) => [
        ...step.pick(fault("edit", step), fault("rot", step), [deleteByHand(step)]),
        failSwitch(step),
        ...duringRecovery(step),
        step.pick(step.again, () => "")(),
        9_000,
        "run",
      ],
      // The switch that replaces an operator's directory fails.
      (step) => {
        const path = step.pathOf("p");
        return [`put ${step.server} images ${path}`, failSwitch(step), step.next("", { path }), 3_000];
      },
      // A server has a tree without a state file, and only the log of its peers names the path.
      (step) => {
        const { server, other, path, pick, below } = step;
        return [
          pick(`crash ${server} indexes=empty`, `crash ${server} indexes=empty`, ""),
          100,
          step.sign("delete", "deadline=8s", { to: other }),
          500,
          pick("", `put ${server} images ${path}`),
          pick(
            "",
            `when ${server} running call=rename:${1 + below(6)} fail ${server} sync io count=${pick(1, 3)}`,
          ),
          `start ${server}`,
          3_000,
          ...pick<Sequence>([], [`restart ${server}`, 5_000]),
          request(step),
        ];
      },
      // A removal fails.
      (step) => {
        const { server, pick, below } = step;
        const moment = pick("", `call=rename:${1 + below(3)}`, "call=unlink:1", `call=*:${1 + below(40)}`);
        return [
          `when ${server} removing ${moment} fail ${server} ${pick("rename", "sync", "unlink", "*")} io count=${pick(1, 1, 3)}`,
          ...duringRecovery(step),
          step.sign("delete"),
          4_000,
        ];
      },
      (step) => [
        deleteByHand(step),
        step.pick("", `restart ${step.server}`),
        step.pick(100, 2_500),
        request(step),
        2_000,
      ],
    ],
  },
};
