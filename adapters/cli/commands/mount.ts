/**
 * `ciruela mount`: mounts a deployed directory as a FUSE file system. This file only parses the command line; the
 * subcommands are implemented in `../mount/`.
 */
import { InvalidArgumentError } from "commander";
import type { ClusterJob } from "../../../kernel/client/upload/uploader.ts";
import { okResult, errorResult } from "../../../kernel/core/base/result.ts";
import { parseSize } from "../../config/integer.ts";
import { explainMissingBindings, hasNativeBindings } from "../../process/native-bindings.ts";
import { defineCommand } from "../command.ts";
import { DEFAULT_STATUSES, SYSEXIT } from "../session/exit-status.ts";
import { type MountRequest, MOUNT_SUBCOMMANDS } from "../mount/options.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import { parseDirOption } from "../args/path-arguments.ts";
import { parseClusters } from "../args/hosts.ts";
import {
  CONDITIONAL_REMARK,
  accessOptions,
  ALLOW_EMPTY_OPTION,
  flag,
  OLD_IMAGE_OPTION,
  optional,
  trustedKeysOption,
  withDefault,
  type OptionValues,
  parseDurationOption,
  WITHOUT_MAJORITY_OPTION,
  RECORD_OPTIONS,
} from "../args/options.ts";

/** Success criteria for uploading a mount's changes. They match the option defaults of the other upload commands. */
const UPLOAD_DEFAULTS = {
  earlyMs: 30_000,
  earlyShare: 750,
  earlyHosts: 3,
  deadlineMs: 1_800_000,
  confirm: null,
  progressMs: null,
};
const REDO_MAX = 10; // Maximum number of `--redo` attempts. Each one downloads the index and uploads again.
const OPTIONS = {
  ...accessOptions("sign changes and authenticate to closed clusters with"),
  dir: optional("-d, --dir <PATH>", "path on the servers, such as /site/current"),
  write: flag("--write", "mount read-write; changes stay local until they are committed"),
  follow: flag("--follow", "follow new deployments, so that a file opened after one has the new content"),
  isShared: flag("--allow-other", "allow other users to read the mounted directory"),
  isForeground: flag("--foreground", "stay in the foreground until the directory is unmounted"),
  isCommitOnly: flag(
    "--commit-only",
    "upload changes only on `ciruela mount commit`; unmounting keeps them on this machine",
  ),
  cacheBytes: withDefault(
    "4Gi",
    "--cache-size <SIZE>",
    "maximum size of the local block cache, such as 500Mi",
    parseCacheSize,
  ),
  redo: flag("--redo", "if another change was deployed first, reapply yours on top of it"),
  ...RECORD_OPTIONS,
  oldImage: OLD_IMAGE_OPTION,
  allowEmpty: ALLOW_EMPTY_OPTION,
  withoutMajority: WITHOUT_MAJORITY_OPTION,
  trustedKeys: trustedKeysOption("accept only versions signed by a key in FILE (authorized_keys format)"),
  accessMs: withDefault(
    "30s",
    "-t, --deadline <DUR>",
    "fail a file access if no server responds within this time",
    parseDurationOption,
  ),
};

