/**
 * Codes that the client prints as `reason`, with their meaning and what to do. `docs/scripting.md` has the same rows; a
 * test compares them. Codes stay the same in every release, their words may change.
 */
import type { EditRefusal } from "../../../kernel/index/edit.ts";
import type { ReadingCode } from "../../../kernel/client/reader.ts";

/** Whether a script should run the same command again, after a pause. Without it: no, a person has to look first. */
export type Again = "yes" | `by ${string}`;
export type Words = readonly [means: string, todo: string, again?: Again];

/**
 * Why a server has refused an upload or given it up. Servers of 0.6.12 know the first seven. A code that is missing here
 * is printed without words.
 */
export const UPLOAD_REASONS: Readonly<Record<string, Words>> = {
  no_config: [
    "the server does not serve this destination",
    "check the first part of the destination, or add it to the server's configuration",
  ],
  config_level_mismatch: [
    "the destination does not have the number of parts that `num-levels` of the server requires",
    "add or remove a part",
  ],
  signature_mismatch: [
    "none of your keys may upload to this destination",
    "add one to the server's master.key or to a key file that upload-keys names, or choose another with -i",
  ],
  already_exists: [
    "the destination already has another image",
    "use another destination, or --replace; `ciruela sync --append-weak` and `ciruela upload -x` leave it as it is",
  ],
  already_uploading_different_version: [
    "another image is being uploaded to this destination",
    "try again when that upload has ended",
    "yes",
  ],
  dir_is_append_only: [
    "the server's configuration does not allow images here to be replaced",
    "use a new destination, with `ciruela sync --append`",
  ],
  replace_doesnt_match_index: [
    "the destination does not have the image that was to be replaced",
    "another upload came first: look at its image, and decide whether yours should still replace it",
  ],
  older_than_present: [
    "another upload to this destination was signed later, and stays",
    "look at that upload, and decide whether yours should replace it; if there was no other upload just now, a clock is wrong",
  ],
  timestamp_in_future: [
    "the signature is dated in the future by the clock of the server",
    "compare its clock with that of this machine, and correct the wrong one",
  ],
  taken_back: [
    "this version was taken back: a server that tried it first had trouble with it, or a user has stopped it",
    "correct the directory and upload it again, or see `ciruela release retry`",
  ],
  already_removed: [
    "the server removed this image after it was signed",
    "upload it again with a new signature",
  ],
  catalog_full: [
    "the server has reached its limit of images or directories",
    "remove some of them there, or use another directory",
  ],
  other_device: ["a mount point is at the destination on the server", "see the server's page /status/"],
  not_a_directory: [
    "a file on the server is in the way of a directory of the destination",
    "see the server's page /status/",
  ],
  is_a_link: [
    "a link on the server is in the way of a directory of the destination",
    "see the server's page /status/",
  ],
  too_many_open: ["the server has too many open files", "raise its limit of open files"],
  stage_unsynced: ["the server's disk does not confirm what is written", "look at the server's log"],
  reserved_name: ["a part of the destination is a name that servers reserve", "use another name"],
  name_too_long: ["a part of the destination is too long", "use a shorter name"],
  busy: ["the server has reached its upload limit", "try again later", "yes"],
  too_many_requests: ["the server has reached its request limit", "try again later", "yes"],
  too_many_watches: [
    "this connection watches as many destinations as the server allows",
    "upload fewer directories at once",
  ],
  not_running: ["the server is starting or stopping", "try again in a few seconds", "yes"],
  superseded_by_newer: [
    "a newer image was uploaded to this destination meanwhile",
    "look at that upload, and decide whether yours should replace it",
  ],
  images_of_other_levels: [
    "the server keeps images at this place from before its `num-levels` was changed",
    "use another destination, or see the server's page /status/",
  ],
  index_invalid: [
    "the server cannot read the index of this image",
    "check that the client and the server have the same version",
  ],
  index_conflict: [
    "two names in the source differ only in case or Unicode form, and the server's file system takes them for one",
    "rename one, or put the server's directory on another file system",
  ],
  index_not_text: [
    "a file name in the source is not UTF-8, and a server that does not answer or runs 0.6.12 could not store it",
    "rename the file, or make sure that all servers run and have this version",
  ],
  index_name_too_long: [
    "a name in the source is too long for the server's file system",
    "shorten it, or put the server's directory on another file system",
  ],
  no_space: ["the disk of the server is full", "free space there, then try again"],
  disk_full: ["the disk of the server is full", "free space there, then try again"],
  exchange_unsupported: [
    "the server's file system cannot swap two directories",
    "put the server's directory on another file system",
  ],
  read_only: ["the disk of the server is read-only", "check the disk and how it is mounted"],
  not_permitted: [
    "the server has no permission to write to its directory",
    "check the owner of its directory and of its database",
  ],
  missing: [
    "the server's directory for this destination does not exist",
    "create it there, or mount its disk",
  ],
  io: ["the disk of the server failed", "look at the server's log"],
  stage_incomplete: ["the disk of the server does not keep what is written", "look at the server's log"],
  canary_failed: [
    "a server that tried the version first had trouble with it, and the servers have the version before, if there was one",
    "read what `--canary` servers report, correct the directory, and upload it again",
  ],
  check_refused: [
    "the check that the operator has set up on the server refuses this version",
    "read what it has printed; correct the directory and upload it again, or mend that server and use `ciruela release retry`",
  ],
  after_failed: [
    "the command `after` of the server has failed for this version, and another one has taken its place",
    "read what it has printed",
  ],
  check_failed: [
    "the check that the operator has set up on the server did not come to its end",
    "correct `check` in its server.yaml, then upload again",
  ],
  check_changed: [
    "the check that the operator has set up on the server writes into the directory that it checks",
    "let `check` in its server.yaml write elsewhere, then upload again",
  ],
  cluster_abort_no_file_source: [
    "some blocks are on no server, and the client cannot supply them: it has ended, a file was changed or removed, or a rollback or patch relies on a damaged copy",
    "upload the complete directory again, and do not change it until the upload ends",
    "yes",
  ],
};

