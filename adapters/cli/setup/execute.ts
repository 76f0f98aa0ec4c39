/** The executor of `ciruela setup`: performs the first step of the plan, and plans again until none is left. */
import { hostname, userInfo } from "node:os";
import type { Fault } from "../../../kernel/client/setup/fault.ts";
import type { SetupRequest } from "../../../kernel/client/setup/plan/draft.ts";
import { type Plan, planSetup } from "../../../kernel/client/setup/plan/plan-setup.ts";
import { CHECK_KINDS, type Step, type StepKind, type StepOf } from "../../../kernel/client/setup/steps.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import { newClusterKey } from "../../crypto/auth/cluster-key.ts";
import { tryOr } from "../../process/io/os-error.ts";
import { collectFaults, failIfAny } from "./failure.ts";
import { parseKeyLines } from "./host-state.ts";
import { pinClusterKeys, recordServers } from "./project-files.ts";
import { printWarnings } from "./remaining-access.ts";
import { inspectHost } from "./server-files.ts";
import { forEachServer, observationsOf, type Session } from "./session.ts";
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
import { finishRemoval, removePeers, requireSafeRemoval, uninstallServers } from "./steps/remove-servers.ts";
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
  finish_removal: finishRemoval,
  verify: ({ servers }, session) =>
    forEachServer(servers, session, async (each) => (each.state = await inspectHost(each.shell))),
};

/** Returns the last plan, whose steps a dry run has not performed, and the steps that were performed. */
export async function executePlans(session: Session): Promise<Plan & { readonly done: readonly Step[] }> {
  const request = requestOf(session);
  const done: Step[] = [];
  const rejections: Fault[] = [];
  for (;;) {
    const { founding } = session;
    const plan = planSetup({ ...observationsOf(session), request, done, founding, rejections });
    const step = plan.steps.find(({ kind }) => !request.isDryRun || CHECK_KINDS.includes(kind));
    if (step === undefined) {
      if (plan.faults.length > 0) printWarnings(plan, session);
      failIfAny(plan.faults);
      return { ...plan, done };
    }
    const perform = PERFORMERS[step.kind] as Performer<StepKind>;
    const failed = await collectFaults(() => perform(step, session, plan));
    if (step.kind === "validate") rejections.push(...failed);
    else if (failed.length > 0) failIfAny([...failed, ...(step.kind === "confirm" ? [] : plan.faults)]);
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
    origin: `${tryOr("unknown", () => userInfo().username)}@${hostname()} at ${new Date().toISOString().replace(/\.\d+/, "")}`,
    yes: command.yes,
    overwrites: command.overwrites,
    isDryRun: command.dryRun,
    keyChange: command.rotatesKey ? "rotate" : command.dropsOldKey ? "drop" : null,
    freshKey,
    tokenSource: token?.source ?? null,
  };
}
