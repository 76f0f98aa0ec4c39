/** Implements `ciruela setup`: reads the project, discovers the servers, imports or executes the plan, and runs `doctor`. */
import { existsSync } from "node:fs";
import { findServersToVisit } from "../../../kernel/client/setup/edit/server-list.ts";
import { faultOf, formatFault } from "../../../kernel/client/setup/fault.ts";
import { descendsFrom, parseEntry } from "../../../kernel/client/setup/files/applied-state.ts";
import { hashesOf, isCredentialFile, namesIn } from "../../../kernel/client/setup/files/managed-files.ts";
import { selectOurs } from "../../../kernel/client/setup/hosts/membership.ts";
import type { UnreachableHost } from "../../../kernel/client/setup/hosts/roster.ts";
import type { Plan } from "../../../kernel/client/setup/plan/plan-setup.ts";
import { findSteps } from "../../../kernel/client/setup/steps.ts";
import { printable } from "../../client/report/text-formatting.ts";
import { isCiJob } from "../../process/platform.ts";
import type { CommandContext } from "../command.ts";
import { SYSEXIT, SYSEXIT_BY_REASON } from "../session/exit-status.ts";
import { readGivenKeys } from "./deploy-keys.ts";
import { defaultPathOf, findClusterDirectory } from "./directory/cluster-directory.ts";
import { findIgnored, findOtherAncestors, readHistory } from "./directory/read-history.ts";
import { discoverMachines, probeFromPeers } from "./discovery.ts";
import { executePlans } from "./execute.ts";
import { fail, failIfAny, faultsOfProblems, SetupFailure } from "./failure.ts";
import { checkCluster } from "./final-check.ts";
import { createFormats } from "./formats.ts";
import { isPlainAddress } from "./host-argument.ts";
import { withoutDefaultPort } from "./host-state.ts";
import { importCluster } from "./import-cluster.ts";
import { replaceKnownKeys } from "./local-records.ts";
import type { Machine } from "./machine.ts";
import { aliasesOf } from "./network-check.ts";
import { createToken, withTextOnStderr } from "./new-token.ts";
import { findPrograms } from "./programs.ts";
import { describeMachine, reportStep, warn } from "./progress.ts";
import { checkArguments, loadTarget } from "./project-target.ts";
import { warnAboutRemainingAccess } from "./remaining-access.ts";
import { RemoteShell } from "./remote-shell.ts";
import { connectionOf, type Session, type SetupCommand } from "./session.ts";
import { printDryRun } from "./steps/confirm.ts";
import { inspectBuilds, noteOlderRelease, warnAboutStartingServices } from "./steps/install.ts";

const DEFAULT_TARGET = "production";

export async function runSetup(command: SetupCommand, context: CommandContext): Promise<number> {
  const { reporter } = context;
  const shells: RemoteShell[] = [];
  let session: Session | undefined;
  const noteInterruption = (): void => {
    if (session?.hasChanged === true)
      reporter.note("Setup is incomplete. Run the same command again to continue.");
  };
  process.once("exit", noteInterruption); // A signal ends the process at once.
  try {
    session = await openSession(command, context);
    if (command.dryRun && !command.imports) checkFilesLocally(session);
    await discover(session, shells);
    if (command.imports) return await importCluster(session).then(() => SYSEXIT.ok);
    await inspectBuilds(session);
    const plan = await executePlans(session);
    if (command.dryRun) printDryRun(plan, session);
    else
      await warnAboutStartingServices(
        plan.servers,
        findSteps(plan.done, "start").flatMap(({ servers }) => servers),
        session,
      );
    for (const shell of shells) shell.close();
    return await conclude(plan, session);
  } catch (error) {
    if (!(error instanceof SetupFailure)) throw error;
    for (const fault of error.faults)
      reporter.error(
        fault.reason,
        printable(formatFault(fault)),
        fault.host === null ? {} : { host: fault.host },
      );
    const unchanged = session?.hasChangedProject === true ? "No server was changed." : "Nothing was changed.";
    reporter.note(printable(session?.hasChanged === true ? describeUnfinished(error, session) : unchanged));
    return SYSEXIT_BY_REASON[error.faults[0]?.reason ?? "bug"];
  } finally {
    process.off("exit", noteInterruption);
    for (const shell of shells) shell.close();
  }
}

