/** Implements `ciruela setup`: discover, check, plan, apply, write the project file, and run `doctor`. */
import { resolve } from "node:path";
import type { KeyId } from "../../../kernel/boundary/security-mode.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { parseClusterKeys } from "../../crypto/auth/cluster-key.ts";
import { pluralise } from "../../plural.ts";
import { DEFAULT_PORT } from "../../client/input/hosts.ts";
import { findOptionalTarget } from "../../client/project/find-target.ts";
import type { SelectedTarget } from "../../client/project/target.ts";
import { type JsonFields, jsonObject } from "../../client/report/json-schema.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { printable } from "../../client/report/text-formatting.ts";
import type { GlobalOptions } from "../args/options.ts";
import type { CommandContext } from "../command.ts";
import { initProject } from "../project/init-project.ts";
import { SYSEXIT, SYSEXIT_BY_REASON } from "../session/exit-status.ts";
import { runDoctor } from "../workflows/doctor/run-doctor.ts";
import { type ApplyOptions, applyPlans, type Plan, type StepName } from "./apply.ts";
import { createConfiguration, rootsOf } from "./configuration.ts";
import { chooseDeployKeys, readGivenKeys, requireListedKeys } from "./deploy-keys.ts";
import { discoverMachines } from "./discovery.ts";
import { fail, failIfAny, forAll, SetupFailure } from "./failure.ts";
import type { HostArgument } from "./host-argument.ts";
import { type Configuration, KEY_FILE } from "./host-state.ts";
import { rememberDestinations, replaceKnownKeys } from "./local-records.ts";
import type { Machine } from "./machine.ts";
import { isMember } from "./membership.ts";
import {
  adviseFirewall,
  checkNetwork,
  chooseAddresses,
  type Probes,
  probeNames,
  sourcesOf,
} from "./network-check.ts";
import { checkMachines, planSetup } from "./plan.ts";
import { findPrograms } from "./programs.ts";
import type { RemoteShell } from "./remote-shell.ts";

type SetupCommand = GlobalOptions & {
  readonly hosts: readonly HostArgument[];
  readonly name: string | null;
  readonly source: string | null;
  readonly path: VPath | null;
  readonly identity: string | null;
  readonly deployKeyFiles: readonly string[];
  readonly programFiles: readonly string[];
  readonly upgrades: boolean;
  readonly waitMs: number;
  readonly dryRun: boolean;
  readonly json: boolean;
};

/** The outcome of the checks, which have changed nothing. */
type Prepared = {
  readonly plans: readonly Plan[];
  readonly probes: Probes;
  readonly fingerprint: KeyId;
  readonly storeDeployKey: () => void;
};

const DEFAULT_PATH = "/site/current" as VPath;
const DEFAULT_TARGET = "production";
const DOCTOR_DEADLINE_MS = 15_000;

export async function runSetup(command: SetupCommand, context: CommandContext): Promise<number> {
  const { reporter, version } = context;
  const shells: RemoteShell[] = [];
  let hasChanged = false;
  try {
    const target = loadTarget(command.name);
    checkArguments(command, target);
    const prepared = await prepare(command, target, context, shells);
    const { plans, storeDeployKey } = prepared;
    const writeTarget = (onlyChecks: boolean): number =>
      target === null
        ? initProject(targetOf(command, prepared), withOnlyHeadings(reporter), onlyChecks)
        : SYSEXIT.ok;
    const checked = writeTarget(true);
    if (checked !== SYSEXIT.ok) return checked;
    if (command.dryRun) return printPlans(plans, target === null, context);
    storeDeployKey();
    rememberDestinations(plans.map(({ server }) => [server.address, server.label]));
    const options: ApplyOptions = {
      version,
      waitMs: command.waitMs,
      report: (server, step, message) => reportStep(reporter, server.label, step, message),
      onFirstChange: () => (hasChanged = true),
      onKeyStored() {
        if (writeTarget(false) !== SYSEXIT.ok) fail("local_disk", null, "the project file was not written");
      },
    };
    await applyPlans(plans, options);
    for (const shell of shells) shell.close();
    const moved = replaceKnownKeys(
      plans.flatMap(({ server }) => server.names),
      [prepared.fingerprint],
    );
    if (moved.length > 0)
      reporter.note(`Replaced the earlier cluster key of ${moved.join(", ")} in known_clusters.`);
    return await checkCluster(command, target?.name ?? command.name ?? DEFAULT_TARGET, prepared, context);
  } catch (error) {
    if (!(error instanceof SetupFailure)) throw error;
    for (const { reason, host, message } of error.faults)
      reporter.error(
        reason,
        printable(host === null ? message : `${host}: ${message}`),
        host === null ? {} : { host },
      );
    reporter.note(
      hasChanged
        ? "Setup is incomplete. Fix the cause, and run the same command again to continue."
        : "Nothing was changed.",
    );
    return SYSEXIT_BY_REASON[error.faults[0]?.reason ?? "bug"];
  } finally {
    for (const shell of shells) shell.close();
  }
}

