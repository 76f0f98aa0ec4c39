/** Parses the command line of `npm run interop`. */
import { parseArgs } from "node:util";
import { COMPILED_ADAPTERS } from "../../support/ensure-built.ts";
import { ROLES, type InteropRole } from "./harness/roles.ts";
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

Runs a table of rows against servers and a client by their commands alone. Ours, as built here, in every role that no
option gives to another.

  --server CMD         the first kind of server
  --other-server CMD   the second kind
  --client CMD         the client
  --ours ROLE          the command given for ROLE (server, other-server, client) has our features too; repeatable
  --only ROW           only this row, or the rows that begin so (page-*); repeatable
  --list               print the rows and what they need, run nothing
  --plant              break each row in turn, and fail when one stays green
  --json               one object a row on stdout, and one of type summary
  --netns              a network namespace a server, instead of addresses of the loopback network (root, ip)
  --mixed              each server has a key file of the same cluster, which older ones do not read
  --jobs N             rows at a time, 2 by default

CMD is split into words as by a shell; quotes may stand around spaces, and nothing is expanded.
In it, a server has {config} {db} {dir} {ip} {port} {machine_id} {hostname}, and a client {port} {key} {args} {hosts} {dir}.
{args} is the client's command with its options, {hosts} its entry points: where the template leaves them out they go to
its end, and without {key} a file of a private key is given by -i. A 0.6.12 of the original runs with

  --server 'ciruela-server ${SERVER_OPTIONS}'
  --client 'ciruela --port {port}'

Exit status: 0 no row failed (skipped rows are counted, not judged); 1 a row failed, or stayed green under --plant; 64 a
wrong option.
`;

/**
 * Adds commands for the first release, whose executables are in the directory `programs`. Its servers log at debug
 * level, which includes dropped packets.
 */
export function withFirstRelease(commands: RoleCommands, programs: string): RoleCommands {
  const templateOf = (role: InteropRole, text: string): CommandTemplate => {
    const parsed = parseTemplate(role, text, false);
    if (typeof parsed === "string") throw new Error(parsed);
    return parsed;
  };
  return {
    ...commands,
    "first-server": templateOf("server", `env CIRUELA_LOG=debug ${serverTemplateIn(programs)}`),
    "first-client": templateOf("client", clientTemplateIn(programs)),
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