/** Why a source cannot be read. */
export const SOURCE_REASONS = {
  missing: [
    "a file or directory of the source was removed while it was read",
    "try again while the source does not change",
    "by `message`",
  ],
  not_permitted: [
    "a file or directory of the source cannot be read",
    "give your user permission to read it, or remove it from the source",
  ],
  not_a_directory: ["the source is not a directory", "name a directory"],
  is_a_link: ["a file became a link while it was read", "try again while the source does not change", "yes"],
  is_a_directory: [
    "a file became a directory while it was read",
    "try again while the source does not change",
    "yes",
  ],
  source_changed: [
    "the source changed during each of several scans",
    "try again when nothing writes to the source",
    "yes",
  ],
  changed_while_uploaded: [
    "a file changed before any server had all of it",
    "try again while the source does not change",
    "yes",
  ],
  source_empty: [
    "the source has no files, and the image at the destination has some",
    "check the source; if it is right, add `--allow-empty`",
  ],
  index_not_text: [
    "a file name is not UTF-8, and servers of 0.6.12 crash at such a name",
    "rename the file, or upgrade those servers first",
  ],
  name_too_long: ["a path in the source is too long", "shorten it"],
  unsupported: ["the source has more entries than an index can hold", "split it into several directories"],
  index_too_large: [
    "the source has more files or bytes than an image can hold",
    "remove the largest ones, or split it into several directories",
  ],
  too_many_open: ["the client has too many open files", "raise the limit of open files (`ulimit -n`)"],
  io: ["the source cannot be read, or a file changed while it was read", "check the disk, then try again"],
  queue_full: ["the client has too many disk requests waiting", "upload fewer directories at once"],
} as const satisfies Readonly<Record<string, Words>>;