export default defineCommand({
  usage: "[options] [-d PATH] DIR [HOST...] | status DIR | commit DIR | discard DIR | end DIR | list",
  options: OPTIONS,
  common: ["--dir", "--write", "--follow"],
  examples: [
    "ciruela mount -d /site/current ./site web1",
    "ciruela mount -d /site/current --write ./site web1",
    "ciruela mount status ./site",
    "ciruela mount commit ./site",
    "ciruela mount end ./site",
  ],
  remarks: [
    "The mount command returns as soon as the current version is visible in the local directory DIR. File contents are downloaded, verified and cached when a program reads them. To unmount, run `ciruela mount end DIR` or `umount DIR`.",
    "With --write, your changes stay on this machine until you commit (deploy) them. `ciruela mount status DIR` lists your uncommitted changes, and `ciruela mount commit DIR` deploys them atomically. Unmounting also deploys your uncommitted changes, except during a system shutdown. `ciruela mount discard DIR` discards your uncommitted changes and switches the mount to the newest version.",
    "If someone else has deployed to the path since you started editing, the commit fails and your changes stay on this machine. To reapply your changes on top of the other deployment, run `ciruela mount commit --redo DIR`, which fails if you both changed the same file.",
    "`ciruela mount list` shows your mounts and any uncommitted changes.",
    CONDITIONAL_REMARK,
  ],
  statuses: {
    ...DEFAULT_STATUSES,
    [SYSEXIT.ok]:
      "the operation succeeded; with `--foreground`, the directory was unmounted and its changes were committed, or kept because of `--commit-only` or a shutdown",
    [SYSEXIT.data]:
      "another deployment changed the same file, the commit would remove every file (see `--allow-empty`), a server sent invalid data, or the version is signed by a revoked or untrusted key",
    [SYSEXIT.noInput]: "no server has the path, or nothing is mounted at DIR",
    [SYSEXIT.local]:
      "DIR cannot be mounted on this machine (the message explains why), or the local disk or stdout cannot be written",
    [SYSEXIT.again]:
      "another change was deployed first, the deadline passed, or an `after` hook failed; your changes are kept, so try again or use `--redo`",
    [SYSEXIT.refused]: "a server rejected the changes (they are kept), or none of your keys has read access",
  },
  locateHosts({ dir }, words) {
    const [first, ...hosts] = words.filter((word) => word !== "--");
    const isSubcommand = dir === null && [...MOUNT_SUBCOMMANDS, "list"].some((name) => name === first);
    return first === undefined || isSubcommand ? null : { before: [first], hosts };
  },
  parse,
  async run(command, context) {
    const { wanted } = command;
    if (!(await hasNativeBindings())) {
      const message = `ciruela mount ${explainMissingBindings()}: use \`ciruela get\` to download a version on this system`;
      return context.reporter.fail("unsupported_platform", message, SYSEXIT.local);
    }
    // On a signal, this command unmounts the directory and may still upload its changes, so it exits with its own
    // status instead of the signal's.
    context.behaviour.keepsStatusOnSignal = true;
    context.behaviour.reportsUploads = wanted.kind === "commit" || wanted.kind === "end";
    if (wanted.kind === "begin")
      return (await import("../mount/start-mount.ts")).startMount(command, wanted, context);
    if (wanted.kind === "list") return (await import("../mount/list.ts")).printMountList(context);
    if (wanted.kind === "status")
      return (await import("../mount/list.ts")).printMountStatus(wanted.directory, context);
    return (await import("../mount/control-commands.ts")).runMountSubcommand(command, wanted, context);
  },
});

function parseCacheSize(text: string): number {
  const parsed = parseSize(text);
  if (parsed.ok) return parsed.value;
  throw new InvalidArgumentError("Expected a size in bytes, such as 500Mi or 4Gi.");
}

/**
 * Parses the positional arguments: either a mount point followed by hosts, or a subcommand followed by a mount point.
 */
function parse(values: OptionValues<typeof OPTIONS>, args: readonly string[]) {
  const { dir, write, follow, cacheBytes, accessMs, isShared, isForeground, isCommitOnly } = values;
  const [first, ...others] = args.filter((arg) => arg !== "--");
  const acceptRequest = (wanted: MountRequest, clusters: readonly ClusterJob[] = []) =>
    okResult({ ...UPLOAD_DEFAULTS, wanted, clusters, redo: values.redo ? REDO_MAX : 0 });
  if (values.oldImage !== null && (dir !== null || first !== "commit"))
    return errorResult("see_help", "--old-image applies only to `mount commit`");
  if ((values.message !== null || values.meta.length > 0) && (dir !== null || first !== "commit"))
    return errorResult("see_help", "--message and --meta apply only to `mount commit`");
  if (dir === null) {
    const verb = MOUNT_SUBCOMMANDS.find((name) => name === first);
    const [directory, ...more] = others;
    if (first === "list" && directory === undefined) return acceptRequest({ kind: "list" });
    if (verb !== undefined && directory !== undefined && more.length === 0)
      return acceptRequest({ kind: verb, directory });
    const verbs = "`status DIR`, `commit DIR`, `discard DIR`, `end DIR` or `list`";
    return errorResult("see_help", `give the path to mount with -d, or use ${verbs}`);
  }
  const path = parseDirOption(dir);
  if (!path.ok) return path;
  if (first === undefined || first === "")
    return errorResult("see_help", "no mount point given: add a local directory");
  const clusters = parseClusters(others, true);
  if (!clusters.ok) return clusters;
  if (clusters.value.length === 0)
    return errorResult("see_help", `no server given: add a host after the mount point ${quoted(first)}`);
  if (write && follow)
    return errorResult(
      "see_help",
      "--write and --follow exclude each other: changes need a version that stays",
    );
  const mode = write ? "write" : follow ? "follow" : "pinned";
  const settings = { cacheBytes, accessMs, isShared, isForeground, isCommitOnly };
  return acceptRequest(
    { kind: "begin", path: path.value, directory: first, mode, ...settings },
    clusters.value,
  );
}
