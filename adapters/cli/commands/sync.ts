/** `ciruela sync`: deploys local directories to one or more clusters. */
import type { DirectoryUpload } from "../../../kernel/client/deployment/request.ts";
import type { UploaderState } from "../../../kernel/client/upload/uploader.ts";
import type { VPath, MachineId } from "../../../kernel/core/model/ids.ts";
import { okResult, errorResult } from "../../../kernel/core/base/result.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { uploadExitStatusOf } from "../../../kernel/client/outcome/exit-status.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { type CommandContext, defineCommand, type ParsedCommand } from "../command.ts";
import { planExitStatusOf, EXIT, EXIT_BY_ERROR, LEGACY_STATUSES } from "../session/exit-status.ts";
import { quoted, printable } from "../../client/report/text-formatting.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { parseClusters } from "../args/hosts.ts";
import {
  flag,
  hidden,
  optional,
  PLAIN_OPTION,
  repeated,
  trustedKeysOption,
  UPLOAD_OPTIONS,
  type OptionValues,
  WITHOUT_MAJORITY_OPTION,
  CANARY_OPTION,
  EXPIRY_OPTIONS,
  SOURCE_OPTIONS,
  RETAIN_OPTIONS,
} from "../args/options.ts";
import { parseDirOption } from "../args/path-arguments.ts";
import { checkMisplacedUpload, parseUploadArgument } from "../args/upload-argument.ts";
import { PROJECT_FILE_NAME, type SelectedTarget } from "../../client/project/target.ts";
import { parseDestination } from "../../client/input/paths.ts";
import { missingSettingError } from "../project/choose-target.ts";
import { promptOf } from "../session/editor-and-prompts.ts";
import { UPLOAD_MODES } from "../../client/input/values.ts";
import { chooseCanarySteps } from "../../client/input/canary-steps.ts";
import { parseRetention } from "../../client/input/retain.ts";
import { setUpUploadAccess, withSigningKeys } from "../session/load-credentials.ts";
import { parseTest, TEST_REMARK, UNDO_OPTIONS } from "../args/undo-options.ts";

const OPTIONS = {
  ...UPLOAD_OPTIONS,
  append: repeated(
    "--append <SRC:DEST>",
    "deploy the directory SRC to the new path DEST; fail if DEST already has a different version",
  ),
  append_weak: hidden(
    repeated(
      "--append-weak <SRC:DEST>",
      "like --append, but if DEST already has a different version, keep it and succeed",
    ),
  ),
  replace: repeated(
    "--replace <SRC:DEST[:OLD_ID]>",
    "deploy the directory SRC to the path DEST, replacing the current version; with OLD_ID, only if that is the current version",
  ),
  dir: optional("-d, --dir <PATH>", "deploy the source of the target to PATH instead of its destination"),
  ...SOURCE_OPTIONS,
  ...RETAIN_OPTIONS,
  ...EXPIRY_OPTIONS,
  git: flag("--no-git", "do not record the Git commit of the project"),
  withoutMajority: WITHOUT_MAJORITY_OPTION,
  canary: CANARY_OPTION,
  ...UNDO_OPTIONS,
  trustedKeys: trustedKeysOption(
    "with --canary or --retain, require the current version to be signed by a key in FILE",
  ),
  dryRun: flag(
    "--dry-run",
    "list the files that would be added, changed, removed or excluded, and what each server has, without deploying",
  ),
  plain: PLAIN_OPTION,
};
type SyncCommand = ParsedCommand<typeof OPTIONS, typeof parse>;

export default defineCommand({
  options: OPTIONS,
  common: [
    "--replace",
    "--append",
    "--exclude",
    "--retain",
    "--message",
    "--identity",
    "--confirm",
    "--canary",
    "--rollback-on-failure",
    "--dry-run",
  ],
  examples: [
    "ciruela sync --target production",
    "ciruela sync --rollback-on-failure --test 'curl --fail https://example.org/'",
    "ciruela sync --message 'Fix the menu'",
    "ciruela sync -d /preview/pr-42 --expires 7d",
    "ciruela sync --replace ./build:/site/current web1",
    "ciruela sync --replace ./build:/site/current --canary 1,all web1",
    "ciruela sync --replace ./dist:/site/current --retain 'assets/**' web1",
    "ciruela sync --replace ./build:/site/current -m web1 web2 web3",
    "ciruela sync --append ./build:/site/v1.2.3 -m -- eu1 eu2 -- us1 us2",
  ],
  remarks: [
    "Without HOST and SRC:DEST, the client deploys the source of a target in ciruela.yaml to its destination, as --replace does. `ciruela init` creates that file. To deploy another SRC:DEST to the hosts of a target, add --target.",
    "One HOST is enough, because the servers replicate the version among themselves. If you name several hosts without -m, the client treats each host as a separate cluster and uploads to each one. To name several servers of the same cluster, in case one is down, add -m.",
    "The optional OLD_ID in --replace is the full image ID of the version that you expect to replace, as printed by `ciruela status --plain`. With OLD_ID, the upload is a compare-and-swap that needs a majority of the directory's voters. See docs/guarantees.md.",
    "With --rollback-on-failure, the client undoes only its own deployment, and only while that is the newest. A server that is merely down or slow is no reason for a rollback. The command still exits with status 3.",
    TEST_REMARK,
    "With --dry-run, the client warns if the destination, your keys, --confirm or the state of the servers would make the deployment fail, or if the --canary rollout could not start. These warnings do not change the exit status. A dry run cannot tell whether the upload fits in the free bytes and inodes of each server.",
  ],
  statuses: {
    ...LEGACY_STATUSES,
    [EXIT.ok]: "every upload succeeded; with `--dry-run`, every cluster responded",
    [EXIT.destination]:
      "a destination is invalid, or a source is unreadable, changed during the upload or is empty (see `--allow-empty`)",
    [EXIT.upload]:
      "an upload failed because a server rejected it, no server responded, the deadline passed, `--test` did not pass, or the version that --canary would revert to is signed by a revoked or untrusted key; other uploads in the same command may have succeeded",
  },
  uploads: true,
  exits: EXIT_BY_ERROR,
  locateHosts: (values, words) => ({
    hosts: words.filter((word) => word !== "--"),
    needsTargetOption: UPLOAD_MODES.some((mode) => values[mode].length > 0),
  }),
  parse,
  async run(command, context) {
    if (!command.dryRun) return withSigningKeys(sync)(command, context);
    const { previewSync } = await import("../workflows/dry-run/dry-run.ts");
    return (await setUpUploadAccess(command, context, null)) ?? previewSync(command, context.reporter);
  },
});

