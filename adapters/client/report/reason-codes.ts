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
    "use --replace or another path, or keep the existing version with `ciruela sync --append-weak` or `ciruela upload -x`",
  ],
  already_uploading_different_version: [
    "a different version is being uploaded to this path",
    "try again when that upload has finished",
    "yes",
  ],
  dir_is_append_only: [
    "the base directory is append-only, so its versions cannot be replaced",
    "deploy to a new path with `ciruela sync --append`",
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
    "this version was cancelled, either by a failed canary or by `ciruela release stop`",
    "fix the files and deploy again, or run `ciruela release retry`",
  ],
  already_removed: [
    "the server deleted this version after it was signed",
    "deploy it again to give it a new signature",
  ],
  catalog_full: [
    "the server has reached its limit on the number of paths or directories",
    "delete unused paths on the server, or use another base directory",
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
  read_only: ["the server's file system is read-only", "check the disk and its mount options"],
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
    "fix `check` in the server's server.yaml, then deploy again",
  ],
  check_changed: [
    "the server's `check` hook modified the directory that it was checking",
    "make the hook write elsewhere, then deploy again",
  ],
  cluster_abort_no_file_source: [
    "some blocks are unavailable, because the client exited, a source file changed, or a rollback or patch relies on a damaged copy",
    "deploy the whole directory again, and do not modify it until the upload finishes",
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
    "the source has no files, so deploying it would remove every file at the path",
    "if that is intended, add `--allow-empty`",
  ],
  ignore_file: ["a `.ciruelaignore` file cannot be used", "fix the problem described in the message"],
  index_not_text: [
    "a file name is not valid UTF-8, which crashes 0.6.12 servers",
    "rename the file, or upgrade those servers first",
  ],
  name_too_long: ["a path in the source is too long", "shorten it"],
  unsupported: ["the source has more entries than an index can hold", "split it into several directories"],
  index_too_large: [
    "the source exceeds the maximum size or file count of a version",
    "remove the largest files, or split the source into several directories",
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
    "have your key added to the base directory's `upload-keys` or `download-keys`, or choose another key with -i",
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
    "the version is not signed by a key in `--trusted-keys`",
    "check that the file lists every key that deploys to this path",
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
    "try again, and redeploy the version if the error persists",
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
  keys: ["a key cannot be read or cannot sign", "fix the problem described in the message"],
  source: ["a local file or directory cannot be read", "fix the problem described in the message"],
  remote: [
    "`edit`, `put-file`: the file cannot be read from the servers",
    "see the message for the cause",
    "by `message`",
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
    "no server has a version of this path, or the servers are too old to report their history",
    "check the path with `ciruela status -d PATH`",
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
  unverified_base: [
    "the version to change has not passed its canary rollout, and there is no earlier one to return to",
    "deploy a corrected version with `sync`, or name this one with `--old-image`",
  ],
  revoked_signer: [
    "the command would sign the files of a version whose key the servers no longer accept",
    "deploy a trusted copy, name the version as the message shows, or retire a rotated key",
  ],
  nothing_open: [
    "`release`: the newest version is live on all servers, and no version was rejected or cancelled",
    "see `ciruela history`, or use `ciruela rollback` to return to the previous version",
  ],
  ambiguous: ["the prefix matches more than one image ID", "use a longer prefix"],
  other_cluster: [
    "`audit`: the version on the `--against` cluster cannot be read",
    "see the message for the cause",
    "by `message`",
  ],
  canary_unknown: [
    "`--canary`: a server does not support canary rollouts",
    "upgrade that server, or omit `--canary`",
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

/** Reason codes of the JSON objects of type `warning`. */
export const WARNING_REASONS = {
  slow_clock: ["the newest signature is ahead of this machine's clock", "synchronise the clocks"],
  clocks_differ: [
    "a server's clock differs from this machine's",
    "correct the clock identified by the `wrong` field",
  ],
  new_cluster: [
    "this is the first connection to a cluster that uses TLS",
    "verify the fingerprint in the message with the cluster's operator",
  ],
  outdated_fingerprint: [
    "the pinned fingerprint is that of a replaced cluster key, and only clients that saw the rotation still trust the servers",
    "pin the fingerprint in the message instead",
  ],
  untrusted_signer: [
    "the command is signing files from a version that is not signed by a key you trust",
    "if you know the key, add the line in the message to `trusted_keys`; use `--trusted-keys` to make this an error",
  ],
  revoked_live: [
    "`status` found a live version that was signed by a revoked key, and may be forged",
    "deploy a trusted copy, roll back, or retire a rotated key",
  ],
  sensitive_unchecked: [
    "the version to restore could not be read in time, so it was not fully checked for sensitive files",
    "review its files with `ciruela diff` or `ciruela ls`",
  ],
  repeated_option: [
    "an option that takes one value was given different values, and only the last one is used",
    "remove the others, or run the command once for each value",
  ],
  version_skipped: [
    "`rollback` skipped a version for the cause that the message names, such as a failed hook or rollout",
    "to restore that version, name it with `--to`",
  ],
  revoked_skipped: [
    "`rollback` skipped a version whose key the servers no longer accept",
    "to restore that version, name it with `--to`",
  ],
  trusted_keys_wrong: [
    "a line in `trusted_keys` is invalid and was ignored",
    "fix the line given in the message",
  ],
  no_majority: [
    "a conditional change is waiting, because the servers in `hosts` are missing: it needs a majority of the voters, or every listed server if there are no voters yet",
    "start them, or follow the message, which names `ciruela voters init` or `reset`",
  ],
  unguarded: [
    "a conditional change proceeds without the guarantee; `cause` is `older_server`, `two_voters`, `voters_disagree`, `duplicate_machine_id` or `no_majority`",
    "follow the message, and avoid concurrent changes until then",
  ],
  unconditional: [
    "a rollback found no majority of the voters, and was sent as an unconditional upload",
    "when the voters are back, check whether it replaced a change that you need",
  ],
  voters_disagree: [
    "servers of an older release disagree on the voter list, so the change was decided by the previous voters",
    "upgrade all servers",
  ],
  voters_at_risk: [
    "`status`, `voters`: one more failure of a voter would block conditional changes",
    "start or replace the voters in `hosts`, or add voters",
  ],
  voters_blocked: [
    "`status`, `voters`: no majority of the voters is available",
    "start the voters in `hosts`, or run `ciruela voters reset` if they are permanently lost",
  ],
  voters_shrunk: [
    "`voters replace` shortened the list, because the new server was already a voter",
    "add another voter",
  ],
  voters_reset: [
    "`voters reset` can lose changes that only the unreachable voters have",
    "keep those voters stopped unless you reset a test copy, and check the files afterwards",
  ],
  canary_skipped: [
    "`release retry` deploys to all servers at once, although the failed rollout had canary steps",
    "add the `--canary` option in the message",
  ],
  way_back_valid: [
    "a canary rollout finished, but its pre-signed rollback may still be valid",
    "deploy the same version again without `--canary`",
  ],
  key_skipped: [
    "ssh-agent refused to sign with one of its keys, so only the other keys were used",
    "choose a key with `-i KEY.pub`",
  ],
  signature_late: [
    "ssh-agent did not sign within the 5 seconds that a closed cluster allows",
    "confirm the agent's prompt when it appears again",
  ],
  source_rescanned: [
    "the source changed while it was being read, so the client is scanning it again",
    "finish the build before the upload starts",
  ],
  sensitive_file: [
    "the source or the restored version includes `.git`, a `.env` file, a private key or a misnamed `.ciruelaignore`",
    "exclude it, or add a negated pattern such as `!.env` if it is meant to be published",
  ],
  dangling_link: [
    "a symbolic link leaves the source, or points to an excluded path",
    "replace it with a copy, or name it in a negated pattern such as `!uploads` if the servers have its target",
  ],
  ignore_pattern: [
    "an exclusion pattern probably does not match what was intended",
    "follow the advice in the message, and check the result with `--dry-run`",
  ],
  executable_bits: [
    "some files may not have the executable bit that you expect, because of Windows or an unused pattern",
    "set the bit with `sync --executable` or `patch --set-exec`",
  ],
  unusable_key: [
    "a dry run found a key problem that would make the upload fail",
    "follow the advice in the message",
  ],
  would_fail: [
    "a dry run found that the upload would fail, with the reason code in `cause`",
    "follow the advice in the message",
  ],
  relayed: [
    "the servers in `hosts` were not reached directly, so the server in `host` relayed their responses",
    "nothing, if you work through a bastion or a load balancer; otherwise check the firewall",
  ],
  silent_unknown: [
    "the servers are too old to report which servers in peers.txt are unreachable",
    "check by other means that no server is down",
  ],
  download_stalled: [
    "the servers are downloading a version, but no reachable server or client has its remaining blocks",
    "run the interrupted command again or, if the path has a live version, `ciruela release stop -d PATH`; otherwise the servers abandon the version after two minutes",
  ],
  paths_hidden: [
    "`status` shows only the destination of the target, but the servers have other paths",
    "use `--all` to show every path",
  ],
  features_differ: [
    "some servers do not support a protocol extension, so the cluster is not using it",
    "run the same Ciruela release on every server, without `--disable-feature`",
  ],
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
    "--confirm needs read access to this path, which none of your keys has: add a key with -i, or omit --confirm",
  no_majority: "too few servers became available for a vote before the deadline, so nothing was changed",
  canary_left:
    "a canary server has left the cluster, so the rollout cannot finish: deploy again, or run `ciruela release stop -d PATH`",
} as const;