/** A pull request's job has no login, but can still find a mistake. */
function checkFilesLocally({ directory, formats, reporter }: Session): void {
  if (directory === null) return;
  // Only the servers can tell which files are edited, so the stricter checks of those come later.
  const baseline = { ...directory.baseline, hashes: hashesOf(directory.source) };
  const problems = formats.findProblems({ ...directory, baseline });
  failIfAny(problems.map(({ message }) => faultOf("invalid_configuration", null, message)));
  reporter.note(printable(`The files of ${directory.path} are valid.`));
}

function describeUnfinished({ faults }: SetupFailure, { command, unrevoked }: Session): string {
  const unreached = faults.flatMap(({ reason, host }) =>
    reason === "ssh_failed" || reason === "not_root" ? (host ?? []) : [],
  );
  const missed = [...new Set([...unreached, ...(unrevoked ?? [])])];
  const next =
    (command.token ?? command.metricsToken) === null ? "the same command again" : "`ciruela setup`";
  return `Setup is incomplete${missed.length === 0 ? "" : `, and has missed ${missed.join(", ")}${unrevoked === null ? ", where the earlier keys and settings still apply" : ", where the removed keys and tokens may still work"}`}. Fix the cause, and run ${next} to continue.`;
}

async function openSession(command: SetupCommand, context: CommandContext): Promise<Session> {
  const requested = command.name ?? (process.env["CIRUELA_TARGET"] || null);
  const target = loadTarget(requested);
  checkArguments(command, target);
  const name = target?.name ?? requested ?? DEFAULT_TARGET;
  const directory = target && findClusterDirectory(target, target.cluster?.split(" ") ?? []);
  const { history, failure } =
    directory === null ? { history: null, failure: null } : await readHistory(directory);
  if (failure !== null)
    warn(
      context.reporter,
      "no_git_history",
      `setup cannot read the Git history, and relies on applied.json: ${failure}`,
    );
  if (directory?.baselineProblem && history === null)
    throw new SetupFailure(faultsOfProblems([directory.baselineProblem]));
  const createsToken = (command.token ?? command.metricsToken) !== null;
  const other = defaultPathOf(target?.directory ?? ".", name);
  if (directory === null && target !== null && existsSync(other)) {
    const message = `${other} is not applied, because its fingerprint is not that of the target ${name}: correct its cluster.yaml, or delete the directory`;
    if (command.yes && command.hosts.length === 0) fail("two_clusters", null, message);
    warn(context.reporter, "edit_not_applied", message);
  }
  if (directory === null && (createsToken || command.overwrites))
    fail(
      "project",
      null,
      "this project has no cluster directory: run the command in the project that has it, or create it with `ciruela setup --import`",
    );
  if (target === null && (command.rotatesKey || command.dropsOldKey))
    fail(
      "project",
      null,
      "a rotation needs a target of ciruela.yaml, in which it pins the keys: run the command in your project",
    );
  const reporter = createsToken ? withTextOnStderr(context.reporter) : context.reporter;
  return {
    ...context,
    reporter,
    command,
    name,
    target,
    directory,
    formats: createFormats(directory?.problems),
    programs: findPrograms(command.programFiles, context.version),
    givenKeys: await readGivenKeys(command.deployKeyFiles),
    token: directory && createToken(command, directory, context.reporter),
    history,
    isAppliedByOthers: false,
    machines: [],
    unreachable: [],
    probes: new Map(),
    founding: null,
    hasChanged: false,
    hasChangedProject: false,
    unrevoked: null,
    shown: new Set(),
  };
}

