/** Implements `ciruela setup`: reads the project, discovers the servers, imports or reconciles, and runs `doctor`. */
import { existsSync } from "node:fs";
import { printable } from "../../client/report/text-formatting.ts";
import type { CommandContext } from "../command.ts";
import { SYSEXIT, SYSEXIT_BY_REASON } from "../session/exit-status.ts";
import { readGivenKeys } from "./deploy-keys.ts";
import { defaultPathOf, findClusterDirectory } from "./directory/cluster-directory.ts";
import { parseEntry } from "./directory/cluster-file.ts";
import { discoverMachines } from "./discovery.ts";
import { createToken, withTextOnStderr } from "./edit/new-token.ts";
import { fail, faultsOfProblems, formatFault, SetupFailure } from "./failure.ts";
import { checkCluster } from "./final-check.ts";
import { isPlainAddress } from "./host-argument.ts";
import { withoutDefaultPort } from "./host-state.ts";
import { importCluster } from "./import-cluster.ts";
import { replaceKnownKeys } from "./local-records.ts";
import type { Machine } from "./machine.ts";
import { aliasesOf } from "./network-check.ts";
import type { Prepared } from "./prepare.ts";
import { findPrograms } from "./programs.ts";
import { describeMachine, reportStep, warn } from "./progress.ts";
import { checkArguments, loadTarget } from "./project-target.ts";
import { reconcile } from "./reconcile.ts";
import type { RemoteShell } from "./remote-shell.ts";
import { type Roster, takeRoster } from "./roster.ts";
import type { Session, SetupCommand } from "./session.ts";

const DEFAULT_TARGET = "production";

export async function runSetup(command: SetupCommand, context: CommandContext): Promise<number> {
  const { reporter, version } = context;
  const shells: RemoteShell[] = [];
  let session: Session | undefined;
  const noteInterruption = (): void => {
    if (session?.hasChanged === true)
      reporter.note("Setup is incomplete. Run the same command again to continue.");
  };
  process.once("exit", noteInterruption); // A signal ends the process at once.
  try {
    session = openSession(command, context);
    const { directory } = session;
    const inputs = {
      programs: findPrograms(command.programFiles, version),
      givenKeys: await readGivenKeys(command.deployKeyFiles),
      token: directory && createToken(command, directory, reporter),
    };
    const roster = await discoverRoster(session, shells);
    if (command.imports) return await importCluster(roster, session).then(() => SYSEXIT.ok);
    const prepared = await reconcile(roster, inputs, session);
    for (const shell of shells) shell.close();
    return await conclude(prepared, session);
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

function describeUnfinished({ faults }: SetupFailure, { command, hasRevoked }: Session): string {
  const missed = faults.flatMap(({ reason, host }) =>
    reason === "ssh_failed" || reason === "not_root" ? (host ?? []) : [],
  );
  const next =
    (command.token ?? command.metricsToken) === null ? "the same command again" : "`ciruela setup`";
  return `Setup is incomplete${missed.length === 0 ? "" : `, and has missed ${missed.join(", ")}${hasRevoked ? ", where the removed keys and tokens still work" : ""}`}. Fix the cause, and run ${next} to continue.`;
}

function openSession(command: SetupCommand, context: CommandContext): Session {
  const requested = command.name ?? (process.env["CIRUELA_TARGET"] || null);
  const target = loadTarget(requested);
  checkArguments(command, target);
  const name = target?.name ?? requested ?? DEFAULT_TARGET;
  const directory = target && findClusterDirectory(target, target.cluster?.split(" ") ?? []);
  if (directory?.baselineProblem) throw new SetupFailure(faultsOfProblems([directory.baselineProblem]));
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
    hasChanged: false,
    hasChangedProject: false,
    hasRevoked: false,
  };
}

async function discoverRoster(
  { command, target, directory, reporter }: Session,
  shells: RemoteShell[],
): Promise<Roster> {
  const fingerprints = target?.cluster?.split(" ") ?? directory?.fingerprints ?? [];
  const servers = [...(directory?.servers ?? []), ...(directory?.baseline.servers.map(parseEntry) ?? [])];
  // A host with a port is a tunnel or a load balancer, which does not matter if the user names a server.
  const hosts = (target?.hosts ?? []).filter(
    (each) => command.hosts.length === 0 || isPlainAddress(withoutDefaultPort(each)),
  );
  const entryPoints = directory === null ? hosts : servers.map(({ address }) => address);
  const onInspected = (machine: Machine): void =>
    reportStep(reporter, machine.label, "inspect", describeMachine(machine));
  const options = {
    hosts: command.hosts,
    servers,
    entryPoints,
    fingerprints,
    locks: !command.dryRun,
    onInspected,
  };
  return takeRoster(await discoverMachines(options, shells), fingerprints, directory);
}

async function conclude(prepared: Prepared, session: Session): Promise<number> {
  const { command, reporter, target, directory } = session;
  const { servers, probes } = prepared;
  if (command.dryRun || target === null) {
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
  const status = await checkCluster(target, prepared, session);
  if (session.hasChanged && directory !== null)
    reporter.note(printable(`Commit ${target.file} and ${directory.path}.`));
  if (command.rotatesKey)
    reporter.note(
      "The old key still grants access. Give other projects the new `cluster` line, and Prometheus the new authority.pem. Then run `ciruela setup --drop-old-key`.",
    );
  if (command.dropsOldKey)
    reporter.note("Give Prometheus the new authority.pem, so that it no longer trusts the old key.");
  return status;
}
