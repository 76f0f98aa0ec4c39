/** `ciruela promote`: deploys a version of one path or cluster to another, without its source. */
import { errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { chooseCanarySteps } from "../../client/input/canary-steps.ts";
import { parseDestination } from "../../client/input/paths.ts";
import { parseRetention } from "../../client/input/retain.ts";
import type { SelectedTarget } from "../../client/project/target.ts";
import { entryPointsOf } from "../../client/update/cluster-tasks.ts";
import { parseSingleCluster } from "../args/hosts.ts";
import {
  CANARY_OPTION,
  EXPIRY_OPTIONS,
  flag,
  ONE_CLUSTER_OPTIONS,
  optional,
  type OptionValues,
  parseImageIdPrefix,
  PLAIN_OPTION,
  required,
  RETAIN_OPTIONS,
  trustedKeysOption,
  WITHOUT_MAJORITY_OPTION,
  ALLOW_EMPTY_OPTION,
} from "../args/options.ts";
import { combineResults } from "../args/path-arguments.ts";
import { defineCommand, type ParsedCommand } from "../command.ts";
import { promptOf } from "../session/editor-and-prompts.ts";
import { EXIT, EXIT_BY_ERROR, LEGACY_STATUSES } from "../session/exit-status.ts";
import { withSigningKeys } from "../session/load-credentials.ts";
import { runPathCommand } from "../workflows/path-command.ts";
import { openSource, pathOf, splitLocation } from "../workflows/promotion-source.ts";
import type { UploadMode } from "../../../kernel/client/upload/uploader.ts";
import { parseTest, TEST_REMARK, UNDO_OPTIONS } from "../args/undo-options.ts";
import { jobTestOf } from "../session/run-job-test.ts";

const { dir: _, ...CLUSTER_OPTIONS } = ONE_CLUSTER_OPTIONS;
const OPTIONS = {
  ...CLUSTER_OPTIONS,
  from: required(
    "--from <SOURCE>",
    "where the version is: a target of ciruela.yaml, a PATH on the destination's cluster, TARGET:PATH or HOST:PATH",
  ),
  to: required("--to <DESTINATION>", "where to deploy it: a target of ciruela.yaml, a PATH, or TARGET:PATH"),
  image: optional(
    "--version <ID>",
    "image ID or ID prefix from the source's `ciruela history` (default: its live version)",
    parseImageIdPrefix,
  ),
  append: flag(
    "--append",
    "create the destination, and fail if it already has a different version; an append-only directory requires this",
  ),
  dryRun: flag("--dry-run", "show what would change at the destination, and deploy nothing"),
  allowEmpty: ALLOW_EMPTY_OPTION,
  canary: CANARY_OPTION,
  ...UNDO_OPTIONS,
  ...RETAIN_OPTIONS,
  ...EXPIRY_OPTIONS,
  withoutMajority: WITHOUT_MAJORITY_OPTION,
  trustedKeys: trustedKeysOption(
    "require the promoted version, and any version whose files are signed again, to be signed by a key in FILE",
  ),
  plain: PLAIN_OPTION,
};
type PromoteCommand = ParsedCommand<typeof OPTIONS, typeof parse>;

export default defineCommand({
  options: OPTIONS,
  common: ["--from", "--to", "--version", "--canary", "--dry-run", "--message", "--identity"],
  examples: [
    "ciruela promote --from staging --to production",
    "ciruela promote --from staging --to production --version 3f9c --canary 1,all",
    "ciruela promote --from /staging/site --to /site/current web1",
    "ciruela promote --from stage1:/site/current --to /site/current web1",
  ],
  remarks: [
    "The client verifies the signature of the source's version, and signs the same image for the destination with your key. The new version keeps the message and the metadata, and gets the metadata key `promoted_from`. The client downloads only the blocks that the destination is missing.",
    "HOST, --cluster and --proxy apply to the destination. A source that is a target uses that target's settings. The new image has another ID if the destination has `retain`, or if the client leaves out files that the source retains or the destination excludes.",
    TEST_REMARK,
  ],
  statuses: {
    ...LEGACY_STATUSES,
    [EXIT.ok]: "enough servers have the version, as for `sync`; with `--dry-run`, both clusters responded",
    [EXIT.destination]: "a path is invalid",
    [EXIT.upload]:
      "the source has no such version, it is empty (see `--allow-empty`), its signature is invalid, revoked or untrusted, a server rejected the version, no server responded, the deadline passed, or `--test` did not pass",
  },
  uploads: true,
  exits: EXIT_BY_ERROR,
  locateHosts({ to }, words) {
    const { name } = splitLocation(to);
    return { hosts: words.filter((word) => word !== "--"), ...(name !== null && { target: name }) };
  },
  parse,
  run: withSigningKeys<PromoteCommand>(async (command, reporter, keys, context) => {
    const origin = await openSource({ ...command, entryPoints: entryPointsOf(command) }, context, keys);
    if (typeof origin === "number") return origin;
    return runPathCommand(
      {
        ...command,
        ...jobTestOf(command, keys, context.stop),
        intent: "promote",
        origin,
        prompt: promptOf(command),
      },
      reporter,
      keys,
    );
  }),
});

function parse(
  values: OptionValues<typeof OPTIONS>,
  hosts: readonly string[],
  target: SelectedTarget | null,
) {
  const [clusters, path] = [parseSingleCluster(hosts), pathOf("--to", values.to, target, parseDestination)];
  const retention = parseRetention(values.retain, values.retainForMs, values.dropRetained);
  const mode = okResult<UploadMode>(values.append ? "append" : "replace");
  const canary = okResult(chooseCanarySteps(values.canary, target));
  const parsed = combineResults({ clusters, path, retention, mode, canary, test: parseTest(values) });
  const isSame = values.from === values.to && values.image === null;
  return parsed.ok && isSame ? errorResult("see_help", "--from and --to are the same") : parsed;
}
