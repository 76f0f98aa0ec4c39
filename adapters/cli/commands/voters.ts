/** `ciruela voters`: shows or changes the servers that decide the conditional changes of a base directory. */
import {
  createVotersClient,
  step,
  type VotersView,
  wakeAt,
} from "../../../kernel/client/voters/voters-client.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import { errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { keyOf, parseVPath, type VPath } from "../../../kernel/core/model/ids.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { now } from "../../runtime/clock.ts";
import { parseEntryPoints } from "../args/hosts.ts";
import { accessOptions, deadlineOption, dirOption, type OptionValues } from "../args/options.ts";
import { combineResults, invalidDirError } from "../args/path-arguments.ts";
import { type CommandContext, defineCommand, type ParsedCommand } from "../command.ts";
import {
  formatObstacle,
  printResetWarning,
  printVotersResult,
  type VotersOutcome,
} from "../output/notices/voters-result.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import { DEFAULT_STATUSES, SYSEXIT } from "../session/exit-status.ts";
import { withClusterAccess, withRecordKeys } from "../session/load-credentials.ts";

/** The arguments of each subcommand that precede the hosts. */
const SUBCOMMANDS = [
  { name: "list", action: "list", operands: [] },
  { name: "init", action: "init", operands: [] },
  { name: "add", action: "change", operands: ["SERVER"] },
  { name: "remove", action: "change", operands: ["SERVER"] },
  { name: "replace", action: "change", operands: ["OLD", "NEW"] },
  { name: "reset", action: "reset", operands: [] },
] as const;
const OPTIONS = {
  ...accessOptions("sign and authenticate to closed clusters with"),
  deadlineMs: deadlineOption("30min"),
  dir: dirOption(
    "base directory, such as /site, or a path in it (default without HOST: the target's destination)",
  ),
};
type VotersArguments = ParsedCommand<typeof OPTIONS, typeof parse>;

const PROGRESS_INTERVAL_MS = 2_000;

export default defineCommand({
  usage: "[options] list|init|reset|add SERVER|remove SERVER|replace OLD NEW [-d PATH] [HOST...]",
  options: OPTIONS,
  common: ["--dir", "--identity", "--json"],
  examples: [
    "ciruela voters list -d /site web1",
    "ciruela voters replace -d /site web3 web4 web1   # web4 replaces web3",
    "ciruela voters init -d /site web1 web2 web3",
  ],
  remarks: [
    "A conditional change, such as `edit` or `patch`, needs a majority of the voters of its base directory. Three or more servers choose the voters at the directory's first version. They replace them, and grow or shrink the list with the cluster, until you change the list with this command. After that, they do so only if `voter-count` is set in server.yaml.",
    "`add`, `remove` and `replace` need a majority of the current voters. SERVER, OLD and NEW are host names, addresses, machine IDs or ID prefixes. A new voter must be running and in peers.txt.",
    "`init` creates the first list, and `reset` replaces a list whose majority is permanently lost. For both, the hosts are the new voters. `reset` can lose changes that only the lost voters had, and asks for confirmation in a terminal.",
    "Every subcommand except `list` needs a key from master.key. `remove` and `replace` return once the former voters can be switched off. See docs/reference/voters.md.",
  ],
  statuses: {
    ...DEFAULT_STATUSES,
    [SYSEXIT.ok]: "the list was printed, or it is as requested and its voters are ready",
    [SYSEXIT.usage]:
      "an option, host or path is invalid, a name does not select one server, or the list would be empty or too long",
    [SYSEXIT.noInput]: "the hosts do not have the base directory",
    [SYSEXIT.unreachable]: "no host sent a usable response, or the hosts do not support this command",
    [SYSEXIT.again]:
      "a majority or a new voter is not available, or the deadline passed; the message says whether the list has changed",
    [SYSEXIT.refused]: "the servers refused your keys or the change, or you declined a reset",
  },
  locateHosts(_, words) {
    const args = words.filter((word) => word !== "--");
    // An unknown subcommand takes every argument, so that a target still supplies `--dir` and `parse` reports the mistake.
    const operands = SUBCOMMANDS.find(({ name }) => name === args[0])?.operands ?? args.slice(1);
    const count = 1 + operands.length;
    return args.length < count ? null : { before: args.slice(0, count), hosts: args.slice(count) };
  },
  parse,
  run: (command, context) =>
    command.action === "list"
      ? withClusterAccess(command, context, true, () => perform(command, context.reporter, [], context))
      : withRecordKeys(perform, "no private key was found: give a master key with -i")(command, context),
});

