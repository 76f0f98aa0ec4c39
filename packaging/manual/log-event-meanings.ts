/** The meaning of each log event, for `docs/reference/log-events.md`. A new event does not compile until it is described here. */
import type { LogEvent } from "../../kernel/boundary/log-events.ts";

export const LOG_EVENT_MEANINGS: Readonly<Record<LogEvent, string>> = {
  starting: "The process has started. `node` is the Node.js version.",
  recovered: "The start-up scan found this many complete images and resumable downloads.",
  listening: "The server is ready.",
  start_failed: "The server cannot start, and exits.",
  last_run_cut:
    "The previous run did not shut down cleanly or knew of damage, so the server verifies all images.",
  looks_again: "A directory was unreadable at start-up. The server retries after `ms` milliseconds.",
  stopping: "The server received SIGTERM or SIGINT.",
  stopped: "The server shut down cleanly.",
  stop_cut: "Shutdown timed out waiting for a disk. The process exits anyway, and the next start recovers.",
  crashed: "An internal error ended the process. Please report it, and attach the `recording` file.",
  recorded: "SIGUSR2 wrote this file.",
  not_recorded: "A recording could not be written. The server keeps running.",
  problem: "A [problem](problems.md) has appeared, or its text has changed.",
  problem_over: "A problem has cleared, and has not returned for 10 seconds.",
  config_warning: "A configuration file has a suspicious line that does not prevent start-up.",
  configuration_kept: "A [reload](configuration.md#reloading) failed.",
  keys_loaded:
    "The key files have taken effect, at start-up or after a change. `keys` is the number of distinct keys.",
  keys_kept: "See the problem `keys`.",
  peers_kept: "`peers.txt` is invalid. The previous peers stay active.",
  cluster_key_kept: "See the problem `cluster key`.",
  page_token_skipped: "See the problem `page tokens`.",
  certificate_kept: "A `tls-certificate` file is unusable, so the previous or generated certificate applies.",
  security_changed: "The security mode or the set of cluster keys has changed.",
  keep_list_problem: "A [keep list](configuration.md#keep-lists) is unusable.",
  config_changed: "A reload applied a new configuration.",
  directory_added: "The server has started serving a new directory.",
  voters_changed: "The server adopted a new [voter list](voters.md).",
  voter_active: "This server has become a voter of the list `epoch`.",
  change_unguarded: "The server accepted a conditional change that no vote protects from concurrent changes.",
  voters_forced: "The voter list changed without a majority, so recent conditional changes may be lost.",
  upload_accepted: "The server accepted a version from a client.",
  upload_refused:
    "The server rejected a version from a client or peer. See [reason codes](reasons.md#server-rejections).",
  upload_learnt: "The server learnt of a new version from a peer.",
  record_accepted: "The server stored a signed deletion or approval.",
  record_refused: "The server rejected a signed record, such as a deletion or approval.",
  download_started: "The server started downloading a version.",
  download_done: "The version is complete and live at its path.",
  download_superseded: "A newer version cancelled the download.",
  download_aborted: "The server aborted the download.",
  download_resting: "A write failed. The download resumes after a backoff.",
  download_stalled: "The download is [`stalled`](endpoints.md#downloads).",
  block_refused: "`holder` sent a corrupt block, which the server discarded.",
  block_retried: "`holder` did not send a block, so the server requests it elsewhere.",
  delta_refused:
    "Blocks rebuilt from the old version and from `holder` failed verification, so the server requests them whole.",
  difference_refused:
    "An index rebuilt from a delta failed verification, so the server requests the full index.",
  index_refused: "`holder` sent an invalid index, which the server discarded.",
  canary_failed:
    "The version failed on the canary server `machine`. The previous version is restored, if there was one.",
  hook_failed: "A hook failed or rejected the version. `output` is the end of its output.",
  image_missing: "See the problem `images of KEY`.",
  added_files_removed:
    "A program had added `count` entries, such as `file`, to the version that `image` has replaced.",
  image_damaged: "A stored image differs from its index.",
  image_removed:
    "The server removed the path. `cause` is `path_deleted` or `path_expired`, or absent for `auto-clean`.",
  version_evicted: "The server deleted a kept version to free disk space.",
  index_dropped: "The server deleted an index that no path uses.",
  disk_failed: "A file operation failed. See [disk codes](problems.md#disk-codes).",
  peer_address_confirmed:
    "The listed server at `address` also sends from `from`, so that address is now accepted.",
  peer_left: "An address that DNS no longer returns has stopped counting as a server.",
  peer_id_changed: "The machine ID at this address has changed, for example after a reinstallation.",
  own_machine_id_heard:
    "A datagram carried this server's own machine ID. The sender is this server or a clone of it.",
  listing_asked: "A peer has different versions in this base directory, so the server requested its listing.",
  packet_too_large: "A message did not fit in a datagram.",
  frame_refused: "A client or peer sent an invalid message.",
  page_failed: "An HTTP endpoint failed to build its response.",
  lines_held_back:
    "The server suppressed `held` identical lines of the event `of`. This line also has the fields of the first of those lines.",
};