/** Why an image cannot be read from the servers. */
export const READING_REASONS: Readonly<Record<ReadingCode, Words>> = {
  unreachable: [
    "no server gave a usable answer",
    "check the hosts and the port, and that ciruela-server runs there",
    "yes",
  ],
  may_not_read: [
    "the cluster is closed, and none of your keys may read this directory",
    "ask its operator to add one to `upload-keys` or `download-keys` of the directory, or name another with -i",
  ],
  nothing_there: [
    "none of the servers asked has an image at this path",
    "name a server that has it (find it with `ciruela status -d PATH`), or upload it first",
  ],
  index_invalid: ["a server sent an invalid index or block", "check the disk and the version of that server"],
  not_as_listed: [
    "the servers list another image than they send, and none reports a download",
    "see their status pages",
  ],
  not_signed: [
    "no key of `--trusted-keys` has signed the image",
    "check that the file has all keys that upload there",
  ],
  no_such_file: ["the image has no such file", "list its files with `ciruela ls`"],
  is_a_directory: ["the path is a directory", "name a file"],
  not_a_directory: ["a part of the path is not a directory", "choose another path"],
  is_a_link: ["the path is a link", "name the file that it points to"],
  unsupported: [
    "the index has a hash algorithm or block size that uploads do not use",
    "upload the whole directory",
  ],
  gone: ["the image was replaced while it was read", "try again", "yes"],
  incomplete: [
    "a server lists the image but does not send all of it",
    "try again; if that does not help, upload the image again",
    "yes",
  ],
  local_disk: ["the local disk cannot be written", "free space there, or choose another directory"],
  deadline: ["the deadline passed before everything was read", "try again, or raise `--deadline`", "yes"],
  stopped: ["the command was stopped before everything was read", "run it again", "yes"],
};

/** Why `patch` cannot make a change. */
export const CHANGE_REASONS: Readonly<Record<EditRefusal, Words>> = {
  no_such_entry: ["the image has no such file or directory", "list its files with `ciruela ls`"],
  already_there: ["the new path exists already", "remove it first"],
  is_a_directory: ["the path is a directory", "name a file"],
  is_a_link: ["the path is a link", "remove it first, or name the file that it points to"],
  not_a_directory: ["a part of the path is not a directory", "choose another path"],
  into_itself: ["a directory cannot be moved or copied into itself", "choose another path"],
  is_the_root: ["the path is the uploaded directory itself", "name something in it"],
  path_too_long: ["the new path is longer than an index can hold", "shorten it"],
};

/** Why a command ends, where no table above has the code: the message has the details. */
export const COMMAND_REASONS = {
  usage: ["the command line is not valid", "see `--help` of the command"],
  host: ["a host on the command line is not valid", "write HOST or HOST:PORT"],
  destination: ["a path on the command line is not valid, or `--output` exists already", "correct it"],
  keys: ["a key cannot be read or cannot sign", "correct what the message names"],
  source: ["a local file or directory cannot be read", "correct what the message names"],
  remote: [
    "`edit`, `put-file`: the file cannot be read from the servers",
    "read the message",
    "by `message`",
  ],
  other_cluster_key: [
    "a server was refused: it has another cluster key than `--cluster` or known_clusters",
    "check the host; ask the operator whether the key was replaced",
  ],
  no_tls: [
    "a server was refused: it does not speak TLS, and `--cluster` or known_clusters has its cluster key",
    "check the host; ask the operator whether the cluster is open now",
  ],
  key_not_allowed: [
    "the cluster is closed, and its servers know none of your keys",
    "ask its operator to add one, or name another with -i",
  ],
  no_history: [
    "no server has a version of this path, or the servers are too old to tell",
    "check the path with `ciruela status -d PATH`",
  ],
  servers_silent: [
    "servers that may have the version did not respond",
    "try again; `ciruela status -d PATH` says why they are silent",
    "yes",
  ],
  no_such_version: [
    "no server has the version, or any besides the present one",
    "list the versions with `ciruela history`; `keep-versions` in server.yaml says how many stay, and with `auto-clean` also `keep-max-directories`",
  ],
  nothing_open: [
    "`release`: all servers show the newest version, and none was refused or taken back",
    "see `ciruela history`; `ciruela rollback` returns to the version before",
  ],
  ambiguous: ["two versions begin with these digits", "write more of them"],
  other_cluster: [
    "`audit`: the image of the `--against` cluster cannot be read",
    "read the message",
    "by `message`",
  ],
  canary_unknown: [
    "`--canary`: a server cannot wait until others have tried the version",
    "install this version there, or leave out `--canary`",
  ],
  not_mounted: [
    "`mount`: nothing is mounted at the directory, and it has no changes that wait for an upload",
    "see `ciruela mount list`",
  ],
  mounted: ["`mount`: the directory is mounted already", "end that mount, or name another directory"],
  no_mount: ["this machine allows no mount there", "do what the message says"],
  changes_kept: [
    "`mount`: the directory has changes that were not uploaded",
    "upload them with `ciruela mount commit`, or drop them with `ciruela mount discard`",
  ],
  superseded: ["another change was uploaded first", "run the command again, or use `--redo`", "yes"],
  conflict: [
    "`mount commit --redo`: another upload has changed the same files",
    "the message names them, and the directory that has your changes",
  ],
  arriving: [
    "the change was refused because the servers are downloading a newer image",
    "run the command again when `ciruela status` shows it as complete",
    "yes",
  ],
  text_kept: [
    "`edit` did not upload your text, or `mount` your changes",
    "the message names the file or directory that has them",
  ],
  interrupted: ["a signal ended the command", "the message says what each upload had reached", "yes"],
  bug: ["ciruela failed unexpectedly", "report the message"],
} as const satisfies Readonly<Record<string, Words>>;