function parse({ dir }: OptionValues<typeof OPTIONS>, words: readonly string[]) {
  const [verb, ...args] = words.filter((word) => word !== "--");
  const subcommand = SUBCOMMANDS.find(({ name }) => name === verb);
  if (subcommand === undefined)
    return errorResult(
      "see_help",
      `${verb === undefined ? "missing subcommand" : `unknown subcommand ${quoted(verb)}`}: use one of ${SUBCOMMANDS.map(({ name }) => name).join(", ")}`,
    );
  const { name, action, operands } = subcommand;
  const hosts = args.slice(operands.length);
  if (operands.length > 0 && hosts.length === 0) {
    const problem = args.length < operands.length ? "missing argument" : "no server given";
    const readings = args.map((arg, at) => `${quoted(arg)} was read as ${operands[at]}`).join(", ");
    return errorResult(
      "see_help",
      `${problem}${readings === "" ? "" : ` (${readings})`}: use \`ciruela voters ${name} ${operands.join(" ")} HOST\``,
    );
  }
  const remove = args.slice(0, name === "remove" || name === "replace" ? 1 : 0);
  const path = parseVPath(`/${dir.replaceAll(/^\/|\/$/g, "")}`);
  return combineResults({
    action: okResult(action),
    add: okResult(
      action === "init" || action === "reset" ? hosts : args.slice(remove.length, operands.length),
    ),
    remove: okResult(remove),
    entryPoints: parseEntryPoints(hosts),
    path:
      path === null || keyOf(path) === ""
        ? invalidDirError(dir, "is not a base directory", "/site")
        : okResult(`/${keyOf(path)}` as VPath),
  });
}

async function perform(
  command: VotersArguments,
  reporter: Reporter,
  keys: readonly SigningKey[],
  context: CommandContext,
): Promise<number> {
  if (command.action === "reset") {
    const { promptOf } = await import("../session/editor-and-prompts.ts");
    const current = await runClient({ ...command, action: "list" }, context, keys);
    if (current.view === null) return printVotersResult(command, current, reporter);
    printResetWarning(command.path, current.view, reporter);
    const isConfirmed = await promptOf(command)?.(`Reset the voters to ${command.add.join(", ")}?`);
    if (isConfirmed === false)
      return reporter.fail("interrupted", "the voters were not reset", SYSEXIT.refused);
  }
  return printVotersResult(command, await runClient(command, context, keys), reporter);
}

async function runClient(
  command: VotersArguments,
  { reporter, stop }: CommandContext,
  keys: readonly SigningKey[],
): Promise<VotersOutcome> {
  const { runClientMachine } = await import("../../client/connection/client-driver.ts");
  const state = createVotersClient(command, now());
  let firstView: VotersView | null = null;
  let printed = "";
  const progress = setInterval(() => {
    const line = state.obstacle === null ? "" : formatObstacle(state.obstacle);
    if (line !== "" && line !== printed) reporter.note(`Waiting: ${line}.`);
    printed = line;
  }, PROGRESS_INTERVAL_MS);
  await runClientMachine(
    {
      step(event, at) {
        const effects = step(state, event, at);
        firstView ??= state.view;
        return effects;
      },
      wakeAt: () => wakeAt(state),
    },
    { access: command.access, features: command.features, keys, stop },
  ).finally(() => clearInterval(progress));
  assert(state.result !== null, "a client that has stopped has a result");
  return { ...state.result, firstView };
}
