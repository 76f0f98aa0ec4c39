/** Implements `ciruela setup`: discover, check, plan, apply, write the project file, and run `doctor`. */
import { resolve } from "node:path";
import { DATA_DIRECTORY } from "../../daemon/commands/init/default-files.ts";
import { DEFAULT_PORT } from "../../client/input/hosts.ts";
import { findOptionalTarget } from "../../client/project/find-target.ts";
import type { SelectedTarget } from "../../client/project/target.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { printable } from "../../client/report/text-formatting.ts";
import type { CommandContext } from "../command.ts";
import { initProject } from "../project/init-project.ts";
import { SYSEXIT, SYSEXIT_BY_REASON } from "../session/exit-status.ts";
import { type ApplyOptions, applyPlans } from "./apply.ts";
import { fail, SetupFailure } from "./failure.ts";
import { checkCluster } from "./final-check.ts";
import { rememberDestinations, replaceKnownKeys } from "./local-records.ts";
import { aliasesOf } from "./network-check.ts";
import { DEFAULT_PATH, prepare, type Prepared, type SetupCommand } from "./prepare.ts";
import { printPlans, reportStep } from "./progress.ts";
import type { RemoteShell } from "./remote-shell.ts";

const DEFAULT_TARGET = "production";

export async function runSetup(command: SetupCommand, context: CommandContext): Promise<number> {
  const { reporter, version } = context;
  const shells: RemoteShell[] = [];
  let hasChanged = false;
  const noteInterruption = (): void => {
    if (hasChanged) reporter.note("Setup is incomplete. Run the same command again to continue.");
  };
  process.once("exit", noteInterruption); // A signal ends the process at once.
  try {
    const requested = command.name ?? (process.env["CIRUELA_TARGET"] || null);
    const target = loadTarget(requested);
    const name = target?.name ?? requested ?? DEFAULT_TARGET;
    checkArguments(command, target);
    const prepared = await prepare(command, target, context, shells);
    const { plans, storeDeployKey } = prepared;
    // Another setup may have written the target while this one waited for the hosts.
    const writeTarget = (onlyChecks: boolean): number =>
      loadTarget(requested) === null
        ? initProject(targetOf(command, name, prepared), withOnlyHeadings(reporter), onlyChecks)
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
      plans.flatMap(({ server }) => aliasesOf(server, prepared.probes)),
      [prepared.fingerprint],
    );
    if (moved.length > 0)
      reporter.note(`Replaced the earlier cluster key of ${moved.join(", ")} in known_clusters.`);
    const written = loadTarget(name) ?? fail("project", null, `ciruela.yaml has no target ${name}`);
    return await checkCluster(command, written, prepared, context);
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
    process.off("exit", noteInterruption);
    for (const shell of shells) shell.close();
  }
}

function loadTarget(name: string | null): SelectedTarget | null {
  const found = findOptionalTarget(name, process.cwd());
  if (!found.ok)
    throw new SetupFailure(
      found.detail.split("\n").map((message) => ({ reason: "project", host: null, message })),
    );
  return found.value;
}

function checkArguments({ hosts, port, source, path }: SetupCommand, target: SelectedTarget | null): void {
  if (port !== DEFAULT_PORT) fail("usage", null, `setup supports only port ${DEFAULT_PORT}: remove --port`);
  if (path?.startsWith(`${DATA_DIRECTORY}/`) === true)
    fail(
      "usage",
      null,
      `--dir is a path in the cluster, not on a disk: use ${path.slice(DATA_DIRECTORY.length)}, which the servers store in ${path}`,
    );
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

function targetOf(
  command: SetupCommand,
  name: string,
  { plans, fingerprint }: Prepared,
): Parameters<typeof initProject>[0] {
  return {
    name,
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