function loadTarget(name: string | null): SelectedTarget | null {
  const found = findOptionalTarget(name ?? (process.env["CIRUELA_TARGET"] || null), process.cwd());
  if (!found.ok)
    throw new SetupFailure(
      found.detail.split("\n").map((message) => ({ reason: "project", host: null, message })),
    );
  return found.value;
}

function checkArguments({ hosts, port, source, path }: SetupCommand, target: SelectedTarget | null): void {
  if (port !== DEFAULT_PORT) fail("usage", null, `setup supports only port ${DEFAULT_PORT}: remove --port`);
  if (target === null && hosts.length === 0)
    fail(
      "usage",
      null,
      "no host given, and no target of ciruela.yaml names a cluster; see `ciruela setup --help`",
    );
  const isOtherSource = source !== null && resolve(source) !== resolve(target?.source ?? source);
  if (target !== null && (isOtherSource || (path !== null && path !== target.destination)))
    fail(
      "project",
      null,
      `the target ${target.name} has another source or destination: edit ${target.file}, or choose a new name with --target`,
    );
}

async function prepare(
  command: SetupCommand,
  target: SelectedTarget | null,
  { reporter, version }: CommandContext,
  shells: RemoteShell[],
): Promise<Prepared> {
  const programs = findPrograms(command.programFiles, version);
  const givenKeys = await readGivenKeys(command.deployKeyFiles);
  const fingerprints = target?.cluster?.split(" ") ?? [];
  const onInspected = (machine: Machine): void =>
    reportStep(reporter, machine.label, "inspect", describeMachine(machine));
  const machines = await discoverMachines(
    {
      hosts: command.hosts,
      entryPoints: target?.hosts ?? [],
      fingerprints,
      locks: !command.dryRun,
      onInspected,
    },
    shells,
  );
  checkMachines(machines);
  const members = machines.filter(isMember);
  const donor = members.find(({ state }) => state.pending === null) ?? members[0];
  if (donor === undefined && target !== null && fingerprints.length > 0)
    fail(
      "two_clusters",
      null,
      `no host has the cluster key of the target ${target.name}: to found a new cluster, remove the target from ${target.file}, or choose a new name with --target`,
    );
  const probes = await probeNames(
    machines,
    machines.flatMap(({ names }) => names),
  );
  const servers = await chooseAddresses(machines, probes);
  checkNetwork(servers, probes, ({ state }) => state.isRunning && state.isPortOpen && state.pending === null);
  const keys =
    donor === undefined
      ? await chooseDeployKeys(command.identity ?? target?.identity ?? null, givenKeys)
      : null;
  const configuration =
    donor?.state.configuration ??
    createConfiguration(target?.destination ?? command.path ?? DEFAULT_PATH, keys?.lines ?? []);
  requireListedKeys(givenKeys, configuration);
  const plans = planSetup(servers, { version, programs, upgrades: command.upgrades, configuration });
  await checkDirectories(plans, configuration);
  const created = keys?.created ?? null;
  for (const line of keys?.lines.slice(created === null ? 0 : 1) ?? [])
    reporter.note(printable(`Deploy key: ${line}`));
  if (created !== null)
    reporter.note(printable(`Deploy key: a new one in ${created.file}, because you have no Ed25519 key`));
  const [key] = parseClusterKeys(KEY_FILE, configuration.get(KEY_FILE)?.content ?? Buffer.alloc(0)).keys;
  assert(key !== undefined, "the configuration has a cluster key");
  return { plans, probes, fingerprint: key.id, storeDeployKey: () => created?.store() };
}

function checkDirectories(plans: readonly Plan[], configuration: Configuration): Promise<void> {
  return forAll(plans, async ({ server: { shell, label }, configure }) => {
    if (configure.length === 0) return;
    const found = await shell.run("inspect the directories", [
      "find_foreign",
      "/var/lib/ciruela",
      ...rootsOf(configuration),
    ]);
    const describe = (path: string): string =>
      `${path} is not empty, and belongs to another user than ciruela: move its content away`;
    failIfAny(
      found
        .split("\n")
        .flatMap((path) =>
          path === "" ? [] : [{ reason: "unsuitable_host", host: label, message: describe(path) }],
        ),
    );
  });
}

