/**
 * Exit statuses of the client, per command and in words: `--help`, the manual pages and `docs/scripting.md` show these
 * rows. The numbers are those of `exit.ts`; scripts rely on them.
 */
import { EXIT, SYSEXIT } from "../exit.ts";
import type { Again } from "../output/reasons.ts";

export type CommandName = (typeof COMMANDS)[number];
export const COMMANDS = [
  "sync",
  "edit",
  "put-file",
  "upload",
  "ls",
  "cat",
  "get",
  "status",
  "audit",
  "watch",
  "patch",
  "history",
  "diff",
  "rollback",
  "release",
  "mount",
  "completion",
] as const;

/** The program without a command. */
export const NO_COMMAND = "ciruela";

export type StatusRow = {
  readonly status: readonly number[];
  readonly commands: readonly (CommandName | typeof NO_COMMAND)[];
  readonly means: string;
  readonly again: Again | undefined;
};

const READING = ["ls", "cat", "get"] as const;
const VERSIONS = ["history", "diff"] as const;
const SIGNALS = [EXIT.hungUp, EXIT.interrupted, EXIT.terminated];

const BY_REASON = "by `reason`";
/** Statuses whose cause may pass by itself. 69 also stands for a server with another cluster key, and 1 for a source that changed. */
const AGAIN: ReadonlyMap<number, Again> = new Map([
  [EXIT.destination, BY_REASON],
  [EXIT.upload, BY_REASON],
  [SYSEXIT.unreachable, BY_REASON],
  [SYSEXIT.again, "yes"],
  ...SIGNALS.map((status) => [status, "yes"] as const),
]);

function row(status: number | readonly number[], commands: StatusRow["commands"], means: string): StatusRow {
  const all = typeof status === "number" ? [status] : status;
  return { status: all, commands, means, again: AGAIN.get(all[0] ?? EXIT.ok) };
}

