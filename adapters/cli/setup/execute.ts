/** The executor of `ciruela setup`: performs the first step of the plan, and plans again until none is left. */
import type { UnreachableHost } from "../../../kernel/client/setup/hosts/roster.ts";
import type { SetupRequest } from "../../../kernel/client/setup/plan/draft.ts";
import { type Plan, planSetup } from "../../../kernel/client/setup/plan/plan-setup.ts";
import { CHECK_KINDS, type Step, type StepKind, type StepOf } from "../../../kernel/client/setup/steps.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import { newClusterKey } from "../../crypto/auth/cluster-key.ts";
import { collectFaults, failIfAny } from "./failure.ts";
import { parseKeyLines } from "./host-state.ts";
import { pinClusterKeys, recordServers } from "./project-files.ts";
import type { Session } from "./session.ts";
import { checkAddresses, checkProjectAndHosts, generateConfiguration } from "./steps/checks.ts";
import {
  configureServers,
  revokeGrants,
  saveRevision,
  updatePolkitRules,
  validateUpdates,
} from "./steps/configure.ts";
import { confirmPlan } from "./steps/confirm.ts";
import {
  addPeers,
  finishJoins,
  initialiseServers,
  installJoining,
  restartMarked,
  startJoining,
  upgradeMember,
  uploadPrograms,
} from "./steps/install.ts";
import { removePeers, requireSafeRemoval, uninstallServers } from "./steps/remove-servers.ts";
import { saveTarget } from "./steps/save-target.ts";
import { awaitLoadedKeys, writeKeys } from "./steps/write-keys.ts";

type Performer<Kind extends StepKind> = (
  step: StepOf<Kind>,
  session: Session,
  plan: Plan,
) => Promise<unknown> | undefined;

const PERFORMERS: { readonly [Kind in StepKind]: Performer<Kind> } = {
  confirm: confirmPlan,
  validate: validateUpdates,
  check_network: checkAddresses,
  create_configuration: generateConfiguration,
  check_requirements: checkProjectAndHosts,
  pin_keys: pinClusterKeys,
  save_revision: saveRevision,
  save_target: saveTarget,
  save_servers: recordServers,
  revoke: revokeGrants,
  configure: configureServers,
  restart: restartMarked,
  update_polkit_rule: updatePolkitRules,
  write_keys: writeKeys,
  await_keys: awaitLoadedKeys,
  upload: uploadPrograms,
  upgrade: upgradeMember,
  install: installJoining,
  initialise: initialiseServers,
  start: startJoining,
  add_peers: addPeers,
  finish_join: finishJoins,
  remove_peers: removePeers,
  await_removal: requireSafeRemoval,
  uninstall: uninstallServers,
};

/** Returns the last plan, whose steps a dry run has not performed, and the steps that were performed. */
export async function executePlans(
  unreachable: readonly UnreachableHost[],
  session: Session,
): Promise<Plan & { readonly done: readonly Step[] }> {
  const request = requestOf(session);
  const done: Step[] = [];
  for (;;) {
    const { formats, directory, target, machines, founding } = session;
    const pinned = target?.cluster == null ? null : { ...target, fingerprints: target.cluster.split(" ") };
    const plan = planSetup({
      request,
      formats,
      directory,
      target: pinned,
      discovery: { machines, unreachable },
      done,
      founding,
    });
    const step = plan.steps.find(({ kind }) => !request.isDryRun || CHECK_KINDS.includes(kind));
    if (step === undefined) {
      failIfAny(plan.faults);
      return { ...plan, done };
    }
    const perform = PERFORMERS[step.kind] as Performer<StepKind>;
    const failed = await collectFaults(() => perform(step, session, plan));
    if (failed.length > 0) failIfAny([...failed, ...(step.kind === "confirm" ? [] : plan.faults)]);
    done.push(step);
  }
}

function requestOf({ command, version, programs, token }: Session): SetupRequest {
  const [freshKey] = parseKeyLines(newClusterKey().line);
  assert(freshKey !== undefined, "a new key is valid");
  return {
    version,
    programs,
    upgrades: command.upgrades,
    destinations: command.hosts.map(({ destination }) => destination),
    yes: command.yes,
    overwrites: command.overwrites,
    isDryRun: command.dryRun,
    keyChange: command.rotatesKey ? "rotate" : command.dropsOldKey ? "drop" : null,
    freshKey,
    tokenSource: token?.source ?? null,
  };
}
