/** Implements the `command` verb: starts one of the user's commands at its time, under the faults of the script. */
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { CommandOption } from "../../model/commands/operations.ts";
import { DATA_FILE } from "../../model/commands/incidents.ts";
import { buildOf, commitOfBuild, type Files } from "../../model/commands/path-model.ts";
import type { Invocation, Signer } from "../../model/commands/sequence-driver.ts";
import type { VerbOf } from "../../scenarios/script/script.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import { SEQUENCE_KEYS, startCommand } from "./simulated-command.ts";

const SHORT_NAME_DIGITS = 8;

const dataOf = (number: number): Files => ({ [DATA_FILE]: `data ${number}` });

export function startTimedCommand(cluster: SimulatedCluster, verb: VerbOf<"command">): void {
  const { client, to, skew, deadline, from, target, data } = verb;
  startCommand(cluster, invocationOf(verb), {
    client,
    to,
    skew,
    path: verb.path as VPath,
    deadlineMs: deadline / MILLISECOND,
    periodMs: Math.floor((verb.retain ?? 0) / MILLISECOND),
    confirm: verb.confirm ?? null,
    isOlderClient: verb.isOlder === true,
    isPlainRollback: verb.action === "rollback" && from === undefined && target === undefined,
    staging: verb.source as VPath | undefined,
    namesTarget: verb.action === "rollback" && target !== undefined,
    namesOf(idOf) {
      const nameOf = (build: number | undefined): string | null => {
        if (build === undefined || verb.action !== "rollback") return null;
        const name =
          verb.namesId === true || data !== undefined
            ? idOf({ ...buildOf(build), ...(data !== undefined && dataOf(data)) })
            : commitOfBuild(build);
        // A commit begins with the number of its build, so a prefix of that number would name other builds.
        return verb.isShort === true
          ? name.slice(0, Math.max(SHORT_NAME_DIGITS, `${build}`.length + 1))
          : name;
      };
      return { faulty: nameOf(from), to: nameOf(target) };
    },
    ...(from !== undefined && data === undefined && verb.action === "rollback" && { faulty: buildOf(from) }),
  });
}

function invocationOf(verb: VerbOf<"command">): Invocation {
  const { action: command, content } = verb;
  const isSync = command === "sync";
  const flags = {
    undo: isSync && verb.undoes,
    retain: (isSync || command === "promote") && verb.retain !== undefined,
    canary: (isSync || command === "promote" || command === "retry") && verb.hasCanary,
  } satisfies Partial<Record<CommandOption, unknown>>;
  const common = {
    path: "site",
    signer:
      (Object.keys(SEQUENCE_KEYS) as Signer[]).find((each) => SEQUENCE_KEYS[each] === verb.key) ?? "owner",
    options: (Object.keys(flags) as (keyof typeof flags)[]).filter((each) => flags[each] === true),
    refusesAmbiguity: verb.refusesAmbiguity === true,
  } as const;
  if (command === "patch") return { ...common, command, files: dataOf(content) };
  if (command !== "sync") return { ...common, command };
  const commit = verb.omitsCommit === true ? undefined : commitOfBuild(content);
  return { ...common, command, files: buildOf(content), commit };
}