function targetOf(
  command: SetupCommand,
  { plans, fingerprint }: Prepared,
): Parameters<typeof initProject>[0] {
  return {
    name: command.name ?? (process.env["CIRUELA_TARGET"] || DEFAULT_TARGET),
    hosts: plans.map(({ server }) => server.address),
    cluster: fingerprint,
    identity: command.identity,
    source: command.source ?? ".",
    path: command.path ?? DEFAULT_PATH,
    port: DEFAULT_PORT,
    exclude: [],
    executable: [],
    retain: [],
    confirm: null,
    proxy: null,
  };
}

/** Omits the summary of `init`, whose advice would come before the servers have started. */
function withOnlyHeadings(reporter: Reporter): Reporter {
  return {
    ...reporter,
    data: (line, object) =>
      object === null ? undefined : reporter.data(line?.replace(/:$/, ".") ?? null, object),
  };
}

function describeMachine(machine: Machine): string {
  const { cpu, version, pending } = machine.state;
  const role = isMember(machine)
    ? `member${pending === null ? "" : `, with an unfinished ${pending}`}`
    : "new";
  return `${role}, ${cpu}${version === "" ? "" : `, release ${version}`}`;
}

function reportStep(reporter: Reporter, host: string, step: StepName, text: string): void {
  const message = printable(text);
  reporter.note(`${host}: ${message}`, jsonObject("setup_step", { host, step, message }));
}

function printPlans(
  plans: readonly Plan[],
  writesTarget: boolean,
  { reporter, version }: CommandContext,
): number {
  for (const { server, operation, program, configure, newPeers } of plans) {
    const actions = [
      ...(program === null ? [] : [`install ${version} from ${program.name}`]),
      ...(configure.length === 0 ? [] : [`configure it as ${server.address}`]),
      ...(operation === null ? [] : [operation === "join" ? "start the server" : "restart the server"]),
      ...(newPeers.length === 0 ? [] : [`add ${newPeers.join(", ")} to peers.txt`]),
    ];
    const fields = {
      host: server.label,
      address: server.address,
      operation,
      install: program === null ? null : version,
      new_peers: newPeers,
    };
    const line = `${server.label}: ${actions.length === 0 ? "nothing to do" : `would ${actions.join(", ")}`}`;
    reporter.data(printable(line), jsonObject("setup_plan", fields));
  }
  reporter.note(
    `${writesTarget ? "Setup would also write the target to ciruela.yaml. " : ""}Nothing was changed.`,
  );
  return SYSEXIT.ok;
}

async function checkCluster(
  command: SetupCommand,
  name: string,
  { plans, probes, fingerprint }: Prepared,
  context: CommandContext,
): Promise<number> {
  const { reporter } = context;
  const target = loadTarget(name) ?? fail("project", null, `ciruela.yaml has no target ${name}`);
  const identity = command.identity ?? target.identity;
  let isPortClosed = false;
  const data: Reporter["data"] = (line, object) => {
    const { check, remedy } = (object ?? {}) as Partial<JsonFields<"check">>;
    isPortClosed ||= (check === "tcp" || check === "udp") && remedy !== null;
    if (check !== "source") reporter.data(line, object);
  };
  const status = await runDoctor(
    {
      ...command,
      identityFiles: identity === null ? [] : [identity],
      identityVariables: [],
      cluster: target.cluster ?? fingerprint,
      deadlineMs: DOCTOR_DEADLINE_MS,
      strict: false,
      path: null,
      entryPoints: target.hosts,
      proxy: target.proxy ?? undefined,
      // The source need not exist before the first build.
      project: { ...target, source: null, destination: null, ownDestination: target.destination },
    },
    { ...context, reporter: { ...reporter, data } },
    plans.map(({ server }) => server.machineId),
  );
  const servers = plans.map(({ server }) => server);
  for (const server of isPortClosed ? servers : [])
    reporter.note(
      printable(
        `${server.label}: if port ${DEFAULT_PORT} is closed here, ${adviseFirewall(server, sourcesOf(server, servers, probes))}`,
      ),
    );
  const option = command.name === null ? "" : ` --target ${name}`;
  const outcome = `The cluster has ${pluralise(plans.length, "server")}`;
  reporter.note(
    status === SYSEXIT.ok
      ? `${outcome}. Deploy with \`ciruela sync${option}\`.`
      : `${outcome}, but a check has failed. Fix it, and run \`ciruela doctor${option}\`.`,
  );
  return status;
}