/**
 * Parses the uploads and hosts. Uploads are ordered `--append`, `--append-weak`, `--replace`, and by position within
 * each group.
 */
function parse(
  values: OptionValues<typeof OPTIONS>,
  hosts: readonly string[],
  target: SelectedTarget | null,
) {
  const uploads = new Map<VPath, DirectoryUpload>();
  for (const mode of UPLOAD_MODES)
    for (const text of values[mode]) {
      const upload = parseUploadArgument(mode, text);
      if (!upload.ok) return upload;
      const { path } = upload.value;
      if (uploads.has(path))
        return errorResult(
          "destination",
          `two uploads have the destination ${quoted(path)}: give each destination only once`,
        );
      uploads.set(path, upload.value);
    }
  const test = parseTest(values);
  if (!test.ok) return test;
  const misplaced = checkMisplacedUpload(hosts);
  if (misplaced !== null) return errorResult("host", misplaced);
  const clusters = parseClusters(hosts, values.multiple);
  if (!clusters.ok) return clusters;
  const { dir } = values;
  if (uploads.size === 0 && target !== null) {
    const { source } = target;
    if (source === null)
      return missingSettingError(target, "source", `--target ${target.name} --replace SRC:DEST`);
    if (dir === null) return missingSettingError(target, "destination", "-d PATH");
    const path = parseDirOption(dir, parseDestination);
    if (!path.ok) return path;
    uploads.set(path.value, {
      source: source as RootName,
      path: path.value,
      mode: "replace",
      oldImage: null,
    });
  } else if (dir !== null && dir !== target?.destination)
    return errorResult(
      "see_help",
      `--dir applies only to the source of a target in ${PROJECT_FILE_NAME}: with a host or SRC:DEST, give the path as in --replace SRC:DEST`,
    );
  if (uploads.size === 0)
    return errorResult("see_help", "nothing to upload: add --replace SRC:DEST or --append SRC:DEST");
  if (clusters.value.length === 0)
    return errorResult("see_help", "no server given: add a host at the end of the command, or --target NAME");
  const retention = parseRetention(values.retain, values.retainForMs, values.dropRetained);
  if (!retention.ok) return retention;
  const isExplicit = values.retain.length > (target?.retain.length ?? 0);
  if (isExplicit && ![...uploads.values()].some(({ mode }) => mode === "replace"))
    return errorResult(
      "see_help",
      "--retain applies only to --replace, because a new path has no earlier files to retain",
    );
  return okResult({
    uploads: [...uploads.values()],
    clusters: clusters.value,
    retention: retention.value,
    canary: chooseCanarySteps(values.canary, target),
  });
}

async function sync(
  command: SyncCommand,
  reporter: Reporter,
  keys: readonly SigningKey[],
  { stop }: CommandContext,
): Promise<number> {
  const { deploy } = await import("../../client/deployment/deploy.ts");
  const { withGitMetadata } = await import("../../client/deployment/deployment-record.ts");
  const record = await withGitMetadata(command, command.git, reporter);
  const { withMergedClusters } = await import("../../client/update/cluster-tasks.ts");
  // The first step of `retain` through one host would replace the image that the upload through another expects.
  const mayCompete = command.retention && command.uploads.some(({ oldImage }) => oldImage !== null);
  const { clusters } = mayCompete ? await withMergedClusters(command) : command;
  const test =
    command.test === null ? {} : (await import("../session/run-job-test.ts")).jobTestOf(command, keys, stop);
  const result = record.ok
    ? await deploy(
        { ...command, ...test, clusters, intent: "deploy", record: record.value, prompt: promptOf(command) },
        keys,
        reporter,
      )
    : record;
  if (!result.ok) return reporter.fail(result.code, result.detail, planExitStatusOf(result.code));
  if (result.value.kind !== "uploaded") return EXIT.ok;
  const hint = sameClusterHint(result.value.transfers);
  if (hint !== null) reporter.note(`note: ${hint}`);
  return uploadExitStatusOf(result.value);
}

/**
 * Returns a hint to use `-m` if the uploads to two clusters discovered the same server, or else null. Each upload already
 * records the servers that it discovers, so this needs no extra requests.
 */
function sameClusterHint(transfers: Readonly<UploaderState["transfers"]>): string | null {
  const clusterOf = new Map<MachineId, string>();
  for (const { cluster, discovered } of transfers)
    for (const machine of discovered.keys()) {
      const { name } = cluster.job;
      const first = clusterOf.get(machine) ?? name;
      if (first !== name)
        return `${printable(first)} and ${printable(name)} appear to be in the same cluster, but each got its own upload; add -m to upload only once`;
      clusterOf.set(machine, name);
    }
  return null;
}
