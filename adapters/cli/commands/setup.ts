/** `ciruela setup`: installs, extends or upgrades a closed cluster over SSH. */
import { Argument } from "commander";
import { okResult } from "../../../kernel/core/base/result.ts";
import { parseDestination } from "../../client/input/paths.ts";
import { flag, optional, parseTargetName, periodParser, repeated, withDefault } from "../args/options.ts";
import { parseDirOption } from "../args/path-arguments.ts";
import { defineCommand } from "../command.ts";
import { EXIT, SYSEXIT } from "../session/exit-status.ts";
import { type HostArgument, parseHostArgument } from "../setup/host-argument.ts";

const DAY_MS = 86_400_000;

export default defineCommand({
  argument: new Argument(
    "[HOST...]",
    "a machine to set up, as [USER@]NAME[=ADDRESS]: ssh connects to NAME, and the other servers to ADDRESS (default: NAME, or its HostName in your SSH configuration)",
  ),
  options: {
    source: optional("-s, --source <DIR>", "directory that a new target deploys (default: .)"),
    dir: optional("-d, --dir <PATH>", "path that a new target deploys to (default: /site/current)"),
    name: optional(
      "--target <NAME>",
      "target of ciruela.yaml to use or create (default: $CIRUELA_TARGET, the file's default target, or production)",
      parseTargetName,
    ),
    identity: optional(
      "-i, --identity <FILE>",
      "private key to sign deployments with; ssh does not use it (default: your own keys)",
    ),
    deployKeyFiles: repeated("--deploy-key <FILE>", "another public key that may deploy to a new cluster"),
    programFiles: repeated(
      "--install <FILE>",
      "executable or Debian package of this release, to install instead of this program",
    ),
    upgrades: flag("--no-upgrade", "leave the servers that run an older release as they are"),
    waitMs: withDefault(
      "10min",
      "--wait <DUR>",
      "time that each server may take to start and to catch up",
      periodParser(DAY_MS, "1 day"),
    ),
    dryRun: flag("--dry-run", "check the hosts and print the plan, but change nothing"),
    json: flag("--json", "print one JSON object per line on stdout; the last one has the type `result`"),
  },
  common: ["--source", "--install", "--dry-run"],
  examples: [
    "ciruela setup -s build root@web1 root@web2 root@web3",
    "ciruela setup admin@web4=10.0.0.4    # add a server",
    "ciruela setup                        # upgrade to this release",
  ],
  remarks: [
    "The client logs in with your own ssh, as root or through sudo, and checks every host before it changes any. It then installs the server as a systemd service, creates the cluster key, writes ciruela.yaml and runs `ciruela doctor`. If it is interrupted, run it again.",
    "If ciruela.yaml or a HOST belongs to a cluster, the other HOSTs join that cluster, and older members are upgraded one at a time. Every member must be reachable. The client only appends to peers.txt, and never overwrites data, keys or other configuration. See docs/install.md.",
  ],
  statuses: {
    [SYSEXIT.ok]: "the cluster is set up, or the dry run found no obstacle",
    [SYSEXIT.different]: "the cluster is set up, but a check of `doctor` failed",
    [SYSEXIT.usage]: "an option, host or path is invalid",
    [SYSEXIT.noInput]: "a file of --install cannot be read",
    [SYSEXIT.unreachable]: "SSH failed, a member is down, or the servers cannot reach each other",
    [SYSEXIT.bug]: "internal error: please report it",
    [SYSEXIT.local]: "a step failed on a host, or a local file could not be written",
    [SYSEXIT.again]: "a server did not start or catch up, or another setup is running",
    [SYSEXIT.refused]: "the client cannot become root",
    [SYSEXIT.config]: "a host, key, program or project file is unsuitable; nothing was changed",
    [EXIT.hungUp]: "interrupted by SIGHUP, SIGINT or SIGTERM",
  },
  parse({ dir }, words) {
    const hosts: HostArgument[] = [];
    for (const word of new Set(words.filter((each) => each !== "--"))) {
      const host = parseHostArgument(word);
      if (!host.ok) return host;
      hosts.push(host.value);
    }
    const path = dir === null ? okResult(null) : parseDirOption(dir, parseDestination);
    return path.ok ? okResult({ hosts, path: path.value }) : path;
  },
  async run(command, context) {
    return (await import("../setup/run-setup.ts")).runSetup(command, context);
  },
});
