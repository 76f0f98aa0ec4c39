/**
 * `ciruela mount`: mounts a deployed directory as a FUSE file system. This file only parses the command line; the
 * subcommands are implemented in `../mount/`.
 */
import { InvalidArgumentError } from "commander";
import type { ClusterJob } from "../../../kernel/client/uploader.ts";
import { accepted, refused } from "../../../kernel/result.ts";
import { parseSize } from "../../config/size.ts";
import { command } from "../command.ts";
import { STATUSES, SYSEXIT } from "../exit.ts";
import { type MountWanted, VERBS } from "../mount/command.ts";
import { quoted } from "../output/text.ts";
import { dirOf } from "../words/arguments.ts";
import { parseClusters } from "../words/entry-points.ts";
import {
  CONDITIONAL_REMARK,
  accessOptions,
  ALLOW_EMPTY,
  flag,
  optional,
  trustedKeys,
  usually,
  type Values,
  duration,
} from "../words/options.ts";

/** Success criteria for uploading a mount's changes. They match the option defaults of the other upload commands. */
const ENOUGH = {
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
  cacheBytes: usually(
    "4Gi",
    "--cache-size <SIZE>",
    "maximum size of the local block cache, such as 500Mi",
    size,
  ),
  redo: flag("--redo", "if another change was deployed first, reapply yours on top of it"),
  allowEmpty: ALLOW_EMPTY,
  trustedKeys: trustedKeys("accept only versions signed by a key in FILE (authorized_keys format)"),
  accessMs: usually(
    "30s",
    "-t, --deadline <DUR>",
    "fail a file access if no server responds within this time",
    duration,
  ),
};

export default command({
  usage: "[options] -d PATH DIR HOST... | status DIR | commit DIR | discard DIR | end DIR | list",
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
    "The command returns as soon as the current version is visible in DIR. File contents are downloaded, verified and cached when a program reads them. To unmount, run `ciruela mount end DIR` or `umount DIR`.",
    "With --write, your changes stay on this machine until you commit them. `ciruela mount status DIR` lists them, and `ciruela mount commit DIR` deploys them atomically. Unmounting also commits them, except during a system shutdown. `ciruela mount discard DIR` discards them and switches to the newest version.",
    "If a commit finds that another change was deployed first, it fails and keeps your changes. Run `ciruela mount commit --redo DIR` to reapply them to the newer version, which works unless both changed the same file.",
    "`ciruela mount list` shows your mounts and any uncommitted changes.",
    CONDITIONAL_REMARK,
  ],
  statuses: {
    ...STATUSES,
    [SYSEXIT.ok]:
      "the operation succeeded; with `--foreground`, the directory was unmounted and its changes were committed, or kept because of `--commit-only` or a shutdown",
    [SYSEXIT.data]:
      "another deployment changed the same file, the commit would remove every file (see `--allow-empty`), a server sent invalid data, or the version is not signed by a key in `--trusted-keys`",
    [SYSEXIT.noInput]: "no server has the path, or nothing is mounted at DIR",
    [SYSEXIT.local]:
      "DIR cannot be mounted on this machine (the message explains why), or the local disk or stdout cannot be written",
    [SYSEXIT.again]:
      "another change was deployed first, the deadline passed, or an `after` hook failed; your changes are kept, so try again or use `--redo`",
    [SYSEXIT.refused]: "a server rejected the changes (they are kept), or none of your keys has read access",
  },
  parse,
  async run(command, run) {
    const { wanted } = command;
    // A signal unmounts the directory and may still upload its changes, so the command determines the exit status.
    run.behaviour.keepsStatusOnSignal = true;
    run.behaviour.reportsUploads = wanted.kind === "commit" || wanted.kind === "end";
    if (wanted.kind === "begin") return (await import("../mount/begin.ts")).begin(command, wanted, run);
    if (wanted.kind === "list") return (await import("../mount/list.ts")).list(run);
    if (wanted.kind === "status") return (await import("../mount/list.ts")).status(wanted.directory, run);
    return (await import("../mount/later.ts")).perform(command, wanted, run);
  },
});

function size(text: string): number {
  const parsed = parseSize(text);
  if (parsed.ok) return parsed.value;
  throw new InvalidArgumentError(`Expected a size in bytes, such as 500Mi or 4Gi.`);
}

/**
 * Parses the positional arguments: either a mount point followed by hosts, or a subcommand followed by a mount point.
 */
function parse(values: Values<typeof OPTIONS>, words: readonly string[]) {
  const { dir, write, follow, cacheBytes, accessMs, isShared, isForeground, isCommitOnly } = values;
  const [first, ...others] = words.filter((word) => word !== "--");
  const decided = (wanted: MountWanted, clusters: readonly ClusterJob[] = []) =>
    accepted({ ...ENOUGH, wanted, clusters, redo: values.redo ? REDO_MAX : 0 });
  if (dir === null) {
    const verb = VERBS.find((name) => name === first);
    const [directory, ...more] = others;
    if (first === "list" && directory === undefined) return decided({ kind: "list" });
    if (verb !== undefined && directory !== undefined && more.length === 0)
      return decided({ kind: verb, directory });
    const verbs = "`status DIR`, `commit DIR`, `discard DIR`, `end DIR` or `list`";
    return refused("see_help", `give the path to mount with -d, or use ${verbs}`);
  }
  const path = dirOf(dir);
  if (!path.ok) return path;
  if (first === undefined || first === "")
    return refused("see_help", "no mount point given: add a local directory");
  const clusters = parseClusters(others, true);
  if (!clusters.ok) return clusters;
  if (clusters.value.length === 0)
    return refused("see_help", `no server given: add a host after the mount point ${quoted(first)}`);
  if (write && follow)
    return refused("see_help", "--write and --follow exclude each other: changes need a version that stays");
  const way = write ? "write" : follow ? "follow" : "pinned";
  const how = { cacheBytes, accessMs, isShared, isForeground, isCommitOnly };
  return decided({ kind: "begin", path: path.value, directory: first, mode: way, ...how }, clusters.value);
}
