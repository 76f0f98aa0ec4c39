/** Loads, checks and writes the target of `ciruela.yaml` that `setup` uses. */
import { resolve } from "node:path";
import type { Fault } from "../../../kernel/client/setup/fault.ts";
import { keyOf, type VPath } from "../../../kernel/core/model/ids.ts";
import { DEFAULT_PORT } from "../../client/input/hosts.ts";
import { findOptionalTarget } from "../../client/project/find-target.ts";
import type { SelectedTarget } from "../../client/project/target.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { DATA_DIRECTORY } from "../../daemon/commands/init/default-files.ts";
import { initProject } from "../project/init-project.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import type { Route } from "./client-route.ts";
import { fail, failIfAny, SetupFailure } from "./failure.ts";
import type { ConnectedServer } from "./machine.ts";
import { promptFor, warn } from "./progress.ts";
import { baseDirectoriesOf } from "./server-layout.ts";
import type { Session, SetupCommand } from "./session.ts";

export const DEFAULT_PATH = "/site/current" as VPath;

export type NewTarget = Route & { readonly cluster: string; readonly path: VPath };

export function loadTarget(name: string | null): SelectedTarget | null {
  const found = findOptionalTarget(name, process.cwd());
  if (!found.ok)
    throw new SetupFailure(
      found.detail.split("\n").map((message) => ({ reason: "project", host: null, message })),
    );
  return found.value;
}

export function checkArguments(
  { hosts, port, source, path }: SetupCommand,
  target: SelectedTarget | null,
): void {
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

/** Adds the session's target if it is missing. With `onlyChecks`, it only fails if that is impossible. */
export function writeTarget(
  session: Session,
  { servers, proxy, cluster, path }: NewTarget,
  onlyChecks = false,
): void {
  const { command, name, reporter } = session;
  // Another setup may have written the target while this one waited for the hosts.
  session.target = loadTarget(name);
  if (session.target !== null) return;
  const faults: Fault[] = [];
  const error: Reporter["error"] = (code, message) =>
    void faults.push({ reason: code === "usage" ? code : "project", host: null, message });
  // The advice in the summary of `init` would come before the servers have started.
  const data: Reporter["data"] = (line, object) =>
    object === null ? undefined : reporter.data(line?.replace(/:$/, ".") ?? null, object);
  const hosts = servers.map(({ client }) => client);
  const defaults = { port: DEFAULT_PORT, exclude: [], executable: [], retain: [], confirm: null };
  const target = {
    ...defaults,
    name,
    hosts,
    cluster,
    proxy,
    path,
    identity: command.identity,
    source: command.source ?? ".",
  };
  const status = initProject(target, { ...reporter, error, data }, onlyChecks);
  failIfAny(faults);
  if (status !== SYSEXIT.ok) fail("local_disk", null, "the project file was not written");
  session.target = loadTarget(name);
}

/** Keeps the first `sync` of a second project from replacing the site of the first by accident. */
export async function confirmDefaultPath(
  path: VPath,
  members: readonly ConnectedServer[],
  { command, target, reporter }: Session,
): Promise<void> {
  if (target !== null || command.path !== null) return;
  const hasPath = async ({ shell, state }: ConnectedServer): Promise<boolean> => {
    const base = baseDirectoriesOf(state.files).find(({ name }) => name === keyOf(path));
    return (
      base !== undefined &&
      (await shell.attempt(["test", "-e", base.roots[0] + path.slice(base.name.length + 1)])).ok
    );
  };
  if (!(await Promise.all(members.map(hasPath))).includes(true)) return;
  const cause = `${path} is already in use, and \`ciruela sync\` in this project would replace it`;
  const prompt = command.yes || command.dryRun ? undefined : promptFor(command);
  if (prompt === undefined)
    warn(
      reporter,
      "path_in_use",
      `${cause}: if it belongs to another project, change \`destination\` in ciruela.yaml`,
    );
  else if (!(await prompt(`${cause}. Use it anyway?`)))
    fail("unconfirmed_edit", null, `${path} is in use: give another path with --dir`);
}