async function discover(session: Session, shells: RemoteShell[]): Promise<void> {
  const { command, target, directory, history, reporter } = session;
  const fingerprints = target?.cluster?.split(" ") ?? directory?.fingerprints ?? [];
  const servers = [
    ...(directory?.servers ?? []),
    ...(directory?.baseline.servers.map(parseEntry) ?? []),
    ...(history?.commits.flatMap((each) => each.servers ?? []) ?? []),
  ];
  // A host with a port is a tunnel or a load balancer, which does not matter if the user names a server.
  const hosts = (target?.hosts ?? []).filter(
    (each) => command.hosts.length === 0 || isPlainAddress(withoutDefaultPort(each)),
  );
  const entryPoints = directory === null ? hosts : directory.servers.map(({ address }) => address);
  const onInspected = (machine: Machine): void =>
    reportStep(reporter, machine.label, "inspect", describeMachine(machine));
  const options = {
    hosts: command.hosts,
    servers,
    entryPoints,
    proxy: target?.proxy ?? null,
    findFurtherNames(machines: readonly Machine[]): readonly string[] {
      const members = selectOurs(machines, fingerprints);
      const listed = directory === null ? [] : findServersToVisit(directory, history, members);
      return [...members.flatMap(({ state }) => state.peers), ...listed.map(({ address }) => address)];
    },
    locks: !command.dryRun,
    onInspected,
  };
  const { machines, unreachable } = await discoverMachines(options, shells);
  const isRemoved = ({ names }: UnreachableHost): boolean =>
    !names.some((name) => entryPoints.includes(name));
  const ours = selectOurs(machines, fingerprints);
  const witnesses = machines.filter((each) => ours.includes(each));
  session.machines = machines;
  session.unreachable = await Promise.all(
    unreachable.map(async (host) =>
      directory !== null && isRemoved(host) ? probeFromPeers(host, witnesses) : host,
    ),
  );
  if (directory === null || history === null) return;
  session.isAppliedByOthers = machines.some(({ state }) => !descendsFrom(directory.baseline, state.record));
  const names = namesIn(...machines.map(({ state }) => state.files));
  const missing = names.filter((name) => isCredentialFile(name) && !directory.source.has(name));
  const applied = ours.flatMap(({ state }) => state.record.commits.slice(0, 1));
  session.history = {
    ...history,
    ignored: await findIgnored(directory, missing),
    otherAncestors: await findOtherAncestors(directory, history, applied),
  };
}

async function conclude(plan: Plan, session: Session): Promise<number> {
  const { command, reporter, target, directory, probes } = session;
  const servers = plan.servers.map((each) => connectionOf(each, session));
  if (command.dryRun || target === null) {
    warnAboutRemainingAccess(plan, session);
    reporter.note(
      `${target === null ? "Setup would also write the target to ciruela.yaml. " : ""}Nothing was changed.`,
    );
    return SYSEXIT.ok;
  }
  const [first] = servers;
  if (first === undefined) {
    reporter.note(
      printable(
        `The cluster has no servers left. Delete ${directory?.path}, and its targets in ${target.file}.`,
      ),
    );
    return SYSEXIT.ok;
  }
  const hosts = new Set([
    ...servers.flatMap((server) => aliasesOf(server, probes)),
    ...servers.map(({ label }) => label.replace(/^.*@/, "")),
  ]);
  const moved = replaceKnownKeys([...hosts], first.state.keys.map(({ id }) => id).toReversed());
  if (moved.length > 0)
    reporter.note(`Replaced the earlier cluster key of ${moved.join(", ")} in known_clusters.`);
  const status = await checkCluster(target, servers, session);
  warnAboutRemainingAccess(plan, session);
  if (session.hasChangedProject && directory !== null && !isCiJob(process.env))
    reporter.note(printable(`Commit ${target.file} and ${directory.path}.`));
  if (command.rotatesKey)
    reporter.note(
      "The old key still grants access. Give other projects the new `cluster` line, and Prometheus the new authority.pem. Then run `ciruela setup --drop-old-key`.",
    );
  if (command.dropsOldKey)
    reporter.note("Give Prometheus the new authority.pem, so that it no longer trusts the old key.");
  noteOlderRelease(session);
  return status;
}
