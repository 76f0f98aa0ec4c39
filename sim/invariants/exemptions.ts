/**
 * The exemptions: every condition under which an invariant excuses a broken guarantee, with the sentence of the manual
 * that grants it. A test checks that each entry is used, and a hunt reports their use.
 *
 * An exemption is no wider than its sentence. If ordinary use reaches one, fix the product instead of adding a sentence.
 * A condition that only selects what a guarantee is about, such as "the path has a policy", is not an exemption.
 */

/** No exemption excuses a silent divergence. Only a lie or `dns_hides_partition` excuses a false success, which a test enforces. */
type Ground =
  | "progress" // Something is refused or does not happen. If servers then differ, `protocol/accounted-paths.ts` requires a problem.
  | "rule" // A documented rule or limit prescribes the outcome, and no command claims another.
  | "reported" // The guarantee is suspended, and the command or a server says so. `excuseReported` checks that.
  | "unnoticed" // No server can have noticed the fault yet.
  | "lie"; // A server or the network has supplied false information.

export type Exemption = {
  /** The page, relative to `docs/`. */
  readonly page: string;
  /** The sentence that grants the exemption, as plain text. The playground displays it. */
  readonly sentence: string;
} & (
  | { readonly ground: Exclude<Ground, "reported"> }
  /** `reports` name a client's warnings, or a server's problems and log events. One of them must have been reported. */
  | { readonly ground: "reported"; readonly reports: readonly string[] }
);

