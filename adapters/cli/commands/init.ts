/** `ciruela init`: writes the project file, or adds a target to it. */
import { Argument } from "commander";
import { errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { defineCommand } from "../command.ts";
import { EXIT, SYSEXIT, SYSEXIT_BY_REASON } from "../session/exit-status.ts";
import { parseEntryPoints } from "../args/hosts.ts";
import {
  EXCLUDE_OPTION,
  EXECUTABLE_OPTION,
  flag,
  optional,
  type OptionValues,
  parseConfirmCount,
  parseTargetName,
  withDefault,
  RETAIN_OPTION,
} from "../args/options.ts";
import { combineResults, parseDirOption } from "../args/path-arguments.ts";
import { parseProxyUrl } from "../../net/proxy/proxy-url.ts";
import { CONFIRM_PLACEHOLDER } from "../../client/input/values.ts";
import { parseDestination } from "../../client/input/paths.ts";

const OPTIONS = {
  source: withDefault(".", "-s, --source <DIR>", "directory to deploy, inside this directory", String),
  dir: withDefault("/site/current", "-d, --dir <PATH>", "path on the servers", String),
  cluster: optional(
    "--cluster <FINGERPRINT|FILE>",
    "fingerprint of the cluster key, which may be read from FILE (default: $CIRUELA_CLUSTER, or the key that the hosts present)",
  ),
  identity: optional("-i, --identity <FILE>", "private key to sign with (default: each user's own keys)"),
  name: withDefault("production", "--target <NAME>", "name of the new target", parseTargetName),
  exclude: EXCLUDE_OPTION,
  executable: EXECUTABLE_OPTION,
  retain: RETAIN_OPTION,
  confirm: optional(
    `--confirm <${CONFIRM_PLACEHOLDER}>`,
    "servers that must confirm a deployment (default: auto for two hosts in a new file, otherwise majority)",
    parseConfirmCount,
  ),
  proxy: optional(
    "--proxy <URL>",
    "proxy through which to connect: ssh://[USER@]HOST, or an HTTP URL without credentials",
  ),
  json: flag("--json", "print one JSON object per line on stdout; the last one has the type `result`"),
};

export default defineCommand({
  argument: new Argument("[HOST...]", "servers of one cluster; a command works if any of them responds"),
  options: OPTIONS,
  common: ["--source", "--dir", "--cluster", "--identity", "--target"],
  examples: [
    "ciruela init -s build -d /site/current web1 web2 web3",
    "ciruela init --target staging -s build -d /site/staging web1",
  ],
  remarks: [
    "The client writes ciruela.yaml in the current directory. In that directory and below it, a command that names no host uses the file, so `ciruela sync`, `ciruela status` and `ciruela rollback` need no arguments. The file contains no secrets: commit it with your project.",
    "Without --cluster, the client connects to the hosts, and pins their cluster key in the file. Verify the fingerprint with the cluster's operator.",
    "The new target excludes .git, .env and .env.* from deployments. Without --retain, it retains the hashed assets of Vite, Astro, SvelteKit, Nuxt, Next.js or Create React App, if the source is the output of one of them. A new file gets `on-ambiguity: refuse`, and `confirm: auto` for two hosts, which clients before 1.0.0-alpha.4 reject. If the file exists, the client adds the target to it, and never changes an existing target. See docs/reference/project-file.md.",
  ],
  statuses: {
    [SYSEXIT.ok]: "the file has the target",
    [SYSEXIT.usage]: "an option, host or path is invalid",
    [SYSEXIT.unreachable]: "the hosts have different cluster keys, or CI is set and their key is unknown",
    [SYSEXIT.bug]: "internal error: please report it",
    [SYSEXIT.local]: "the file or stdout could not be written",
    [SYSEXIT.config]: "the existing project file is invalid, or has a different target of this name",
    [EXIT.hungUp]: "interrupted by SIGHUP, SIGINT or SIGTERM",
  },
  parse,
  async run(command, { reporter }) {
    const { initProject } = await import("../project/init-project.ts");
    const status = initProject(command, reporter, true);
    if (status !== SYSEXIT.ok) return status;
    const cluster = await (await import("../project/fetch-fingerprint.ts")).chooseFingerprint(
      command,
      reporter,
    );
    return cluster.ok
      ? initProject({ ...command, cluster: cluster.value }, reporter)
      : SYSEXIT_BY_REASON[cluster.code];
  },
});

function parse({ dir, proxy }: OptionValues<typeof OPTIONS>, hosts: readonly string[]) {
  const url = proxy === null ? okResult(null) : parseProxyUrl(proxy);
  if (!url.ok) return errorResult("see_help", `--proxy ${url.detail}`);
  if (url.value !== null && url.value.credentials !== null)
    return errorResult(
      "usage",
      "--proxy contains credentials: keep them in CIRUELA_PROXY, not in the project",
    );
  return combineResults({ hosts: parseEntryPoints(hosts), path: parseDirOption(dir, parseDestination) });
}