/** Of objects of type `warning`. */
export const WARNING_REASONS = {
  slow_clock: ["the newest signature is ahead of this machine's clock", "correct the wrong clock"],
  clocks_differ: [
    "the clocks of a server and of this machine differ",
    "correct the clock that `wrong` names",
  ],
  new_cluster: [
    "this is the first connection to a cluster that speaks TLS",
    "compare the fingerprint in the message with that of its operator",
  ],
  untrusted_signer: [
    "the command signs files of a version that no key which you trust has signed",
    "if you know the key, add the line of the message to `trusted_keys`; `--trusted-keys` makes this a refusal",
  ],
  trusted_keys_wrong: [
    "a line of `trusted_keys` cannot be read, and gives no trust",
    "correct the named line",
  ],
  way_back_valid: [
    "a canary release is complete, but the signature of its way back still counts",
    "upload the same version again, without `--canary`",
  ],
  key_skipped: [
    "the ssh-agent refused to sign with one of its keys, and others signed",
    "name the key to use with `-i KEY.pub`",
  ],
  signature_late: [
    "the ssh-agent has not signed within the 5 seconds that a closed cluster waits",
    "answer its prompt; it is shown once more",
  ],
  source_rescanned: [
    "the source changed while it was read, so it is scanned again",
    "finish the build before the upload starts",
  ],
  unusable_key: ["a dry run has found a key with which the upload would fail", "follow the message"],
  relayed: [
    "the servers in `hosts` were not reached directly, so the server in `host` relayed their responses",
    "nothing, if you work through a bastion or a load balancer; otherwise check the firewall",
  ],
  silent_unknown: [
    "the servers are too old to report which servers of peers.txt are silent",
    "check by other means that no server is down",
  ],
  features_differ: [
    "some servers lack an addition to the protocol, and the cluster does without it",
    "install one version everywhere, without `--disable-feature`",
  ],
} as const satisfies Readonly<Record<string, Words>>;

/** A code of an `error` that the client itself has chosen. */
export type Reason =
  | keyof typeof SOURCE_REASONS
  | keyof typeof READING_REASONS
  | keyof typeof CHANGE_REASONS
  | keyof typeof COMMAND_REASONS;

export function wordsOf(reason: string): string | null {
  return wordsIn(UPLOAD_REASONS, reason);
}

export function wordsOfSource(code: string): string | null {
  return wordsIn(SOURCE_REASONS, code);
}

function wordsIn(table: Readonly<Record<string, Words>>, code: string): string | null {
  const words = Object.hasOwn(table, code) ? table[code] : undefined;
  return words === undefined ? null : sentenceOf(words);
}

export function sentenceOf([means, todo]: Words): string {
  return `${means}; ${todo}`;
}

/** How an upload ended, as in `uploads` of the last object. The first words are those of 0.6.12, which scripts look for. */
export const WHY_WORDS = {
  received: "received",
  rejected: "some hosts rejected the download",
  deadline: "deadline reached",
  unreachable: "no host can be reached",
  // Not of 0.6.12:
  source: "the source no longer has all blocks",
  hook: "the servers have the version, and the command `after` of some has failed",
  may_not_read:
    "--confirm needs a key that may read this directory, and none of yours may: add one with -i, or leave out --confirm",
  canary_left:
    "a canary server has left the cluster, so the release cannot finish: upload again, or use `ciruela release stop`",
} as const;

/** For the `reason` of an upload in the last object. */
export const WHY_AGAIN: Readonly<Partial<Record<keyof typeof WHY_WORDS | "unfinished", Again>>> = {
  rejected: "by the codes in `rejected` and `aborted`",
  deadline: "yes",
  unreachable: "yes",
  source: "yes",
  canary_left: "yes",
  unfinished: "yes",
};