/** By status; each command at most once in the rows of one status. */
export const STATUS_ROWS: readonly StatusRow[] = [
  row(EXIT.ok, [NO_COMMAND], "`--help`, `--version`, or no command"),
  row(EXIT.ok, ["sync"], "every upload succeeded; `--dry-run`: every cluster answered"),
  row(EXIT.ok, ["edit"], "the edited file was uploaded, or the editor left it unchanged"),
  row(EXIT.ok, ["put-file", "upload"], "the upload succeeded"),
  row(EXIT.ok, READING, "everything was read"),
  row(EXIT.ok, ["status"], "at least one server answered"),
  row(EXIT.ok, ["audit"], "every server that is configured for the path has the expected image"),
  row(EXIT.ok, ["watch"], "the program that reads its output has ended"),
  row(EXIT.ok, ["patch"], "all changes were made; `--dry-run`: they were printed"),
  row(EXIT.ok, VERSIONS, "the versions were read"),
  row(
    EXIT.ok,
    ["rollback"],
    "the old version is back, on as many servers as `sync` asks for; `--dry-run`: what would change was printed",
  ),
  row(
    EXIT.ok,
    ["release"],
    "the servers have the version before (`stop`), or the version that was tried again (`retry`), as many as `sync` asks for; `--dry-run`: what would be done was printed",
  ),
  row(
    EXIT.ok,
    ["mount"],
    "the directory is mounted, the changes were listed, uploaded or dropped, or the mount has ended; `--foreground`: it has ended, and its changes were uploaded, or kept as `--commit-only` or a shutdown wants it",
  ),
  row(EXIT.ok, ["completion"], "the script was printed"),
  row(
    EXIT.destination,
    ["sync"],
    "a destination is not valid; or a source cannot be read, changed during the upload, or has no files and would replace files (see `--allow-empty`)",
  ),
  row(
    EXIT.destination,
    ["edit"],
    "a path is not valid, temporary files cannot be written, the editor failed, or you declined the signer or the upload; your text is kept",
  ),
  row(
    EXIT.destination,
    ["put-file"],
    "a path is not valid, the local file cannot be read, or temporary files cannot be written",
  ),
  row(
    EXIT.destination,
    ["upload"],
    "`-d` is missing, a server refused the upload, no server answered, or the deadline passed",
  ),
  row(EXIT.destination, ["rollback", "release"], "the path of `--dir` is not valid"),
  row(EXIT.usage, [NO_COMMAND], "the command or an option is unknown"),
  row(
    EXIT.usage,
    ["sync", "edit", "put-file", "rollback", "release"],
    "an option, a host or a key is not valid; nothing was uploaded",
  ),
  row(
    EXIT.usage,
    ["upload"],
    "an option, a host, a key or a destination is not valid, or the directory cannot be read, or has no files and would replace files",
  ),
  row(SYSEXIT.different, ["audit"], "the copy of at least one server differs from the expected image"),
  row(
    EXIT.upload,
    ["sync"],
    "an upload failed: a server refused it, no server answered, the deadline passed, or no key of `--trusted-keys` has signed the version before a canary release; other uploads of the same command may have succeeded",
  ),
  row(
    EXIT.upload,
    ["rollback"],
    "no server has such a version, no key of `--trusted-keys` has signed it, another upload came first, a server refused the version, no server answered, or the deadline passed",
  ),
  row(
    EXIT.upload,
    ["release"],
    "there is nothing to stop or to try again, no server has the version that it takes, no key of `--trusted-keys` has signed it, a server refused it, no server answered, or the deadline passed",
  ),
  row(
    EXIT.upload,
    ["edit", "put-file"],
    "the servers have no such directory or file, the path is a directory, no key of `--trusted-keys` has signed the image, another change was uploaded first, a server refused the upload, no server answered, or the deadline passed",
  ),
  row(
    SYSEXIT.usage,
    [...READING, "status", "audit", "watch", "patch", ...VERSIONS, "mount"],
    "an option, a host or a path is not valid",
  ),
  row(SYSEXIT.usage, ["completion"], "the shell is not supported"),
  row(
    SYSEXIT.data,
    READING,
    "a server sent invalid data, or no key of `--trusted-keys` has signed the image",
  ),
  row(
    SYSEXIT.data,
    ["mount"],
    "both sides have changed the same file, the directory has no files any more (see `--allow-empty`), a server sent invalid data, or no key of `--trusted-keys` has signed the image",
  ),
  row(
    SYSEXIT.data,
    ["patch"],
    "a change is not possible, a server sent invalid data, or no key of `--trusted-keys` has signed the image",
  ),
  row(
    SYSEXIT.data,
    VERSIONS,
    "a server sent invalid data, or no key of `--trusted-keys` has signed a version",
  ),
  row(SYSEXIT.noInput, READING, "no server has the image, or the image has no such file"),
  row(SYSEXIT.noInput, VERSIONS, "no server has such a version"),
  row(SYSEXIT.noInput, ["mount"], "no server has the image, or nothing is mounted at DIR"),
  row(SYSEXIT.noInput, ["audit"], "a local directory or index cannot be read"),
  row(
    SYSEXIT.noInput,
    ["watch"],
    "the local directory cannot be watched, no server is configured for the path, or COMMAND cannot be started for the first version",
  ),
  row(
    SYSEXIT.noInput,
    ["patch"],
    "no server has the image, the image has no such file, or a local file cannot be read",
  ),
  row(SYSEXIT.unreachable, [...READING, "status", "patch", ...VERSIONS, "mount"], "no server answered"),
  row(SYSEXIT.unreachable, ["watch"], "no server answered at the start"),
  row(
    SYSEXIT.unreachable,
    ["audit"],
    "no server answered, or the image of the `--against` cluster cannot be read",
  ),
  row(
    SYSEXIT.bug,
    [...READING, "status", "audit", "watch", "patch", ...VERSIONS, "mount"],
    "a bug of ciruela: report the message",
  ),
  row(
    SYSEXIT.local,
    [
      "sync",
      "edit",
      "put-file",
      "upload",
      "ls",
      "cat",
      "status",
      ...VERSIONS,
      "rollback",
      "release",
      "completion",
    ],
    "the command succeeded, but stdout could not be written",
  ),
  row(
    SYSEXIT.local,
    ["get"],
    "the output directory exists already, or the local disk or stdout cannot be written",
  ),
  row(SYSEXIT.local, ["watch"], "stdout could not be written"),
  row(
    SYSEXIT.local,
    ["mount"],
    "this machine allows no mount there: the message says what to install or to start differently; or the local disk or stdout cannot be written",
  ),
  row(SYSEXIT.local, ["audit"], "the file of `--remember` or stdout cannot be written"),
  row(
    SYSEXIT.local,
    ["patch"],
    "temporary files or stdout cannot be written, or a local file changed during the upload",
  ),
  row(SYSEXIT.again, VERSIONS, "the deadline passed, or a version was deleted while it was read: try again"),
  row(SYSEXIT.again, READING, "the deadline passed, or the image changed while it was read: try again"),
  row(
    SYSEXIT.again,
    ["audit"],
    "no difference was found, but a server is silent or still downloads the image: try again later",
  ),
  row(
    SYSEXIT.again,
    ["mount"],
    "another change was uploaded first, or the deadline passed: the changes stay; try again, or use `--redo`",
  ),
  row(
    SYSEXIT.again,
    ["patch"],
    "another change was uploaded first, or the deadline passed: try again, or use `--redo`",
  ),
  row(
    SYSEXIT.refused,
    [...READING, "status", "audit", "watch", ...VERSIONS],
    "the cluster is closed, and none of your keys may read there",
  ),
  row(
    SYSEXIT.refused,
    ["mount"],
    "a server refused the changes, which stay; or none of your keys may read the directory",
  ),
  row(SYSEXIT.refused, ["patch"], "a server refused the change, or none of your keys may read the directory"),
  row(
    SYSEXIT.config,
    [...READING, "status", "audit", "watch", "patch", ...VERSIONS, "mount"],
    "a key or key file is not valid",
  ),
  row(
    EXIT.bug,
    ["sync", "edit", "put-file", "upload", "rollback", "release"],
    "a bug of ciruela: report the message",
  ),
  row(
    SIGNALS,
    COMMANDS.filter((name) => name !== "completion"),
    "ended by SIGHUP, SIGINT or SIGTERM",
  ),
];
