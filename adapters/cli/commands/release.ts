/**
 * `ciruela release`: cancels a version that is not yet live on every server (`stop`), or redeploys a rejected or
 * cancelled version (`retry`).
 */
import { okResult, errorResult } from "../../../kernel/core/base/result.ts";
import { chooseCanarySteps } from "../../client/input/canary-steps.ts";
import { defineCommand, type ParsedCommand } from "../command.ts";
import { EXIT, EXIT_BY_ERROR, LEGACY_STATUSES } from "../session/exit-status.ts";
import { withSigningKeys } from "../session/load-credentials.ts";
import { combineResults, parseDirOption } from "../args/path-arguments.ts";
import { parseSingleCluster } from "../args/hosts.ts";
import {
  flag,
  ONE_CLUSTER_OPTIONS,
  optional,
  PLAIN_OPTION,
  trustedKeysOption,
  type OptionValues,
  parseImageIdPrefix,
  parseCanarySteps,
} from "../args/options.ts";
import { runPathCommand } from "../workflows/path-command.ts";

const SUBCOMMANDS = ["stop", "retry"] as const;
const OPTIONS = {
  ...ONE_CLUSTER_OPTIONS,
  to: optional(
    "--to <VERSION>",
    "with `retry`, the image ID or commit to retry (default: the last version that was rejected or cancelled)",
    parseImageIdPrefix,
  ),
  canary: optional(
    "--canary <STEPS>",
    "with `retry`, roll out in steps, as `sync --canary` does (default: all servers at once)",
    parseCanarySteps,
  ),
  trustedKeys: trustedKeysOption("require the target version to be signed by a key in FILE"),
  dryRun: flag("--dry-run", "show what would happen without changing anything"),
  plain: PLAIN_OPTION,
};
type ReleaseCommand = ParsedCommand<typeof OPTIONS, typeof parse>;

export default defineCommand({
  usage: "[options] stop|retry [-d PATH] [--] [HOST...]",
  options: OPTIONS,
  common: ["--dir", "--identity", "--dry-run"],
  examples: [
    "ciruela release stop -d /site/current web1",
    "ciruela release retry -d /site/current web1",
    "ciruela release retry -d /site/current --canary 1,all web1",
  ],
  remarks: [
    "`stop` cancels a version that is not yet live on every server, because it is still replicating, being checked by a hook or running on canaries. After `stop`, servers that had activated the cancelled version return to the previous version, and the other servers stay on the previous version. A path's first version stays on the canaries that have activated it. `ciruela rollback` skips cancelled versions.",
    "`retry` deploys a version again after it was rejected by a `check` hook or cancelled. `retry` does not need your local files, but at least one server must still have the version. Servers keep a rejected or cancelled version only if `keep-versions` is set in server.yaml.",
    "`retry` does not repeat the steps of a failed canary rollout: it deploys to all servers at once, with a warning that shows the --canary option for those steps.",
    "Both `stop` and `retry` need your deploy key. Neither `stop` nor `retry` needs local files.",
  ],
  statuses: {
    ...LEGACY_STATUSES,
    [EXIT.ok]:
      "enough servers have the previous version or a first rollout was halted (`stop`), or enough have the retried version (`retry`): `stop` follows the rules of `sync`, and `retry` does not wait for servers that are down once the voters have decided it; with `--dry-run`, the plan was printed",
    [EXIT.destination]: "the `--dir` path is invalid",
    [EXIT.upload]:
      "there is nothing to stop or retry, no server has the version to deploy, that version is signed by a revoked or untrusted key, a server rejected the version, no server responded, or the deadline passed",
  },
  uploads: true,
  exits: EXIT_BY_ERROR,
  locateHosts(_, words) {
    const args = words.filter((word) => word !== "--");
    return args.length === 0 ? null : { before: args.slice(0, 1), hosts: args.slice(1) };
  },
  parse,
  run: withSigningKeys<ReleaseCommand>(runPathCommand),
});

function parse({ dir, to, canary }: OptionValues<typeof OPTIONS>, args: readonly string[]) {
  const [verb, ...hosts] = args.filter((arg) => arg !== "--");
  const wanted = SUBCOMMANDS.find((each) => each === verb);
  if (wanted === undefined)
    return errorResult(
      "see_help",
      "missing subcommand: use `ciruela release stop` or `ciruela release retry`",
    );
  if (wanted === "stop" && (canary !== null || to !== null))
    return errorResult("see_help", "--canary and --to apply only to `release retry`");
  return combineResults({
    intent: okResult(wanted),
    canary: okResult(chooseCanarySteps(canary)),
    path: parseDirOption(dir),
    clusters: parseSingleCluster(hosts),
  });
}