/** The entries are grouped by the invariant that uses them first. */
export const EXEMPTIONS = {
  // Faults that concern several guarantees
  replaced_disk: {
    ground: "unnoticed",
    page: "guarantees.md",
    sentence: "A replaced or restored disk loses the versions and accepted deployments that are not on it.",
  },
  lost_files: {
    ground: "reported",
    reports: ["image_missing", "image_damaged", "state_missing", "version_outdated"],
    page: "guarantees.md",
    sentence:
      "A server that starts without the files of its version, and cannot fetch them, takes the version that its peers have, even an older one.",
  },
  compromised_server: {
    ground: "lie",
    page: "../SECURITY.md",
    sentence: "It can read everything, delay or hide updates, and fail or skip canary steps.",
  },
  altered_message: {
    ground: "lie",
    page: "../SECURITY.md",
    sentence:
      "In an open cluster, the attacker can read everything, impersonate a server and replay signatures.",
  },
  unsigned_steps_and_votes: {
    ground: "lie",
    page: "guarantees.md",
    sentence: "They hold if no server is compromised and the network delivers messages unaltered.",
  },
  rollout_unsupported: {
    ground: "rule",
    page: "guarantees.md",
    sentence: "These guarantees hold only if no server runs ciruela 0.6.12.",
  },
  records_unsupported: {
    ground: "progress",
    page: "reference/records.md",
    sentence: "Releases without the `records` extension replicate versions, but ignore records and policies.",
  },

  // Approved
  predates_policy: {
    ground: "rule",
    page: "reference/records.md",
    sentence: "A change affects only what is signed afterwards.",
  },
  returns_to_version: {
    ground: "rule",
    page: "reference/records.md",
    sentence:
      "A rollback, a stop and a failed rollout need no approval if the server has served and kept the version, or if its log shows that the image satisfied the policy and the keys of its time.",
  },

  // Atomic
  replaced_version_limit: {
    ground: "rule",
    page: "versions.md",
    sentence: "A server has at most eight per path and 1,000 in total.",
  },
  lock_overridden: {
    ground: "reported",
    reports: ["lock_overridden"],
    page: "reference/versions-directory.md",
    sentence:
      "The server deletes the oldest locked versions if a path has more than 16, or if the disk is full and it has nothing else to delete.",
  },
  replaced_version_deleted_early: {
    ground: "rule",
    page: "versions.md",
    sentence:
      "It deletes them early after a restart, on a full disk, if a reload moves or removes their directory, or if a disk error interrupts the switch.",
  },

  // Durable
  dns_hides_partition: {
    ground: "unnoticed",
    page: "reference/completion.md",
    sentence:
      "a minority can still report a majority when the partition lasts for more than ten minutes, when its servers restart during it",
  },
  legacy_peer_list: {
    ground: "lie",
    page: "reference/completion.md",
    sentence: "0.6.12 lists only peers that it has seen, so its total can be too low.",
  },

  // Convergent
  download_blocks_older: {
    ground: "progress",
    page: "guarantees.md",
    sentence: "While a server downloads a version, it neither offers nor fetches an older one.",
  },
  no_intact_source: {
    ground: "progress",
    page: "guarantees.md",
    sentence: "A server catches up only with a listed peer that has the intact files and index",
  },
  not_admitted: {
    ground: "progress",
    page: "guarantees.md",
    sentence: "only if its own keys, hooks, cleanup rules and file system admit the version.",
  },
  append_only: {
    ground: "progress",
    page: "guarantees.md",
    sentence: "An append-only path keeps its first version.",
  },
  future_signature: {
    ground: "progress",
    page: "versions.md",
    sentence: "Servers reject future signatures.",
  },
  name_not_utf8: {
    ground: "progress",
    page: "reference/reasons.md",
    sentence:
      "A file name in the source is not valid UTF-8, which 0.6.12 cannot store, and a server is unreachable or runs 0.6.12.",
  },
  large_blocks_unsupported: {
    ground: "progress",
    page: "reference/block-sizes.md",
    sentence: "A server without the `large-blocks` extension keeps its previous version of such a path.",
  },
  other_levels: {
    ground: "progress",
    page: "reference/problems.md",
    sentence: "Versions stored before num-levels was changed occupy this path.",
  },
  not_approved: {
    ground: "progress",
    page: "guarantees.md",
    sentence:
      "With a policy, a server accepts a new version from a client or a peer only if enough keys have signed or approved it for that environment.",
  },
  rejected_by_earlier_policy: {
    ground: "progress",
    page: "reference/records.md",
    sentence:
      "A version that it has rejected stays rejected, even under a laxer policy, until you approve it or deploy it again.",
  },
  canary_unavailable: {
    ground: "progress",
    page: "guarantees.md",
    sentence:
      "A rollout waits for as long as a canary is down, is listed by neither the waiting server nor the rest of its cluster, or cannot take the version.",
  },
  unlisted_misses_failure: {
    ground: "progress",
    page: "guarantees.md",
    sentence:
      "A server that no other server lists does not learn that a rollout has failed, and waits for the next deployment.",
  },
  fallback_revoked: {
    ground: "progress",
    page: "versions.md",
    sentence:
      "If you revoke the client's key meanwhile, servers refuse the fallback and wait for the next deployment.",
  },
  entry_server_moved: {
    ground: "progress",
    page: "reference/completion.md",
    sentence:
      "It keeps waiting if only older releases listed the server, because they do not distinguish removed peers from unreachable ones",
  },

  // Gated
  hook_unfinished: {
    ground: "rule",
    page: "reference/hooks.md",
    sentence: "A restart reruns only unfinished hooks.",
  },

  // Running
  deleted_before_load: {
    ground: "unnoticed",
    page: "guarantees.md",
    sentence:
      "If another program deletes the version before the service loads it, the deployment can succeed, and the repair reloads the service.",
  },
  hook_results_unsent: {
    ground: "rule",
    page: "guarantees.md",
    sentence: "a client receives no result of a service or a hook, and only the server reports a failure.",
  },

  // Reversible
  skips_rejected: {
    ground: "rule",
    page: "versions.md",
    sentence: "A `check` hook rejected it (`rejected` in `history`), unless more hooks accepted it.",
  },
  skips_cancelled: {
    ground: "rule",
    page: "versions.md",
    sentence: "It was cancelled (`reverted`, or `taken back` in piped output), and not deployed again.",
  },
  skips_unverified: {
    ground: "rule",
    page: "versions.md",
    sentence: "It was replaced before its rollout had passed (`unverified`).",
  },
  skips_deleted: {
    ground: "rule",
    page: "versions.md",
    sentence: "It was deleted before the path was used again.",
  },
  skips_revoked: {
    ground: "rule",
    page: "versions.md",
    sentence: "Its key is revoked, or `--trusted-keys` excludes it.",
  },
  skips_failed_hook: {
    ground: "rule",
    page: "versions.md",
    sentence: "Its `after` hook failed on every server.",
  },
  canary_crashed_at_switch: {
    ground: "progress",
    page: "guarantees.md",
    sentence:
      "a canary can roll back without its peers, even with `keep-versions: 0`, unless it crashed at the moment of the switch.",
  },
  fallback_lost: {
    ground: "progress",
    page: "versions.md",
    sentence: "The canaries keep the failed version if no server has the fallback intact.",
  },
  kept_version_evicted: {
    ground: "rule",
    page: "versions.md",
    sentence: "Free space falls below the reserve, or a deployment would fit without them.",
  },
  kept_version_cleaned: {
    ground: "rule",
    page: "versions.md",
    sentence:
      "`auto-clean` removes the path, or finds that the paths and kept versions of a base directory together exceed `keep-max-directories`.",
  },
  kept_version_interrupted: {
    ground: "rule",
    page: "versions.md",
    sentence:
      "A crash, a disk error or a moved directory during the switch loses that server's copy, as does a disk error that hides the old version from the server's scan.",
  },
  kept_version_unverified: {
    ground: "rule",
    page: "versions.md",
    sentence:
      "A server also does not keep a restored tree that is replaced before the server has verified it.",
  },
  kept_version_deleted: {
    ground: "unnoticed",
    page: "reference/repairs.md",
    sentence: "The directory of a kept version was deleted or emptied.",
  },
  kept_version_damaged: {
    ground: "unnoticed",
    page: "versions.md",
    sentence: "a server links or copies the kept ones, and fetches damaged ones from its peers.",
  },

  // Seamless
  upload_without_retain: {
    ground: "rule",
    page: "reference/retain.md",
    sentence: "A `sync` without them replaces the whole directory, including the retained files.",
  },
  retained_files_dropped: {
    ground: "rule",
    page: "reference/retain.md",
    sentence: "A retained file that leaves is `expired`, also with `--drop-retained`.",
  },
  first_version: {
    ground: "rule",
    page: "reference/retain.md",
    sentence: "The path has no version yet.",
  },
  not_retained_warning: {
    ground: "reported",
    reports: ["servers_skipped", "base_unusable", "not_retained"],
    page: "reference/retain.md",
    sentence: "The client warns with `not_retained`.",
  },
  retain_unguarded: {
    ground: "reported",
    reports: ["unguarded", "unconditional"],
    page: "reference/retain.md",
    sentence:
      "Concurrent deployments, or one on the other side of a partition, can then drop each other's assets.",
  },
  retain_base_damaged: {
    ground: "reported",
    reports: ["interim_skipped"],
    page: "reference/retain.md",
    sentence: "No server has the current version intact.",
  },
  retain_overtaken: {
    ground: "rule",
    page: "reference/retain.md",
    sentence: "An unconditional upload overtakes the deployment, such as a `sync` without `retain`.",
  },
  retain_clocks_differ: {
    ground: "unnoticed",
    page: "reference/retain.md",
    sentence: "A period ends early or late by the difference between the clocks of the clients that deploy.",
  },

  // Available
  directory_rescanned: {
    ground: "progress",
    page: "reference/problems.md",
    sentence:
      "A directory that a reload has added or moved rejects uploads until its scan ends, and a rescan restarts the downloads of missing paths.",
  },
  temporary_rejection: {
    ground: "progress",
    page: "reference/reasons.md",
    sentence:
      "A later retry may succeed after `already_uploading_different_version`, `busy`, `too_many_requests`, `not_running`",
  },

  // Scrubbed
  unchanged_file_unread: {
    ground: "unnoticed",
    page: "reference/storage.md",
    sentence:
      "Bit rot changes no timestamp, so only the scrub or a client or peer that reads the file finds it.",
  },
  spare_unread: {
    ground: "unnoticed",
    page: "reference/storage.md",
    sentence:
      "On a file system without the cache of verified files, the server notices only a change of size, mode or owner.",
  },

  // Preserved and Deleted
  keep_list_restores: {
    ground: "rule",
    page: "versions.md",
    sentence:
      "If you add a removed path to the keep list, the server fetches it again from any peer that has it.",
  },
  keep_list_unusable: {
    ground: "progress",
    page: "versions.md",
    sentence: "The keep list is unusable.",
  },
  recently_delisted: {
    ground: "progress",
    page: "reference/configuration.md",
    sentence:
      "A name that you remove stays protected for two minutes, and for longer while names are being added",
  },
  clock_changed: {
    ground: "progress",
    page: "versions.md",
    sentence:
      "The clock was changed by more than a minute within the last ten minutes, or has gone back to before the last cleanup.",
  },
  unknown_downtime: {
    ground: "progress",
    page: "versions.md",
    sentence:
      "The server has just started after more than 30 days of downtime, or cannot read when it last ran.",
  },
  deletion_not_permitted: {
    ground: "progress",
    page: "guarantees.md",
    sentence: "A deletion or an expiry reaches every server that permits it and still accepts its key",
  },
  expiry_unconfirmed_by_clocks: {
    ground: "progress",
    page: "versions.md",
    sentence:
      "The server's clock and most of its peers' known clocks must have passed the expiry, so a server removes nothing until it has compared its clock with a peer's.",
  },
  expiry_of_missed_version: {
    ground: "progress",
    page: "versions.md",
    sentence:
      "A server that has missed the version removes its older one only if the command succeeded, which the client confirms with a record.",
  },
  only_clock: {
    ground: "unnoticed",
    page: "versions.md",
    sentence: "A server without peers counts the time since its start",
  },

  // Keys, modification times, reports and watchers
  keys_not_pushed: {
    ground: "progress",
    page: "reference/compatibility.md",
    sentence:
      "Carries all of a client's uploads, reads, watches and status requests over one connection to each server, and pushes new cluster keys.",
  },
  replaced_cluster_key: {
    ground: "unnoticed",
    page: "../SECURITY.md",
    sentence: "A client trusts the old key until it meets a server that has dropped it",
  },
  reload_forgets_peers: {
    ground: "rule",
    page: "reference/encryption.md",
    sentence: "even a `mixed` server refuses its unencrypted traffic until a reload or restart.",
  },
  mtime_after_clock_set_back: {
    ground: "rule",
    page: "reference/modification-times.md",
    sentence: "It is never more than a minute in the future, unless the clock was set back.",
  },
  mtime_restarts: {
    ground: "rule",
    page: "reference/modification-times.md",
    sentence: "If the clock was set back by over eight minutes, times go back with it.",
  },
  counted_by_machine: {
    ground: "rule",
    page: "reference/completion.md",
    sentence: "Servers are counted by machine",
  },
  unseen_peers_uncounted: {
    ground: "rule",
    page: "reference/completion.md",
    sentence: "The default rule counts only the peers that the contacted server has seen since it started.",
  },
  reported_peer_uncounted: {
    ground: "reported",
    reports: ["udp_blocked", "tcp_blocked", "peer_unreachable", "peer_tcp_only"],
    page: "reference/completion.md",
    sentence: "unless the contacted server has never seen it, and reports that as a problem.",
  },
  watcher_unaware_of_lag: {
    ground: "unnoticed",
    page: "reference/reading.md",
    sentence: "This is not noticed if the server is polled",
  },
  watcher_ignores_rejected_key: {
    ground: "rule",
    page: "reference/reading.md",
    sentence: "A watch does not leave a server for a version whose key that server rejects",
  },

  // Conditional changes and voters
  separate_clusters: {
    ground: "unnoticed",
    page: "guarantees.md",
    sentence: "You send changes to two clusters, and join them later.",
  },
  voters_lost: {
    ground: "unnoticed",
    page: "guarantees.md",
    sentence:
      "You reset the voters, a majority of them loses its databases, or one is restored from a snapshot.",
  },
  votes_of_removed_path: {
    ground: "rule",
    page: "guarantees.md",
    sentence:
      "Auto-clean has removed the path from every voter, which deletes its votes one or two minutes later.",
  },
  unconditional_rollback: {
    ground: "reported",
    reports: ["unconditional"],
    page: "versions.md",
    sentence:
      "Without a majority of the voters, it warns with `unconditional`, and goes live on the reachable servers.",
  },
  unguarded_change_erases: {
    ground: "reported",
    reports: ["unguarded"],
    page: "reference/voters.md",
    sentence:
      "Even if its command fails, it can erase a concurrent change or deployments that this server has missed.",
  },
  unguarded_change_carries: {
    ground: "reported",
    reports: ["unguarded", "unconditional"],
    page: "reference/voters.md",
    sentence: "It can also build on a change whose client then reports a failure",
  },
  unguarded_change_fails: {
    ground: "reported",
    reports: ["unguarded"],
    page: "reference/voters.md",
    sentence: "or succeed on only one of two servers.",
  },
  unused_list_of_two: {
    ground: "progress",
    page: "migrate.md",
    sentence: "A list of two voters is not used until you run `voters init`, unless `server.yaml` pins it.",
  },
  dns_lost_most_addresses: {
    ground: "progress",
    page: "reference/voters.md",
    sentence:
      "If a DNS name has lost more than half of its addresses, those servers are needed while they still count.",
  },
  unlisted_holder: {
    ground: "unnoticed",
    page: "reference/voters.md",
    sentence: "so it can succeed while an unlisted server has the only copy of a version.",
  },
  new_database_loses_seat: {
    ground: "progress",
    page: "reference/voters.md",
    sentence:
      "A server with a new, restored or copied database does not vote until a majority of the old list has given it a new seat.",
  },

  // The model of commands
  first_canary_stays: {
    ground: "progress",
    page: "versions.md",
    sentence:
      "A path's first version, including an append or the first after a deletion, has no fallback, so it stays on the canaries that activated it.",
  },
  first_rollout_has_no_fallback: {
    ground: "progress",
    page: "versions.md",
    sentence:
      "A path's first rollout has no previous version, so `release stop` and `rollback --from` only halt it",
  },
  loser_has_finished: {
    ground: "rule",
    page: "versions.md",
    sentence: "Unless it has already finished, the losing `sync` exits with status 3",
  },
  second_rollback_repeats: {
    ground: "reported",
    reports: ["rollback_repeated"],
    page: "versions.md",
    sentence:
      "While a server is missing a rollback or does not respond, a second command within 30 minutes is not ambiguous: it repeats the first",
  },
  second_rollback_ambiguous: {
    ground: "progress",
    page: "versions.md",
    sentence: "a rollback is *ambiguous* if a rollback has restored the live version",
  },
  preview_made_permanent: {
    ground: "reported",
    reports: ["expiry_cancelled"],
    page: "versions.md",
    sentence:
      "A later signature replaces or cancels the expiry, unless its role inherits it. `rollback` and changes to files warn with `expiry_cancelled`.",
  },
  revoked_version_not_fetched: {
    ground: "progress",
    page: "reference/doctor.md",
    sentence:
      "A current version was signed by a revoked key, so it may be forged and a new server would never fetch it.",
  },
  revoked_approval_not_fetched: {
    ground: "progress",
    page: "reference/problems.md",
    sentence: "This server keeps it and can return to it, but a server that has missed it would refuse it.",
  },
  rollback_as_kept: {
    ground: "reported",
    reports: ["not_retained"],
    page: "reference/retain.md",
    sentence:
      "It does so if it cannot read the current version and the target, cannot deploy the assets first, finds another deployment running, or would need a new approval.",
  },
  interim_image_skipped: {
    ground: "rule",
    page: "reference/retain.md",
    sentence: "The client skips the interim image if the build has no new asset.",
  },
  switch_restarts_period: {
    ground: "rule",
    page: "reference/retain.md",
    sentence:
      "Every server keeps serving the old assets for the period, counted from the switch of the last reachable server.",
  },
  policy_delays_expiry: {
    ground: "progress",
    page: "reference/records.md",
    sentence:
      "a deployment removes only the retained files that had expired when the current version was signed, and none if that is an interim image.",
  },
} as const satisfies Record<string, Exemption>;

