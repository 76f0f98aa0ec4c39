/** `ciruela mount`: a directory of a cluster as a file system. Each of its words has its work in `../mount/`. */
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
  accessOptions,
  ALLOW_EMPTY,
  flag,
  optional,
  trustedKeys,
  usually,
  type Values,
  duration,
} from "../words/options.ts";

/** When enough servers have the changes: as of other uploads without options. */
const ENOUGH = {
  earlyMs: 30_000,
  earlyShare: 750,
  earlyHosts: 3,
  deadlineMs: 1_800_000,
  confirm: null,
  progressMs: null,
};
const REDO_MAX = 10; // each reads the index and uploads once more
const OPTIONS = {
  ...accessOptions("sign changes, and sign in to closed clusters, with"),
  dir: optional("-d, --dir <PATH>", "uploaded directory, such as /site/current"),
  write: flag("--write", "let programs change files; see below"),
  follow: flag(
    "--follow",
    "show newer versions too: a file that is opened after an upload has its new content",
  ),
  isShared: flag("--allow-other", "let other users read the directory"),
  isForeground: flag("--foreground", "run until the directory is unmounted"),
  isCommitOnly: flag(
    "--commit-only",
    "upload changes with `ciruela mount commit` alone: the end of the mount keeps them here",
  ),
  cacheBytes: usually(
    "4Gi",
    "--cache-size <SIZE>",
    "keep at most so many bytes of blocks on this machine, such as 500Mi",
    size,
  ),
  redo: flag("--redo", "put the changes on top of a newer version, if another upload came first"),
  allowEmpty: ALLOW_EMPTY,
  trustedKeys: trustedKeys(
    "accept only a version that a key of this file has signed; its format is that of authorized_keys",
  ),
  accessMs: usually(
    "30s",
    "-t, --deadline <DUR>",
    "fail an access to a file after this time without an answer of a server",
    duration,
  ),
};

export default command({
  usage: "[options] -d PATH DIR ENTRY_POINT... | status DIR | commit DIR | discard DIR | end DIR | list",
  options: OPTIONS,
  examples: [
    "ciruela mount -d /site/current ./site node1.example.org",
    "ciruela mount -d /site/current --write ./site node1.example.org",
    "ciruela mount status ./site",
    "ciruela mount commit ./site",
    "ciruela mount end ./site",
  ],
  remarks: [
    "DIR shows one version at once; the blocks of a file are fetched when a program reads it, verified, and kept on this machine. The command ends when DIR can be used. `umount DIR` takes it away again, and so does `ciruela mount end DIR`.",
    "With --write, changes stay on this machine, and `ciruela mount status DIR` lists them. `ciruela mount commit DIR` uploads them in one step, and so does the end of the mount, unless the system stops. If another upload came first, nothing is uploaded and your changes stay: `ciruela mount commit --redo DIR` applies them to the newer version, unless both have changed the same file. `ciruela mount discard DIR` drops them, and shows the newest version.",
    "`ciruela mount list` shows the mounts of this user, and changes that were not uploaded.",
  ],
  statuses: {
    ...STATUSES,
    [SYSEXIT.ok]:
      "the directory is mounted, the changes were listed, uploaded or dropped, or the mount has ended; `--foreground`: it has ended, and its changes were uploaded, or kept as `--commit-only` or a shutdown wants it",
    [SYSEXIT.data]:
      "both sides have changed the same file, the directory has no files any more (see `--allow-empty`), a server sent invalid data, or no key of `--trusted-keys` has signed the image",
    [SYSEXIT.noInput]: "no server has the image, or nothing is mounted at DIR",
    [SYSEXIT.local]:
      "this machine allows no mount there: the message says what to install or to start differently; or the local disk or stdout cannot be written",
    [SYSEXIT.again]:
      "another change was uploaded first, the deadline passed, or a command `after` has failed: the changes stay; try again, or use `--redo`",
    [SYSEXIT.refused]:
      "a server refused the changes, which stay; or none of your keys may read the directory",
  },
  parse,
  async run(command, run) {
    const { wanted } = command;
    // A signal takes the directory away, and its changes are uploaded first.
    run.manner.endsWellAtStop = true;
    run.manner.tellsUploads = wanted.kind === "commit" || wanted.kind === "end";
    if (wanted.kind === "begin") return (await import("../mount/begin.ts")).begin(command, wanted, run);
    if (wanted.kind === "list") return (await import("../mount/list.ts")).list(run);
    if (wanted.kind === "status") return (await import("../mount/list.ts")).status(wanted.directory, run);
    return (await import("../mount/later.ts")).perform(command, wanted, run);
  },
});

function size(text: string): number {
  const parsed = parseSize(text);
  if (parsed.ok) return parsed.value;
  throw new InvalidArgumentError(`Write a number of bytes, such as 500Mi or 4Gi.`);
}

/** @param words  the directory and hosts; or what is to be done with a mount, and its directory */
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
    return refused("see_help", `name the uploaded directory with -d, or write ${verbs}`);
  }
  const path = dirOf(dir);
  if (!path.ok) return path;
  if (first === undefined || first === "")
    return refused("see_help", "name the directory of this machine to mount at");
  const clusters = parseClusters(others, true);
  if (!clusters.ok) return clusters;
  if (clusters.value.length === 0)
    return refused("see_help", `no server: add a host behind ${quoted(first)}, the directory to mount at`);
  if (write && follow)
    return refused("see_help", "--write and --follow exclude each other: changes need a version that stays");
  const way = write ? "write" : follow ? "follow" : "pinned";
  const how = { cacheBytes, accessMs, isShared, isForeground, isCommitOnly };
  return decided({ kind: "begin", path: path.value, directory: first, way, ...how }, clusters.value);
}
