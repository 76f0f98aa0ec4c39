/** Parses the command line of `npm run interop`. */
import { parseArgs } from "node:util";
import { COMPILED_ADAPTERS } from "../../support/ensure-built.ts";
import { ROLES, type InteropRole, type ReleaseName } from "./harness/roles.ts";
import { type RoleCommands, parseTemplate, type CommandTemplate } from "./harness/command-template.ts";
import { throwUsageError, parseWholeNumber } from "../../support/script-arguments.ts";

export type InteropOptions = {
  readonly commands: RoleCommands;
  /** Row IDs to run; a trailing `*` matches a prefix. An empty list selects all rows. */
  readonly only: readonly string[];
  readonly list: boolean;
  readonly plant: boolean;
  readonly json: boolean;
  readonly netns: boolean;
  readonly mixed: boolean;
  readonly jobs: number;
};

const SERVER_OPTIONS =
  "-c {config} --db-dir {db} --host {ip} --port {port} --override-machine-id {machine_id} --override-hostname {hostname}";
const serverTemplateIn = (programs: string): string =>
  `"${process.execPath}" "${programs}/daemon/main.js" ${SERVER_OPTIONS}`;
const clientTemplateIn = (programs: string): string =>
  `"${process.execPath}" "${programs}/cli/main.js" --port {port}`;
const DEFAULT_COMMANDS: Readonly<Record<InteropRole, string>> = {
  server: serverTemplateIn(COMPILED_ADAPTERS),
  "other-server": serverTemplateIn(COMPILED_ADAPTERS),
  client: clientTemplateIn(COMPILED_ADAPTERS),
};
const JOBS_MAX = 16;

export const HELP = `npm run interop [-- OPTIONS]

Runs a table of black-box tests (rows) against two kinds of server and a client, each given as a command. A role without
a command uses the build in this checkout.

  --server CMD         command for the first kind of server
  --other-server CMD   command for the second kind of server
  --client CMD         command for the client
  --ours ROLE          the command for ROLE (server, other-server, client) also supports our features; repeatable
  --only ROW           run only this row, or the rows with this prefix (page-*); repeatable
  --list               list the rows and their requirements without running them
  --plant              inject a fault into each row, and fail if a row still passes
  --json               print one JSON object per row on stdout, then one of type summary
  --netns              give each server a network namespace instead of a loopback address (needs root and ip)
  --mixed              give every server the same cluster key file, which older servers ignore
  --jobs N             number of rows to run in parallel (default: 2)

CMD is split into words as in a shell: quotes protect spaces, but nothing is expanded.
Server commands can use {config} {db} {dir} {ip} {port} {machine_id} {hostname}; client commands can use {port} {key}
{args} {hosts} {dir}. {args} is the client's subcommand with its options, and {hosts} is its entry points. Both are appended
if the template omits them. Without {key}, the private key file is passed with -i. To test the original 0.6.12, use

  --server 'ciruela-server ${SERVER_OPTIONS}'
  --client 'ciruela --port {port}'

Exit status: 0 no row failed (skipped rows are counted but do not fail); 1 a row failed, or still passed under --plant;
64 usage error.
`;

/**
 * Adds commands for an earlier release, whose executables are in the directory `programs`. Its servers log at debug
 * level, which includes dropped packets.
 */
export function withRelease(commands: RoleCommands, release: ReleaseName, programs: string): RoleCommands {
  const templateOf = (role: InteropRole, text: string): CommandTemplate => {
    const parsed = parseTemplate(role, text, false);
    if (typeof parsed === "string") throw new Error(parsed);
    return parsed;
  };
  return {
    ...commands,
    [`${release}-server`]: templateOf("server", `env CIRUELA_LOG=debug ${serverTemplateIn(programs)}`),
    [`${release}-client`]: templateOf("client", clientTemplateIn(programs)),
  };
}

export function parseOptions(args: readonly string[]): InteropOptions {
  const { values } = parseArgs({
    args: [...args],
    options: {
      server: { type: "string" },
      "other-server": { type: "string" },
      client: { type: "string" },
      ours: { type: "string", multiple: true, default: [] },
      only: { type: "string", multiple: true, default: [] },
      list: { type: "boolean", default: false },
      plant: { type: "boolean", default: false },
      json: { type: "boolean", default: false },
      netns: { type: "boolean", default: false },
      mixed: { type: "boolean", default: false },
      jobs: { type: "string", default: "2" },
    },
  });
  const jobs =
    parseWholeNumber(values.jobs, 1, JOBS_MAX) ??
    throwUsageError(`--jobs takes a number from 1 to ${JOBS_MAX}`);
  const unknownRole = values.ours.find((name) => !ROLES.some((role) => role === name));
  if (unknownRole !== undefined) throwUsageError(`--ours ${unknownRole}: there are ${ROLES.join(", ")}`);
  const commands: Partial<Record<InteropRole, CommandTemplate>> = {};
  for (const role of ROLES) {
    const given = values[role];
    const foreign = given !== undefined && !values.ours.includes(role);
    const template = parseTemplate(role, given ?? DEFAULT_COMMANDS[role], foreign);
    if (typeof template === "string") throwUsageError(`--${role}: ${template}`);
    commands[role] = template;
  }
  const { only, list, plant, json, netns, mixed } = values;
  return { commands: commands as RoleCommands, only, list, plant, json, netns, mixed, jobs };
}