export type ExemptionName = keyof typeof EXEMPTIONS;
export type ReportedExemption = {
  [Name in ExemptionName]: (typeof EXEMPTIONS)[Name]["ground"] extends "reported" ? Name : never;
}[ExemptionName];
export type UnreportedExemption = Exclude<ExemptionName, ReportedExemption>;

/** Records which exemptions a run has used. */
export class ExemptionLog {
  private used = new Set<ExemptionName>();

  /**
   * Returns `applies`, and records the use if it is true. Call it last, when everything else indicates a violation, so
   * that a use means that the run would otherwise have failed.
   */
  excuse(name: UnreportedExemption, applies: boolean): boolean {
    if (applies) this.used.add(name);
    return applies;
  }

  /** The same on the ground `reported`, which applies only if the `reported` codes include one of its reports. */
  excuseReported(name: ReportedExemption, applies: boolean, reported: readonly string[]): boolean {
    const isExcused = applies && EXEMPTIONS[name].reports.some((code) => reported.includes(code));
    if (isExcused) this.used.add(name);
    return isExcused;
  }

  /** Returns a function that forgets the uses since this call. */
  checkpoint(): () => void {
    const saved = new Set(this.used);
    return () => (this.used = saved);
  }

  names(): readonly ExemptionName[] {
    return [...this.used].toSorted((a, b) => (a < b ? -1 : 1));
  }
}
