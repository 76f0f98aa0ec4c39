/** `ciruela setup`: installs, configures, extends or upgrades a closed cluster over SSH. */
import { Argument } from "commander";
import { errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { parseDestination } from "../../client/input/paths.ts";
import { TOKEN_NAME } from "../../daemon/config/credentials/tokens-file.ts";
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
      "executable or Debian package to install instead of this program; one of the previous release downgrades the servers",
    ),
    upgrades: flag("--no-upgrade", "leave the servers that run an older release as they are"),
    waitMs: withDefault(
      "10min",
      "--wait <DUR>",
      "time that each server may take to start and to catch up",
      periodParser(DAY_MS, "1 day"),
    ),
    yes: flag("-y, --yes", "apply the edits of the cluster directory without asking"),
    imports: flag(
      "--import",
      "copy the servers' configuration into the cluster directory, and change no server",
    ),
    overwrites: flag(
      "--overwrite",
      "apply the cluster directory even if the servers have changes that it does not have",
    ),
    token: optional("--token <NAME>", "create a token for the dashboard, and print it on stdout"),
    metricsToken: optional(
      "--metrics-token <NAME>",
      "create a token that opens only /metrics, and print it on stdout",
    ),
    rotatesKey: flag("--rotate-key", "activate a new cluster key, and keep accepting the old one"),
    dropsOldKey: flag(
      "--drop-old-key",
      "stop accepting the old cluster key, once every client has the new one",
    ),
    dryRun: flag("--dry-run", "check the hosts and print the plan, but change nothing"),
    json: flag("--json", "print one JSON object per line on stdout; the last one has the type `result`"),
  },
  common: ["--source", "--yes", "--import", "--dry-run"],
  examples: [
    "ciruela setup -s build root@web1 root@web2 root@web3",
    "ciruela setup admin@web4=10.0.0.4    # add a server",
    "ciruela setup                        # apply an edit, or upgrade",
  ],
  remarks: [
    "The client logs in with your own ssh, as root or through sudo, and checks every host before it changes any. It then installs the server as a systemd service, creates the cluster key, writes ciruela.yaml and runs `ciruela doctor`. If it is interrupted, run it again.",
    "If ciruela.yaml or a HOST belongs to a cluster, the other HOSTs join that cluster, and older members are upgraded one at a time. Both need every member. Without --yes, they skip a pending edit, unless it removes a key, a token or a server.",
    "The cluster directory, ciruela-clusters/NAME, holds the servers, keys and settings. Edit it, run setup, and commit it, or let CI run setup --yes on each commit. The client shows the difference, asks, validates it on the servers, and reloads them. That needs a majority of the servers, but the removal of a key, a token or a dead server proceeds on every server that is reachable. See docs/cluster.md.",
  ],
  statuses: {
    [SYSEXIT.ok]:
      "the cluster is set up, and every revocation has reached every listed server, or the dry run found no obstacle",
    [SYSEXIT.different]: "the cluster is set up, but a check of `doctor` failed",
    [SYSEXIT.usage]: "an option, host or path is invalid, or an edit was not confirmed",
    [SYSEXIT.noInput]: "a file of --install cannot be read",
    [SYSEXIT.unreachable]: "SSH failed, a member is down, or the servers cannot reach each other",
    [SYSEXIT.bug]: "internal error: please report it",
    [SYSEXIT.local]: "a step failed on a host, or a local file could not be written",
    [SYSEXIT.again]:
      "a server did not start or catch up, no majority is reachable, or another setup is running",
    [SYSEXIT.refused]: "the client cannot become root",
    [SYSEXIT.config]: "a host, key, program or local file is unsuitable, or the checkout is stale",
    [EXIT.hungUp]: "interrupted by SIGHUP, SIGINT or SIGTERM",
  },
  parse({ dir, imports, overwrites, token, metricsToken, rotatesKey, dropsOldKey }, words) {
    if (
      [imports, overwrites, token !== null, metricsToken !== null, rotatesKey, dropsOldKey].filter(Boolean)
        .length > 1
    )
      return errorResult(
        "usage",
        "give only one of --import, --overwrite, --token, --metrics-token, --rotate-key and --drop-old-key",
      );
    if (![token, metricsToken].every((name) => name === null || TOKEN_NAME.test(name)))
      return errorResult(
        "usage",
        "the token's name is invalid: use up to 64 letters, digits and the characters _ . @ -",
      );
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
