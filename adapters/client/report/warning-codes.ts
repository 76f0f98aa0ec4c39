/** The meaning and the remedy of each warning that the client prints. */
import type { ReasonText } from "./reason-codes.ts";

/** Reason codes of the JSON objects of type `warning`. */
export const WARNING_REASONS = {
  slow_clock: ["the newest signature is ahead of this machine's clock", "synchronise the clocks"],
  watch_interrupted: [
    "a watch may miss versions, because its servers are down, are cut off from the cluster, or no longer serve the path to you",
    "check the servers with `ciruela status`; the watch continues by itself",
  ],
  watch_servers_behind: [
    "every reachable server has an older version than the one that a watch has delivered, or none, as after a restore from a backup",
    "deploy again, or restart the application or mount, because a watch never goes back",
  ],
  watch_resumed: [
    "the condition that `watch_interrupted` or `watch_servers_behind` reported has ended",
    "no action is needed",
  ],
  partly_approved: [
    "some servers have rejected an approval",
    "give all servers the same deploy keys and policy",
  ],
  clocks_differ: [
    "a server's clock differs from this machine's",
    "correct the clock identified by the `wrong` field",
  ],
  version_delayed: [
    "the server in `host` delayed the version, because the path changes more than once per second",
    "if no HTTP cache serves the directory, set `mtime-step: 1ms` on every server; their file systems must store milliseconds",
  ],
  added_files_removed: [
    "a program on the server in `host` had added files to the replaced or repaired version, and they leave the path with it; servers with the same number of files and the same first one share a warning",
    "copy them from the [hidden tree](storage.md#image-directories) at once, keep such data elsewhere, and deploy a symbolic link to it",
  ],
  no_versions_directory: [
    "`setup`, or a path's first deployment, found PHP, Python or Node.js server code, which can mix two versions because the base directory has no versions directory",
    "set [`versions-directory`](versions-directory.md) on every server, unless the servers do not run this code",
  ],
  minority_append: [
    "at most half of the servers confirmed an append, so the others may have a different version at that path",
    "run `ciruela doctor` when all servers are reachable, and use `--confirm majority` for appends",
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
    "the command is signing the files of a revoked key, because you have named their version",
    "if the key was stolen, deploy a trusted copy instead",
  ],
  revoked_live: [
    "`status` found a live version that was signed by a revoked key, and may be forged",
    "deploy a trusted copy, roll back, or retire a rotated key",
  ],
  deploy_keys_differ: [
    "`status` found a key that may deploy to a base directory on only some of its servers",
    "run `ciruela setup`, or give the servers the same key files by hand",
  ],
  configuration_problem: [
    "`status` found a server that has missed a configuration or a cluster key, or whose configuration is invalid",
    "follow the remedy in the message",
  ],
  server_unlisted: [
    "`status` found a server that gossips to the cluster, but is missing from `peers.txt`",
    "add it with `ciruela setup HOST`, list it by hand, or stop it",
  ],
  removal_missed: [
    "`status` found a deleted or expired path on a server that does not support records",
    "upgrade the servers that the message names",
  ],
  version_skipped: [
    "`rollback` skipped a version for the cause that the message names, such as a failed hook or rollout",
    "to restore that version, name it with `--to`",
  ],
  build_changed: [
    "`--to` names a build that the servers keep only with later changes to its files, so the command restores the last of those",
    "review the files with `ciruela diff`, or deploy the build again",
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
    "start them, or follow the message, which names the line of `peers.txt` to correct, or `ciruela voters init` or `reset`",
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
    "`status`, `voters`, `safe-to-remove`: one more failure of a voter would block conditional changes; after a removal, they depend on the servers in `depends_on`",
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
    "deploy the same version again with `--canary all`",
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
  excluded_file: [
    "`promote` has left out files that the destination excludes",
    "exclude them from the source of the promotion too",
  ],
  block_size_changed: [
    "the version has another [block size](block-sizes.md) than the one that it replaces, so its large files are transferred and stored again",
    "set `block-size` in the target to keep one size",
  ],
  low_space: [
    "a server has less free space than the size of the source",
    "free some space, unless the server already has enough of the files",
  ],
  deadline_at_risk: [
    "at its current rate, the upload will not finish before its deadline",
    "run the command again with a longer `--deadline`",
  ],
  python_bytecode: [
    "the source has Python bytecode that depends on file times, which are not deployed",
    "delete every `__pycache__` and run `python3 -m compileall -f --invalidation-mode checked-hash DIR`, or exclude `__pycache__`",
  ],
  sqlite_wal: [
    "the source has a SQLite database in WAL mode, whose readers must create files beside it",
    "run `PRAGMA journal_mode=DELETE` on it, or name it in a negated pattern if its readers use `immutable=1`",
  ],
  ignore_pattern: [
    "the exclusions leave no files, or `audit` has found a mistaken pattern",
    "follow the advice in the message, and check the result with `--dry-run`",
  ],
  executable_bits: [
    "some files may not have the executable bit that you expect, because of Windows or an unused pattern",
    "set the bit with `sync --executable` or `patch --set-exec`",
  ],
  unusable_key: [
    "a dry run of the library found a key problem that would make the upload fail",
    "follow the advice in the message",
  ],
  undefined_key: [
    "a program passed `key: undefined` to the library, which then uses the default keys",
    "set the variable that should hold the key, or omit the option",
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
  path_state_unknown: [
    "a server may have files at a path that belong to no version, so `status` has no line for them",
    "fix the cause that the message names; `ciruela doctor` prints the remedy",
  ],
  paths_hidden: [
    "`status` shows only the destination of the target, but the servers have other paths",
    "use `--all` to show every path",
  ],
  rollback_repeated: [
    "a server is missing a recent rollback or does not respond, so `rollback` repeats it instead of undoing it",
    "to change the version, name it with `--to`",
  ],
  version_unknown: [
    "`rollback --from` names a full ID or commit that no server has received",
    "no action is needed if its deployment failed before the upload; otherwise check the name and the path, or name the later commit that was deployed",
  ],
  still_served: [
    "the version that `rollback --from` names is still live on servers that `--confirm` does not require",
    "find the cause with `ciruela status`, or add `--confirm all`",
  ],
  not_rolled_back: [
    "`--rollback-on-failure` has left a failed deployment live on some servers",
    "see the message for the cause, and for the command that removes the build",
  ],
  restored_unhealthy: [
    "the `after` hook has also failed, or has not finished, for the version that `--rollback-on-failure` has restored",
    "check the service and the dependencies of the hook, and then run the command in the message",
  ],
  deployment_superseded: [
    "`rollback --from` has named the live build, and also cancels a deployment that started earlier and has not finished",
    "deploy that build again if you want it",
  ],
  permanent_replaced: [
    "a version that expires replaces a permanent one, so the servers will remove the path",
    "if that is a mistake, deploy without `--expires`, or run `ciruela rollback` until seven days after the expiry",
  ],
  expiry_cancelled: [
    "the command replaces or restores a version that has an expiry, and makes the path permanent",
    "delete the path when you no longer need it, or deploy it again with `--expires`",
  ],
  already_expired: [
    "the version went live, but expired before the command ended",
    "use a longer `--expires`, which counts from the start of the command",
  ],
  cleanup_before_expiry: [
    "`--expires` is longer than the directory's `keep-recent`, so `auto-clean` may remove the path earlier",
    "raise `keep-recent` on the servers, or shorten `--expires`",
  ],
  assets_deleted: [
    "a deployment without `retain` deleted retained files, or scripts or style sheets with hashed names, which open pages may still request",
    "add `--retain`, or `retain` in ciruela.yaml",
  ],
  later_commit_replaced: [
    "`sync` replaces a version from a later Git commit, for example because an old job was run again",
    "if that is a mistake, deploy the later commit again",
  ],
  changes_discarded: [
    "`sync` or `promote` replaces a version with changes to files, such as from `put-file`, that the new build does not have",
    "if you need them, run the command in the message, and make them in the source too",
  ],
  build_stays_live: [
    "a plain `rollback` undoes only a change to files, although the servers keep an earlier build",
    "to remove the build too, run the command in the message",
  ],
  reverted_build_restored: [
    "a plain `rollback` restores a build that the live deployment has undone, as after `git revert`",
    "to go further back, use `--to`",
  ],
  commit_not_recorded: [
    "the project is in a Git repository, but Git is missing, refuses the directory or reports no commit",
    "fix the cause in the message, or add `git: false` to the target",
  ],
  retained_space: [
    "a server has no space for a version that retains files of other builds; the message names the largest",
    "deploy the build with `--drop-retained`, or free space on that server",
  ],
  retain_unmatched: [
    "no file of the source matches the `retain` patterns",
    "write the patterns relative to the source, such as `assets/**`",
  ],
  retained_name_reused: [
    "a file that matches `retain` has new content under the same name, and the new content wins",
    "put a hash in the file's name, or leave the file out of `retain`",
  ],
  not_retained: [
    "the guarantee of `retain` does not hold for the version or the servers that the message names",
    "follow the message; pages may miss assets until they are reloaded",
  ],
  edit_not_applied: [
    "`setup`: a cluster directory differs from its servers, and this command has not applied it",
    "run `ciruela setup` without hosts, or add `--yes`",
  ],
  unsafe_configuration: [
    "`setup`: a setting or a copied file is probably a mistake, or `--check-config` warns about an edit",
    "follow the message",
  ],
  lockout: [
    "`setup`: the edit removes the last deploy key, or one that you sign with",
    "decline the edit, unless another key is meant to take over",
  ],
  key_still_accepted: [
    "`setup`: a removed key still works through another file, or the servers accept an old cluster key",
    "remove the key from the file that the message names, or finish the rotation",
  ],
  no_git_history: [
    "`setup`: the project is in a Git repository whose history cannot be read, so only `applied.json` relates it to the servers",
    "fix the cause in the message",
  ],
  import_review: [
    "`setup --import`: the imported files may have secrets, or the servers differ",
    "review the file that the message names before you commit it",
  ],
  server_list_updated: [
    "`setup`: a server had joined or left without an edit of this checkout, so `setup` has updated `cluster.yaml`",
    "commit the file; to undo the change of servers, edit it again",
  ],
  key_left_behind: [
    "`setup`: a removed server was unreachable, and may still have the cluster key",
    "rotate the key if the server could return or was stolen",
  ],
  services_starting: [
    "`setup`: a new server has all data, but its `after` hooks have not ended or a listed service is down, so `/caught-up` does not pass yet",
    "run `ciruela doctor`, which reports the hooks and services that have failed",
  ],
  path_in_use: [
    "`setup`: the default path of a new target already has a version, which `sync` would replace",
    "change `destination` in ciruela.yaml if the version belongs to another project",
  ],
  features_differ: [
    "some servers do not support a protocol extension, so the cluster is not using it",
    "run the same Ciruela release on every server, without `--disable-feature`",
  ],
} as const satisfies Readonly<Record<string, ReasonText>>;
