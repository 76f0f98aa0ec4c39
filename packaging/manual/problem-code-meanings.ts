/** The meaning of each problem code, for `docs/reference/problems.md`. A new code does not compile until it is described here. */
import type { ProblemCode } from "../../kernel/boundary/status/problem-codes/catalog.ts";

export const PROBLEM_CODE_MEANINGS: Readonly<Record<ProblemCode, string>> = {
  config_file: "A configuration, key or certificate file has the fault that `detail` describes.",
  config_missed: "A peer has a configuration from `ciruela setup` that this server has missed.",
  modes_differ: "Listed servers have been in another security mode for more than a day.",
  key_file_missing: "A name in `upload-keys` has no file in `keys/`.",
  key_name_has_extension: "A name in `upload-keys` ends in `.key`. Write it without the extension.",
  signer_unknown: "A peer has a version whose key was not valid on this server when it was signed.",
  levels_differ:
    "A peer has another `num-levels` for the base directory, so its versions are not replicated.",
  too_few_deploy_keys:
    "The directory has fewer deploy keys than `required-signatures`, so nothing can be deployed.",
  policy_unsupported: "Peers run a release that ignores `required-signatures` and `environment`.",
  keep_list_unusable:
    "The [keep list](configuration.md#keep-lists) cannot be used, so `auto-clean` is paused.",
  foreign_cluster: "A listed address belongs to a server with another [cluster ID](voters.md#cluster-id).",
  voters_differ: "The voter list differs from the one that `server.yaml` pins.",
  majority_lost: "No majority of the voters is available, so conditional changes are blocked.",
  majority_at_risk: "One more failure of a voter would block conditional changes.",
  clock_skewed: "This server's clock differs from those of most of its peers.",
  clock_jumped: "The clock has jumped, so `auto-clean` is paused for `pause_s` seconds.",
  clock_before_last_run:
    "The clock is behind the server's last run, so `auto-clean` is paused until it catches up.",
  last_run_long_ago:
    "The clock is far ahead of the server's last run, so `auto-clean` is paused for `pause_s` seconds.",
  last_run_unknown:
    "The time of the last run is unreadable, so `auto-clean` is paused for `pause_s` seconds.",
  machine_id_shared: "The servers in each of `groups` have the same machine ID, and ignore each other.",
  udp_blocked: "No datagram arrives from any other server.",
  tcp_blocked: "Other servers are reachable over UDP, but none over TCP.",
  peer_unreachable: "A listed server responds over neither UDP nor TCP.",
  peer_tcp_only: "A listed server is reachable over TCP, but not over UDP.",
  peer_udp_only: "A listed server is reachable over UDP, but not over TCP.",
  name_unresolved: "A name in `peers.txt` does not resolve. Any previous addresses stay in use.",
  too_many_addresses:
    "A name resolves to more addresses than the server uses. Spread them over several names.",
  too_many_peers: "`peers.txt` resolves to more addresses than the server uses. Remove some entries.",
  peer_list_emptied: "`peers.txt` no longer lists any server. The previous peers stay active for one minute.",
  cantal_failed: "The list of peers from `--cantal` is unavailable or incomplete.",
  own_key_missing: "A listed server uses a cluster key, but this server has none.",
  peer_key_differs: "A listed server uses a cluster key that this server does not have.",
  peer_key_missing: "A listed server has no cluster key, so this closed server ignores it.",
  peer_key_dropped: "A listed server has stopped using the cluster key, so this server ignores it.",
  large_packets_lost: "A peer's large TCP packets are lost, as in a tunnel with a smaller MTU.",
  websocket_blocked: "WebSocket connections to a peer fail, although HTTP works.",
  connection_limit: "The server has refused a connection at its limit per address or in total.",
  watch_limit: "The server has refused a watch at one of its limits, so that client polls.",
  listing_invalid: "A peer has sent an invalid listing.",

  directory_unusable: "A disk error prevents the server from serving a base directory.",
  paths_missing: "Paths in the database are missing from the disk. The server downloads them again.",
  volume_unmounted: "A volume with deployed paths was unmounted while the server was running.",
  space_low: "Free bytes or inodes are below the [reserve](storage.md#disk-space).",
  disk_unwritable: "The server cannot write new files to this file system.",
  disk_frozen: "The disk has not responded for at least a minute.",
  recovery_failed: "A disk error prevented the recovery of a path at start-up.",
  leftover_undeletable: "A temporary file or directory of an earlier run cannot be deleted.",
  state_unusable: "The start-up scan found a file or directory that it cannot read or use.",
  path_not_loaded: "A stored path exceeds a [limit](limits.md#servers) of the server, and was not loaded.",
  version_reappeared: "A removed version is on the disk again. Deploy it again to keep it, or delete it.",
  older_version_reappeared:
    "A version older than the removed one is on the disk. Deploy it again to keep it, or delete it.",
  state_missing:
    "The state file of the last deployed version is missing. The server downloads the version from a peer.",
  version_outdated:
    "The version on the disk is older than the last deployed one. The server downloads that from a peer.",
  download_failed: "A disk error has interrupted a download, or has ended it if `aborted` is true.",
  offer_unstorable: "Other servers have a version that this server cannot store.",
  offer_forbidden: "A peer offers a version that this server's [policy](records.md#policies) rejects.",
  version_too_large: "The version needs more bytes or inodes than are free above the reserve.",
  quota_exceeded: "A write has failed because the disk or a quota is full.",
  name_not_utf8:
    "A file name is not valid UTF-8, and a listed server may run 0.6.12, which crashes on such names.",
  no_source: "Neither the client nor any server has supplied an intact copy of a file or of the index.",
  stalled_by_disk: "A download has stalled because the disk is not responding.",
  stalled_by_network: "A download has stalled because of the network fault whose code is `reason`.",
  stalled_without_source: "A download has stalled because no server or client has the remaining data.",
  stalled_by_peers: "A download has stalled because the servers that have the version are not sending it.",
  approval_revoked: "The live version was approved with a key that has since been revoked.",
  release_lost: "A change to the files of an older version has replaced a release that this server served.",
  versions_conflict: "A peer has a different version at an append-only path.",
  rollout_stalled: "A rollout is not advancing, because the canary `server` has not passed the version.",
  large_blocks_unsupported:
    "A peer is not offered a version, because it does not support [blocks of 1 MiB](block-sizes.md).",
  peer_version_halted: "A peer serves a version whose rollout has failed or was stopped.",
  peer_version_future: "A peer has a version that is dated ahead of this server's clock.",
  peer_version_deleted:
    "A peer still serves a removed path, because it does not support deletions and expiries.",
  peer_version_replayed: "A peer serves a version that this server has already replaced or removed.",
  trees_unverified:
    "Paths may hold another version than the database records, as after a restore, and have not been read yet.",
  tree_unrecorded:
    "The path has [files that belong to no version](repairs.md#trees-without-a-record) in the database.",
  state_unknown: "A disk error prevents the server from finding out whether the path has files.",
  removal_failed: "A disk error prevents the server from removing a path.",
  removal_refused:
    "A peer has removed the path because of a record that this server's keys or policy reject.",
  expiry_unconfirmed:
    "A peer has let the path expire, but this server has no evidence that the expiring version went live.",
  cleanup_failed: "A disk error prevents the deletion of a replaced version or an aborted download.",
  foreign_files_kept:
    "Files that the server did not write or cannot identify are kept in a [foreign tree](repairs.md#foreign-trees).",
  foreign_files_in_use:
    "A foreign tree has a real path that `after` has received, and the hook has not succeeded for a later one. Do not delete it yet.",
  lock_overridden: "A replaced version was deleted although a program had locked it.",
  private_file_reset: "A deployed file was made private, and the repair makes it readable again.",
  volume_in_path: "A volume is mounted inside a version.",
  version_damaged: "The stored version differs from its index.",
  version_deleted:
    "The version's directory, or an entry in it, was [deleted or renamed](repairs.md#missing-directories).",
  hook_modified_files: "A hook has modified the files of the stored version.",
  repair_resumed: "The server is repairing damage that it found before its restart.",
  version_unreadable: "A disk error prevents the server from reading the stored version.",
  check_rejected: "The `check` hook has rejected a version.",
  after_failed: "The `after` hook has failed for a version.",
  service_down: "A listed service has failed, or is in a crash loop.",
  repair_hook_failed:
    "A service or the `after` hook has failed after a repair. The version still counts as healthy.",
  repair_without_hooks: "A version was repaired again, and its services and `after` hook did not run.",
  hook_results_unreadable: "The hook results in the database are unreadable, so new versions are on hold.",
};
