/**
 * The codes that the client prints as `reason`, each with its meaning and remedy. `npm run manual` generates
 * `docs/reference/reasons.md` from these tables. The codes are frozen, but their texts may change.
 */
import type { EditError } from "../../../kernel/core/index/trees/edit.ts";
import type { ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import type { VotersFailure } from "../../../kernel/client/voters/voters-client.ts";

/** Whether a script should retry the command after a pause. If omitted, a person has to investigate first. */
export type RetryAdvice = "yes" | `by ${string}`;
export type ReasonText = readonly [means: string, todo: string, again?: RetryAdvice];

/**
 * Reasons why a server rejects or aborts an upload. Servers running 0.6.12 use only the first seven. A code that is not
 * listed here is printed without an explanation.
 */
export const UPLOAD_REASONS: Readonly<Record<string, ReasonText>> = {
  no_config: [
    "the server has no configuration for this base directory",
    "check the first component of the path, or add a configuration file for it on the server",
  ],
  config_level_mismatch: [
    "the path does not have the depth that the server's `num-levels` setting requires",
    "add or remove a path component",
  ],
  signature_mismatch: [
    "none of your keys is authorised to deploy to this path",
    "add your public key to the server's master.key or to a key file listed in `upload-keys`, or choose another key with -i",
  ],
  already_exists: [
    "the path already has a different version",
    "use --replace (the default mode of `ciruela promote`) unless the directory is append-only, use another path, or keep the existing version with `ciruela sync --append-weak` or `ciruela upload -x`",
  ],
  already_uploading_different_version: [
    "a different version is being uploaded to this path",
    "try again when that upload has finished",
    "yes",
  ],
  dir_is_append_only: [
    "the base directory is append-only, so its versions cannot be replaced",
    "deploy to a new path with `ciruela sync --append`, or with the same option of `promote`",
  ],
  replace_doesnt_match_index: [
    "the current version is not the one that you expected to replace",
    "check which version was deployed in the meantime, and decide whether yours should still replace it",
  ],
  older_than_present: [
    "the path already has a version that was signed later than yours",
    "decide whether yours should replace it, or check the clocks if there was no other recent deployment",
  ],
  timestamp_in_future: [
    "the signature's timestamp is in the future according to the server's clock",
    "synchronise the clocks of the server and this machine",
  ],
  taken_back: [
    "this version was cancelled, either by a failed canary or by `ciruela release stop`, or a rollback came after its command had started",
    "fix the files and deploy again, or run `ciruela release retry`",
  ],
  already_removed: [
    "the server deleted this version after it was signed",
    "deploy it again to give it a new signature",
  ],
  path_deleted: [
    "the path was deleted after this version was signed",
    "deploy it again, and check this machine's clock if that fails too",
  ],
  path_expired: [
    "this version has expired, or a later one has",
    "deploy it again, with an `--expires` that is longer than the whole command takes; check this machine's clock if that fails too",
  ],
  delete_not_allowed: [
    "your key alone may not delete this path or let it expire, because the directory is append-only, needs more signatures, or forbids deletion",
    "ask the operator to set `allow-delete: true` for the directory in server.yaml",
  ],
  approval_required: [
    "the directory needs more keys than have signed or approved this change",
    "ask the holder of another deploy key to run `ciruela approve`",
  ],
  approval_same_key: [
    "one key has signed or approved this change twice, and counts only once",
    "ask the holder of another deploy key to run `ciruela approve`",
  ],
  approval_mismatch: [
    "an unused approval is for another path or other files; with `retain`, any deployment since the approval changes the files",
    "ask the approver to run the `ciruela approve` command that this attempt prints",
  ],
  approval_expired: ["the approval has expired", "ask the approver to run `ciruela approve` again"],
  record_missing: [
    "the directory accepts only changes whose record names its environment, and this one names none",
    "add --environment NAME, or `environment` to the target in ciruela.yaml, and `ciruela doctor` reports the name",
  ],
  wrong_environment: [
    "the change was signed for another environment than the directory's",
    "check the hosts, and --environment or the target's `environment`",
  ],
  bad_record: [
    "a record is malformed or too large, or its signature is not for this change",
    "check that the client and the server run the same Ciruela release",
  ],
  catalog_full: [
    "the server has reached its limit on the number of paths or directories",
    "remove unused paths with `ciruela delete`, or use another base directory",
  ],
  other_device: [
    "the destination is a mount point on the server",
    "see the server's /status/ endpoint for details",
  ],
  not_a_directory: [
    "the server has a file where the path needs a directory",
    "see the server's /status/ endpoint for details",
  ],
  is_a_link: [
    "the server has a symbolic link where the path needs a directory",
    "see the server's /status/ endpoint for details",
  ],
  too_many_open: ["the server has too many open files", "raise its open file limit"],
  stage_unsynced: ["the server could not sync the files to disk", "check the server's log"],
  reserved_name: ["the path contains a name that is reserved by the server", "use another name"],
  name_too_long: ["a component of the path is too long", "use a shorter name"],
  busy: ["the server has reached its upload limit", "try again later", "yes"],
  too_many_requests: ["the server has reached its request limit", "try again later", "yes"],
  too_many_watches: [
    "this connection has reached the server's limit on watched paths",
    "deploy fewer directories at once",
  ],
  not_running: ["the server is starting or stopping", "try again in a few seconds", "yes"],
  superseded_by_newer: [
    "a newer version was deployed to this path during your upload",
    "check that version, and decide whether yours should replace it",
  ],
  images_of_other_levels: [
    "the path overlaps versions that were stored before the server's `num-levels` setting was changed",
    "use another path, or see the server's /status/ endpoint for details",
  ],
  index_invalid: [
    "the server cannot read the index of this version",
    "check that the client and the server run the same Ciruela release",
  ],
  index_conflict: [
    "two names in the source differ only in case or Unicode normalisation, which the server's file system does not distinguish",
    "rename one of them, or move the server's base directory to another file system",
  ],
  index_not_text: [
    "a file name in the source is not valid UTF-8, which 0.6.12 cannot store, and a server is unreachable or runs 0.6.12",
    "rename the file, or make sure that all servers are running and upgraded",
  ],
  index_name_too_long: [
    "a name in the source is too long for the server's file system",
    "shorten it, or move the server's base directory to another file system",
  ],
  no_space: ["the server's disk is full", "free some disk space on the server, then try again"],
  disk_full: ["the server's disk is full", "free some disk space on the server, then try again"],
  exchange_unsupported: [
    "the server's file system cannot swap two directories atomically",
    "move the server's base directory to another file system",
  ],
  read_only: [
    "the server's file system is read-only",
    "add the directory to ReadWritePaths= in its systemd unit and restart it, or check its disk",
  ],
  not_permitted: [
    "the server does not have permission to write to its directory",
    "check the ownership of its base directory and database directory",
  ],
  missing: ["the base directory does not exist on the server", "create it, or mount its file system"],
  io: ["the server had a disk I/O error", "check the server's log"],
  stage_incomplete: [
    "the files on the server's disk differ from what the server wrote",
    "check the server's log",
  ],
  canary_failed: [
    "the version failed on a canary server, so the servers returned to the previous version, if there was one",
    "fix the fault that the canary reports, and deploy again",
  ],
  check_refused: [
    "the server's `check` hook rejected this version",
    "fix the files and deploy again, or fix the server and run `ciruela release retry`",
  ],
  after_failed: [
    "the server's `after` hook failed for this version, and another version has replaced it",
    "read the hook's output",
  ],
  check_failed: [
    "the server's `check` hook did not run to completion",
    "fix `check` in the server's server.yaml, then deploy again; otherwise the server retries only after two minutes, and only if a peer has the version",
  ],
  check_changed: [
    "the server's `check` hook modified the directory that it was checking",
    "make the hook write elsewhere, then deploy again",
  ],
  cluster_abort_no_file_source: [
    "some blocks are unavailable, because the client exited, a source file changed, or a rollback, a patch or `retain` relies on a damaged copy",
    "deploy the whole directory again without modifying it meanwhile, or roll back to another version with `--to`; if a deployment needs damaged retained files, restore them all in one `ciruela patch`, or add `--retain '!FILE'` or `--drop-retained`",
    "yes",
  ],
};

/** Reasons why a local source directory cannot be read. */
export const SOURCE_REASONS = {
  missing: [
    "a file or directory in the source was removed while it was being read",
    "try again when nothing is writing to the source",
    "by `message`",
  ],
  not_permitted: [
    "you do not have permission to read a file or directory in the source",
    "fix its permissions, or remove it from the source",
  ],
  not_a_directory: ["the source is not a directory", "specify a directory"],
  is_a_link: [
    "a file was replaced by a symbolic link while it was being read",
    "try again when nothing is writing to the source",
    "yes",
  ],
  is_a_directory: [
    "a file was replaced by a directory while it was being read",
    "try again when nothing is writing to the source",
    "yes",
  ],
  source_changed: [
    "the source kept changing during repeated scans",
    "try again when nothing is writing to the source",
    "yes",
  ],
  changed_while_uploaded: [
    "a file changed before any server had a complete copy",
    "try again when nothing is writing to the source",
    "yes",
  ],
  source_empty: [
    "the source has no files, or only dangling links, so deploying it would remove every file at the path",
    "if that is intended, add `--allow-empty`; to deploy the targets of links, add `--copy-outside-links`",
  ],
  ignore_file: ["a `.ciruelaignore` file cannot be used", "fix the problem described in the message"],
  ignore_pattern: [
    "an exclusion pattern does not match what was intended, so it would publish what it was written to exclude",
    "correct the pattern as the message describes, and check the result with `--dry-run`",
  ],
  broken_source: [
    "the input is [known to be broken](exclusions.md#broken-input): an empty pipe, a link without its target, a Git LFS pointer, or a SQLite database with commits in its log",
    "fix it as the message describes, or publish it on purpose with a negated pattern such as `!uploads`, or `--allow-empty` for a pipe",
  ],
  sensitive_file: [
    "the command would publish a [secret](exclusions.md#sensitive-files), or restore a file that the destination excludes",
    "exclude the file, or publish it on purpose with a negated pattern such as `!.env`, with `put-file`, or by naming the stored version",
  ],
  index_not_text: [
    "a file name is not valid UTF-8, which crashes 0.6.12 servers",
    "rename the file, or upgrade those servers first",
  ],
  large_blocks_unsupported: [
    "the version has blocks of 1 MiB, which a server does not support",
    "upgrade that server, or use `--block-size 32KiB` for a version of up to 53 GB",
  ],
  too_many_links: [
    "a symbolic link leads to a directory that contains it, so `--copy-outside-links` cannot copy its target",
    "exclude the link",
  ],
  name_too_long: ["a path in the source is too long", "shorten it"],
  unsupported: ["the source has more entries than an index can hold", "split it into several directories"],
  index_too_large: [
    "the source exceeds the maximum size or file count of a version",
    "omit `--block-size 32KiB` if you have set it, remove the largest files, or split the source into several directories",
  ],
  too_many_open: ["the client has too many open files", "raise the open file limit (`ulimit -n`)"],
  io: [
    "the source cannot be read, or a file changed while it was being read",
    "check the disk, then try again",
  ],
  queue_full: ["the client has too many queued disk requests", "deploy fewer directories at once"],
} as const satisfies Readonly<Record<string, ReasonText>>;

/** Reasons why an image cannot be read from the servers. */
export const READ_REASONS: Readonly<Record<ReadErrorCode, ReasonText>> = {
  unreachable: [
    "no server sent a usable response",
    "check the host and port, and that ciruela-server is running",
    "yes",
  ],
  may_not_read: [
    "the cluster is closed, and none of your keys has read access to this path",
    "have your key added to the base directory's `download-keys` or, if it has none, its `upload-keys`, or choose another key with -i",
  ],
  nothing_there: [
    "none of the servers queried has a version at this path",
    "use `ciruela status -d PATH` to find a server that has one, or deploy the path first",
  ],
  index_invalid: ["a server sent an invalid index or block", "check that server's disk and Ciruela release"],
  not_as_listed: [
    "the servers list one version but send another, and none reports a download in progress",
    "check their /status/ endpoints",
  ],
  not_signed: [
    "the version is not signed by a key in `--trusted-keys` or, without that option, by one that most servers accept",
    "list every key that deploys to this path with `--trusted-keys`",
  ],
  no_such_file: ["the file does not exist in this version", "list the files with `ciruela ls`"],
  is_a_directory: ["the path is a directory", "specify a file"],
  not_a_directory: ["a component of the path is not a directory", "choose another path"],
  is_a_link: ["the path is a symbolic link", "specify its target"],
  unsupported: [
    "the index uses a hash algorithm or block size that this client cannot upload",
    "deploy the whole directory with `ciruela sync`",
  ],
  gone: ["the version was replaced while it was being read", "try again", "yes"],
  incomplete: [
    "a server lists the version but did not send all of it",
    "try again; if the error persists, check that server's disk and redeploy the version",
    "yes",
  ],
  local_disk: ["the local disk cannot be written", "free some disk space, or choose another directory"],
  unsupported_name: [
    "the local file system cannot store a name or symbolic link of this version, so nothing was downloaded",
    "download it on Linux, or read single files with `ciruela cat`",
  ],
  deadline: ["the deadline passed before everything was read", "try again, or raise `--deadline`", "yes"],
  stopped: ["the command was stopped before everything was read", "run it again", "yes"],
};

/** Reasons why `ciruela patch` cannot apply a change. */
export const CHANGE_REASONS: Readonly<Record<EditError, ReasonText>> = {
  no_such_entry: ["the file or directory does not exist in this version", "list the files with `ciruela ls`"],
  already_there: ["the new path already exists", "remove it first"],
  is_a_directory: ["the path is a directory", "specify a file"],
  is_a_link: ["the path is a symbolic link", "remove it first, or specify its target"],
  not_a_directory: ["a component of the path is not a directory", "choose another path"],
  into_itself: ["a directory cannot be moved or copied into itself", "choose another path"],
  is_the_root: ["the path is the root of the deployed directory", "specify a file or directory inside it"],
  path_too_long: ["the new path is longer than an index can hold", "shorten it"],
};

/** Reasons why `ciruela voters` fails. */
export const VOTERS_REASONS: Readonly<Record<VotersFailure["code"], ReasonText>> = {
  unreachable: READ_REASONS.unreachable,
  may_not_read: READ_REASONS.may_not_read,
  older_server: [
    "the server does not support `ciruela voters`",
    "upgrade it, and do not disable the `votes` or `membership` feature",
  ],
  not_served: ["the server does not have the base directory", "check `--dir`, or name another host"],
  server_error: ["the server could not handle the request", "check its log and its database disk"],
  unknown_server: [
    "no suitable server has this name",
    "check its spelling, and list a new server in `peers.txt` first",
  ],
  ambiguous_server: ["the name matches several servers", "use an address or a machine ID"],
  invalid_list: ["the list would be empty or too long", "keep between one and nine voters"],
  not_master_key: ["none of your keys is in the server's `master.key`", "give a master key with `-i`"],
  already_initialised: [
    "the directory already has other voters",
    "use `ciruela voters add`, `remove` or `replace`",
  ],
  not_initialised: ["the directory has no voters in use", "run `ciruela voters init`"],
  pinned: ["`voters` in `server.yaml` pins another list", "change or remove that setting on every server"],
  below_voter_count: [
    "the list would be shorter than `voter-count` in `server.yaml`",
    "lower that setting first, or use `ciruela voters replace`",
  ],
  duplicate_machine_id: ["two servers have the same machine ID", "give each server its own"],
  no_majority: [
    "no majority of the current voters is available",
    "start the missing voters, or run `ciruela voters reset` if they are permanently lost",
    "yes",
  ],
  no_new_majority: [
    "no majority of the new list would be available",
    "start or remove the missing voters first",
    "yes",
  ],
  server_not_ready: ["a server is not ready to vote", "run `ciruela doctor`, then try again", "yes"],
  outdated: ["another change of the voters was in progress", "try again", "yes"],
  deadline: ["the deadline passed", "try again, or raise `--deadline`", "yes"],
  stopped: ["the command was stopped", "run it again", "yes"],
};

/** Reasons for command failures that the tables above do not cover. The error message gives the details. */
export const COMMAND_REASONS = {
  usage: ["the command line is invalid", "see the command's `--help`"],
  host: ["a host on the command line is invalid", "use HOST or HOST:PORT"],
  destination: ["a path on the command line is invalid, or `--output` already exists", "correct the path"],
  project: [
    "ciruela.yaml is invalid, or does not have the target or setting that the command needs",
    "fix the line given in the message",
  ],
  would_fail: [
    "a dry run found that the upload would fail, with the reason code in `cause`",
    "follow the advice in the message",
  ],
  ambiguous_rollback: [
    "a plain `rollback` follows a rollback or a deployment that is not live, which is only a warning without `on-ambiguity: refuse`; or `--from` names a build that a later change to files keeps live, or may",
    "name the faulty version with `--from`, or the one to restore with `--to`",
  ],
  ambiguous_target: [
    "the command would change the default target, but runs in the directory of another target; without `on-ambiguity: refuse`, this is a warning",
    "add `--target NAME`",
  ],
  keys: ["a key cannot be read or cannot sign", "fix the problem described in the message"],
  source: ["a local file or directory cannot be read", "fix the problem described in the message"],
  remote: [
    "`edit`, `put-file`: the file cannot be read from the servers",
    "see the message for the cause",
    "by `message`",
  ],
  unknown_cluster: [
    "`CI` is set, and the server's cluster key is neither pinned nor in known_clusters",
    "verify the fingerprint in the message, and pin it with `cluster` in ciruela.yaml or `CIRUELA_CLUSTER`",
  ],
  other_cluster_key: [
    "the server's cluster key does not match `--cluster` or known_clusters",
    "check the host, and ask the operator whether the key was rotated",
  ],
  no_tls: [
    "the server does not use TLS, but `--cluster` or known_clusters requires it",
    "check the host, and ask the operator whether the cluster is now open",
  ],
  key_not_allowed: [
    "the cluster is closed, and its servers accept none of your keys",
    "ask the operator to add your key, or choose another key with -i",
  ],
  no_history: [
    "no server has an intact version of this path, or the servers are too old to report their history",
    "check the path with `ciruela status -d PATH`, or list its past with `ciruela history --all`",
  ],
  servers_silent: [
    "servers that may have the version did not respond",
    "run `ciruela status -d PATH` to see why, then try again",
    "yes",
  ],
  no_such_version: [
    "the requested version is not in the history of the path, or no earlier version was kept",
    "list the versions with `ciruela history`; `keep-versions` in server.yaml sets how many are kept, as does `keep-max-directories` with `auto-clean`",
  ],
  test_failed: [
    "the command of `--test` has exited with an error, so the client has tried to undo the deployment",
    "see the output of the test; the warning `not_rolled_back` explains a build that stays live",
  ],
  test_unfinished: [
    "the shell for `--test` could not start, or the deadline or a signal has ended it, so the build stays live",
    "test the build yourself, and if it is faulty, run the `rollback --from` in the warning",
  ],
  unverified_base: [
    "the version to change has not passed its canary rollout, and there is no earlier one to return to",
    "deploy a corrected version with `sync`, or name this one with `--old-image`",
  ],
  revoked_signer: [
    "the command would sign the files of a version whose key the servers no longer accept",
    "deploy a trusted copy, name the version as the message shows, or retire a rotated key",
  ],
  assets_rejected: [
    "`--retain`: a server's `check` hook rejected the current version with the new assets, so no server has switched",
    "correct the assets or, if the hook objects to the current files, deploy with `--drop-retained`",
  ],
  nothing_open: [
    "`release`: the newest version is live on all servers, and no version was rejected or cancelled",
    "see `ciruela history`, or use `ciruela rollback` to return to the previous version",
  ],
  older_servers: [
    "some servers do not support records, so they would miss a deletion, an expiry or a message",
    "upgrade the servers that the message names, or add `--allow-older-servers`",
  ],
  declined: ["`delete`: you did not confirm the deletion", "answer yes, or add `--yes`"],
  clock_behind: [
    "`delete`: the live version was signed far ahead of this machine's clock",
    "synchronise the clocks",
  ],
  log_invalid: [
    "`history --all --verify`: an entry has an invalid signature, or none by a key in `--trusted-keys`",
    "treat the marked entries as forged, or add the missing key to the file",
  ],
  ambiguous: [
    "the name matches more than one image ID or commit, or its commit has several builds",
    "use one of the IDs that `ciruela history` lists",
  ],
  other_cluster: [
    "`audit`: the version on the `--against` cluster cannot be read",
    "see the message for the cause",
    "by `message`",
  ],
  block_size_differs: [
    "`--retain`: the build and the current version have different block sizes",
    "use the `--block-size` that the message names, or add `--drop-retained`",
  ],
  canary_unknown: [
    "`--canary`: a server does not support canary rollouts",
    "upgrade that server, or deploy with `--canary all`",
  ],
  not_mounted: [
    "`mount`: nothing is mounted at the directory, and it has no uncommitted changes",
    "see `ciruela mount list`",
  ],
  mounted: ["`mount`: the directory is already mounted", "unmount it, or choose another directory"],
  no_mount: ["the directory cannot be mounted on this machine", "follow the advice in the message"],
  changes_kept: [
    "`mount`: the directory has uncommitted changes",
    "deploy them with `ciruela mount commit`, or discard them with `ciruela mount discard`",
  ],
  superseded: ["another change was deployed first", "run the command again, or use `--redo`", "yes"],
  conflict: [
    "`mount commit --redo`: another deployment changed the same files",
    "copy the listed files elsewhere, run `ciruela mount discard` and make your changes again",
  ],
  arriving: [
    "the change was rejected because the servers are downloading a newer version",
    "run the command again when `ciruela status` shows it as complete, or cancel a waiting rollout with `ciruela release stop -d PATH`",
    "yes",
  ],
  ssh_failed: ["`setup`: the SSH connection failed", "check that `ssh HOST bash` works", "yes"],
  not_root: ["`setup`: sudo failed", "log in as root, or allow sudo"],
  setup_running: ["`setup`: another setup is connected to the host", "wait for it", "yes"],
  unsuitable_host: ["`setup`: a host does not meet a requirement", "follow the advice in the message"],
  two_clusters: [
    "`setup`: the hosts or the target belong to different clusters",
    "leave a host out, or use another `--target`",
  ],
  member_down: ["`setup`: the service of a member is not running", "start it, or retire the server"],
  no_program: [
    "`setup`: no suitable program can be installed on a host",
    "add `--install FILE`, or use a newer client",
  ],
  wrong_address: [
    "`setup`: a name does not lead to its server from the others",
    "fix the name, or give `HOST=ADDRESS`",
  ],
  port_closed: [
    "`setup`: the servers cannot connect to each other",
    "run the firewall command in the message",
  ],
  step_failed: ["`setup`: a command failed on a host", "fix the cause, and run `setup` again"],
  invalid_configuration: [
    "`setup`: the cluster directory is invalid, or a server rejects it",
    "correct the file that the message names",
  ],
  stale_checkout: [
    "`setup`: the servers have a change that the cluster directory does not have",
    "update your checkout, or use `--import` or `--overwrite`",
  ],
  edited_on_server: [
    "`setup`: a file was edited on a server",
    "keep the edit with `--import`, or discard it with `--overwrite`",
  ],
  keys_differ: [
    "`setup`: the members have different deploy keys, so none are copied to a new server",
    "give them the same keys first",
  ],
  unconfirmed_edit: ["`setup`: you did not confirm the changes", "answer yes, or add `--yes`"],
  unhealthy_server: ["`setup`: a server did not start or catch up", "fix the cause, and run `setup` again"],
  unsupported_platform: ["`mount` needs Linux with glibc, and the npm package koffi", "use `ciruela get`"],
  text_kept: [
    "`edit`, `mount`: your changes were not uploaded, but were kept locally",
    "recover them from the file or directory given in the message",
  ],
  interrupted: [
    "the command was interrupted by a signal",
    "see the message for the progress of each upload",
    "yes",
  ],
  bug: ["ciruela failed unexpectedly", "report the bug and include the message"],
} as const satisfies Readonly<Record<string, ReasonText>>;

/** An error code that originates in the client rather than on a server. */
export type ClientErrorCode =
  | keyof typeof SOURCE_REASONS
  | keyof typeof READ_REASONS
  | keyof typeof CHANGE_REASONS
  | keyof typeof VOTERS_REASONS
  | keyof typeof COMMAND_REASONS;

export function explainUploadReason(reason: string): string | null {
  return explainReason(UPLOAD_REASONS, reason);
}

export function uploadReasonMeaningOf(reason: string): string | null {
  return Object.entries(UPLOAD_REASONS).find(([code]) => code === reason)?.[1][0] ?? null;
}

export function explainSourceReason(code: string): string | null {
  return explainReason(SOURCE_REASONS, code);
}

function explainReason(table: Readonly<Record<string, ReasonText>>, code: string): string | null {
  const text = Object.hasOwn(table, code) ? table[code] : undefined;
  return text === undefined ? null : formatReasonText(text);
}

export function formatReasonText([meaning, remedy]: ReasonText): string {
  return `${meaning}; ${remedy}`;
}

/** Descriptions of each way an upload can end. The first four texts come from 0.6.12, and scripts match them. */
export const UPLOAD_OUTCOME_TEXTS = {
  received: "received",
  rejected: "some hosts rejected the download",
  deadline: "deadline reached",
  unreachable: "no host can be reached",
  // ciruela 0.6.12 does not have the upload outcomes below.
  source: "the source no longer has all blocks",
  hook: "the servers have the version, but the `after` hook failed on at least one",
  may_not_read:
    "a server that refuses your keys cannot confirm the version, and one before 1.0.0-alpha.8 needs read access for that: add a key with -i, or omit --confirm",
  no_majority: "too few servers became available for a vote before the deadline, so nothing was changed",
  canary_left:
    "a canary server has left the cluster, so the rollout cannot finish: deploy again, or run `ciruela release stop -d PATH`",
} as const;
