/** The invariants that the simulator checks, and the error that reports a violation. */

/** The description of each invariant, by its oracle code. The codes are frozen. */
export const INVARIANTS = {
  mixed_tree: "a path always holds exactly one complete uploaded image",
  wrong_bytes: "only data from uploaded files is written into an image",
  image_changed: "the content, mode and mtime of a published file never change",
  folder_changed: "a directory that was once published at a path never holds different content",
  time_not_later: "a file with new content has a later mtime, and no mtime is far in the future",
  time_not_adopted: "a server that joins gives the files that it writes the mtimes of its source",
  stray_entry: "a base directory contains only images",
  foreign_deleted: "a server never deletes a directory that another program created at an image's path",
  outside_modified: "a server never modifies or moves a volume that is mounted inside one of its trees",
  went_back: "a path never reverts to an older version or disappears",
  acked_lost: "a confirmed version survives every fault except the loss of the disk",
  append_replaced: "an append-only path keeps its first image",
  torn_file: "database files are replaced atomically, so a power cut never tears one",
  promise_lost: "an accepted upload is recorded on disk and resumes after a restart",
  floor_lost: "a commit raises the floor (high-water mark) of its path, and the floor never decreases",
  unauthorised: "only a key with write access to a path can publish there",
  unapproved:
    "a directory with a policy takes only versions with enough keys, and with a record that names its environment",
  future_taken: "a signature dated more than five minutes ahead is rejected",
  older_taken: "a server never accepts a version older than the one it has or is downloading",
  condition_ignored: "a conditional replace is accepted only if its condition holds",
  change_lost:
    "a conditional change that succeeded is replaced only by its descendants or by an unconditional upload",
  refusal_took_effect: "a change that was refused is not in the result, and no change is applied twice",
  order_broken: "a conditional change that is signed after another one has succeeded is based on that one",
  change_hangs: "while a majority of the voters is reachable, some pending change ends within seconds",
  guard_dropped: "a server that knows the voters never falls back to an unguarded change",
  voters_seized:
    "only a command or a delisting shortens a list of voters, and only a command makes it manual",
  voters_stale:
    "a healthy cluster has voters, and an automatic list replaces its dead members and follows the size of the cluster",
  handover_early: "a `voters` command succeeds only when the new voters have the records and their versions",
  wrong_cluster: "a command changes only the cluster that it names, and clusters keep their own voters",
  vote_forgotten:
    "a voter sends a grant only when it is durable, and never grants an earlier timestamp afterwards",
  wrongly_refused: "an upload is rejected only for a valid reason",
  falsely_blamed: "an operation fails, or a peer or disk is reported as faulty, only after a real fault",
  false_success: "a server that confirms a version has that version",
  server_skipped: "a conditional change waits for every server that is up",
  client_forgotten: "a client makes progress, and learns when every server has the winning version",
  wrong_reading: "a client reads one complete uploaded image that a server had during the read",
  reading_failed: "a read fails only after an error or a timeout, or if a server does not have the version",
  reading_hangs: "a read finishes by its deadline",
  wrong_survey: "a survey reports each server once, with the image that it has",
  watch_unserved: "a watcher reports only versions that a server has served",
  watch_went_back: "each version that a watcher reports is newer than the previous one",
  watch_stale: "after the faults, a watcher catches up with the servers that it knows, if one of them is up",
  watch_differs:
    "after the faults, a watcher has the version and the access of a new client, or warns that the servers are behind",
  watch_outage: "a watcher reports an outage that lasts, and its end",
  signed_ahead: "a client signs far ahead of its clock only to supersede a signature by a trusted key",
  wrong_status: "a client's reports and exit status reflect what it sent and which servers received it",
  source_blamed: "a client reports unreadable or changed source files only if they are",
  source_mixed: "a client uploads only a state that its source directory really had",
  empty_signed: "a client does not replace an image with an empty directory unless the user allows it",
  part_left: "a failed read leaves no partial image on the client's disk",
  wrong_answer: "each request gets one response, with the requested data",
  old_server_ended: "a 0.6.12 server never receives an image with a non-UTF-8 name, which would crash it",
  not_offered: "a protocol extension is used only with a peer that offered the feature",
  told_too_much: "a server announces only blocks that it has stored",
  fetched_again: "a download fetches no unchanged file, and no block that it has already stored",
  sent_twice: "a server does not request identical blocks together",
  wrong_address: "a server contacts only the addresses in its peer file, and voters for their votes",
  too_fast: "a server stays within its bandwidth limit, apart from a bounded burst",
  too_many: "connections, requests and packets stay within their limits",
  not_at_rest: "a server whose work has ended holds no leftover state",
  taken_early: "no other server activates a canary version before the canaries have passed it",
  not_converged: "after the last fault, every server gets the winning version within the time limit",
  damage_unfound: "a damaged image is detected by the next scrub, and before it is confirmed again",
  refused_shown: "a server never serves a version that its check hook rejected",
  hook_blind: "the check hook sees the complete version, and the after hook sees it at its path",
  hook_forgotten: "the after hook runs for every version that stays current",
  received_early: "a server confirms an upload only after its after hook has finished",
  hook_repeated: "the after hook does not run again for another image of the live release",
  repair_unhooked:
    "a repair that replaces a tree runs the services and the after hook again, but only once in the background",
  service_unverified: "a deployment succeeds only if each listed service has stayed up with its version",
  service_stale:
    "a listed service that no operator has stopped runs the live version, or its server reports a problem",
  service_left_down: "with healthy live versions, a deployment or a rollback brings each listed service up",
  service_disturbed:
    "a service has one action at a time and stays within its start limit, and `reload` neither starts a stopped one nor restarts it",
  admitted_early:
    "a new server passes `/caught-up` only after its first after hooks and with no failed service, and then keeps passing",
  asset_late:
    "with `retain`, every reachable server serves a build's assets before any server serves its page",
  asset_dropped:
    "with `retain`, a build's assets stay for the period after its page has left the live version",
  command_unexpected:
    "each command of a sequence has the exit status and the effect that the manual describes",
  wrong_undo_target: "an automatic undo returns to the last build that succeeded",
  build_not_gone: "a build that is reported as not live or rolled back is gone",
  wrong_build_undone:
    "an undo or `rollback --from` acts only on its build, and keeps later builds and changes",
  asset_kept: "with `retain`, a deployment after the period removes the expired assets",
  version_skipped:
    "a rollback changes the version, and skips no healthy version that a responding server keeps",
  version_lost: "a server retains the configured number of previous versions, each complete and only once",
  wrong_shutdown: "a server knows at its start whether its previous process shut down cleanly",
  removed_wrongly:
    "no image is removed while a rule or keep list retains it, the keep list is unreadable, or the clock was just stepped",
  came_back:
    "a tombstone is written before an image is removed, and the old signature cannot restore the image",
  resurrected: "a server that has stored a deletion takes no version that was signed before it",
  not_deleted: "a deletion or an expiry eventually removes the path from every healthy server",
  silent_divergence: "a server reports a path at which its disk, its records or an append-only peer disagree",
  kept_too_long: "an image or index that no rule retains is eventually removed",
  index_lost: "an index is kept while an image or a pending upload needs it",
  problem_untold: "damage and failed writes are reported, and each problem is logged once",
  drift_misreported: "a server reports a missed configuration if a peer has one, and only then",
  wrong_page:
    "every status endpoint renders, agrees with the others, lists only signed images, and names as served only what the disk has",
  wrong_probe:
    "`/caught-up` passes for outdated files only with `verifying` and without a better server, and does not fail without a lost tree",
  wrong_metric: "`ciruela_paths_behind` counts the paths that a server knows to be outdated, and no others",
  deceived:
    "a server with a cluster key trusts only authenticated datagrams sent since it started, and each only once",
  spoke_plainly: "nothing is sent unencrypted by a closed server, or to an authenticated peer",
  removed_key_opens: "a connection is closed when the key that authenticated it is removed or expires",
  keys_stale:
    "after the faults, a connected client trusts the cluster keys that a new client would learn, and uses no removed one",
  key_unauthenticated: "a client learns cluster keys only from authenticated connections",
  read_by_stranger: "a closed cluster serves a client only the data that its key may read",
  recording_differs: "replaying a server's recording reproduces its behaviour exactly",
  own_promise: "the protocol's `check` holds after every step",
  own_end: "the protocol's `atEnd` holds one minute after the last fault",
  own_invariant: "no handler of the `--invariant` file reports a violation",
  link_dangles: "a deployed path that is a link always leads to a version",
  real_path_changed: "the real path of a version shows that whole version or nothing",
  reader_robbed: "a replaced tree stays intact for a grace period, for applications that have it open",
  problem_unfounded: "a server reports a problem only if it has a cause",
  books_differ: "a server's counters match its state, and nothing waits for an operation that has finished",
  expectation_failed: "a fixed script has the results that its `expect` lines state",
  machine_failed: "no input makes a state machine throw",
} as const;

export type ViolationCode = keyof typeof INVARIANTS;

export class Violation extends Error {
  readonly code: ViolationCode;
  /** The host that violated the invariant. By default, this is the first one that the detail names. */
  readonly host: string | null;

  constructor(code: ViolationCode, detail: string, host?: string) {
    super(`${code}: ${detail}`);
    this.code = code;
    this.host = host ?? /(?<![\w/.-])(?![0-9a-f]{8})[nc]\d+\w*/.exec(detail)?.[0] ?? null;
  }
}
