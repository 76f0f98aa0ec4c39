/**
 * The exemptions: every condition under which an invariant excuses a broken guarantee, with the sentence of the manual
 * that grants it. A test checks that each sentence exists and that each entry is used, and a hunt reports their use.
 *
 * An exemption is no wider than its sentence. If ordinary use reaches one, fix the product instead of adding a sentence.
 * A condition that only selects what a guarantee is about, such as "the path has a policy", is not an exemption.
 */

export type Exemption = {
  /** The page, relative to `docs/`. */
  readonly page: string;
  /** A quotation from the page, without link targets, emphasis and line breaks. */
  readonly sentence: string;
};

/** The entries are grouped by the invariant that uses them first. */
export const EXEMPTIONS = {
  // Faults that concern several guarantees
  replaced_disk: {
    page: "guarantees.md",
    sentence: "A replaced or restored disk loses the versions and accepted deployments that are not on it.",
  },
  lost_files: {
    page: "guarantees.md",
    sentence:
      "A server that starts without the files of its version, and cannot fetch them, takes the version that its peers have, even an older one.",
  },
  compromised_server: {
    page: "../SECURITY.md",
    sentence: "It can read everything, delay or hide updates, and fail or skip canary steps.",
  },
  altered_message: {
    page: "../SECURITY.md",
    sentence:
      "In an open cluster, the attacker can read everything, impersonate a server and replay signatures.",
  },
  unsigned_steps_and_votes: {
    page: "guarantees.md",
    sentence: "They hold if no server is compromised and the network delivers messages unaltered.",
  },
  rollout_unsupported: {
    page: "guarantees.md",
    sentence: "These guarantees hold only if no server runs ciruela 0.6.12.",
  },
  records_unsupported: {
    page: "reference/records.md",
    sentence: "Releases without the `records` extension replicate versions, but ignore records and policies.",
  },

  // Approved
  predates_policy: {
    page: "reference/records.md",
    sentence: "A change affects only what is signed afterwards.",
  },
  returns_to_version: {
    page: "reference/records.md",
    sentence:
      "A rollback, a stop and a failed rollout need no approval if the server has served and kept the version, or if its log shows that the image satisfied the policy and the keys of its time.",
  },

  // Atomic
  replaced_version_limit: {
    page: "versions.md",
    sentence: "A server has at most eight per path and 1,000 in total.",
  },
  replaced_version_deleted_early: {
    page: "versions.md",
    sentence:
      "It deletes them early after a restart, on a full disk, if a reload moves or removes their directory, or if a disk error interrupts the switch.",
  },

  // Durable
  dns_hides_partition: {
    page: "reference/behaviour.md",
    sentence:
      "a minority can still report a majority when the partition lasts for more than ten minutes, when its servers restart during it",
  },
  reset_forgets_servers: { page: "reference/behaviour.md", sentence: "You have reset the voters since." },
  legacy_peer_list: {
    page: "reference/behaviour.md",
    sentence: "0.6.12 lists only peers that it has seen, so its total can be too low.",
  },

  // Convergent
  download_blocks_older: {
    page: "guarantees.md",
    sentence: "While a server downloads a version, it neither offers nor fetches an older one.",
  },
  no_intact_source: {
    page: "guarantees.md",
    sentence: "A server catches up only with a listed peer that has the intact files and index",
  },
  not_admitted: {
    page: "guarantees.md",
    sentence: "only if its own keys, hooks, cleanup rules and file system admit the version.",
  },
  append_only: {
    page: "guarantees.md",
    sentence: "An append-only path keeps its first version.",
  },
  future_signature: {
    page: "versions.md",
    sentence: "Servers reject future signatures.",
  },
  name_not_utf8: {
    page: "reference/reasons.md",
    sentence:
      "A file name in the source is not valid UTF-8, which 0.6.12 cannot store, and a server is unreachable or runs 0.6.12.",
  },
  other_levels: {
    page: "reference/server.md",
    sentence: "Versions stored before num-levels was changed occupy this path.",
  },
  not_approved: {
    page: "guarantees.md",
    sentence:
      "With a policy, a server accepts a new version from a client or a peer only if enough keys have signed or approved it for that environment.",
  },
  rejected_by_earlier_policy: {
    page: "reference/records.md",
    sentence:
      "A version that it has rejected stays rejected, even under a laxer policy, until you approve it or deploy it again.",
  },
  canary_unavailable: {
    page: "guarantees.md",
    sentence:
      "A rollout waits for as long as a canary is down, is listed by neither the waiting server nor the rest of its cluster, or cannot take the version.",
  },
  unlisted_misses_failure: {
    page: "guarantees.md",
    sentence:
      "A server that no other server lists does not learn that a rollout has failed, and waits for the next deployment.",
  },
  fallback_revoked: {
    page: "versions.md",
    sentence:
      "If you revoke the client's key meanwhile, servers refuse the fallback and wait for the next deployment.",
  },
  entry_server_moved: {
    page: "reference/behaviour.md",
    sentence:
      "It keeps waiting if only older releases listed the server, because they do not distinguish removed peers from unreachable ones",
  },

  // Gated
  hook_unfinished: {
    page: "reference/behaviour.md",
    sentence: "A restart reruns only unfinished hooks.",
  },

  // Reversible
  skips_rejected: {
    page: "versions.md",
    sentence: "A `check` hook rejected it (`rejected` in `history`), unless more hooks accepted it.",
  },
  skips_cancelled: {
    page: "versions.md",
    sentence: "It was cancelled (`reverted`, or `taken back` in piped output), and not deployed again.",
  },
  skips_unverified: {
    page: "versions.md",
    sentence: "It was replaced before its rollout had passed (`unverified`).",
  },
  skips_deleted: {
    page: "versions.md",
    sentence: "It was deleted before the path was used again.",
  },
  skips_revoked: {
    page: "versions.md",
    sentence: "Its key is revoked, or `--trusted-keys` excludes it.",
  },
  skips_failed_hook: {
    page: "versions.md",
    sentence: "Its `after` hook failed on every server.",
  },
  canary_crashed_at_switch: {
    page: "guarantees.md",
    sentence:
      "a canary can roll back without its peers, even with `keep-versions: 0`, unless it crashed at the moment of the switch.",
  },
  fallback_lost: {
    page: "versions.md",
    sentence: "The canaries keep the failed version if no server has the fallback intact.",
  },
  kept_version_evicted: {
    page: "versions.md",
    sentence: "Free space falls below the reserve, or a deployment would fit without them.",
  },
  kept_version_cleaned: {
    page: "versions.md",
    sentence:
      "`auto-clean` removes the path, or finds that the paths and kept versions of a base directory together exceed `keep-max-directories`.",
  },
  kept_version_interrupted: {
    page: "versions.md",
    sentence: "A crash, a disk error or a moved directory during the switch loses that server's copy.",
  },
  kept_version_deleted: {
    page: "reference/server.md",
    sentence: "The directory of a kept version was deleted or emptied.",
  },
  kept_version_damaged: {
    page: "versions.md",
    sentence: "a server links or copies the kept ones, and fetches damaged ones from its peers.",
  },

  // Seamless
  upload_without_retain: {
    page: "reference/retain.md",
    sentence: "A `sync` without them replaces the whole directory, including the retained files.",
  },
  retained_files_dropped: {
    page: "reference/retain.md",
    sentence: "A retained file that leaves is `expired`, also with `--drop-retained`.",
  },
  first_version: {
    page: "reference/retain.md",
    sentence: "The path has no version yet.",
  },
  not_retained_warning: {
    page: "reference/retain.md",
    sentence: "The client warns with `not_retained`.",
  },
  retain_unguarded: {
    page: "reference/retain.md",
    sentence:
      "Concurrent deployments, or one on the other side of a partition, can then drop each other's assets.",
  },
  retain_base_damaged: {
    page: "reference/retain.md",
    sentence: "No server has the current version intact.",
  },
  retain_overtaken: {
    page: "reference/retain.md",
    sentence: "An unconditional upload overtakes the deployment, such as a `sync` without `retain`.",
  },
  retain_clocks_differ: {
    page: "reference/retain.md",
    sentence: "A period ends early or late by the difference between the clocks of the clients that deploy.",
  },

  // Available
  directory_rescanned: {
    page: "reference/server.md",
    sentence: "The server rejects uploads to it during the scan.",
  },
  temporary_rejection: {
    page: "reference/reasons.md",
    sentence:
      "A later retry may succeed after `already_uploading_different_version`, `busy`, `too_many_requests`, `not_running`",
  },

  // Scrubbed
  unchanged_file_unread: {
    page: "reference/server.md",
    sentence:
      "Bit rot changes no timestamp, so only the scrub or a client or peer that reads the file finds it.",
  },
  spare_unread: {
    page: "reference/server.md",
    sentence:
      "On a file system without the cache of verified files, the server notices only a change of size, mode or owner.",
  },

  // Preserved and Deleted
  keep_list_restores: {
    page: "versions.md",
    sentence:
      "If you add a removed path to the keep list, the server fetches it again from any peer that has it.",
  },
  keep_list_unusable: {
    page: "versions.md",
    sentence: "The keep list is unusable.",
  },
  recently_delisted: {
    page: "reference/configuration.md",
    sentence:
      "A name that you remove stays protected for two minutes, and for longer while names are being added",
  },
  clock_changed: {
    page: "versions.md",
    sentence:
      "The clock was changed by more than a minute within the last ten minutes, or has gone back to before the last cleanup.",
  },
  unknown_downtime: {
    page: "versions.md",
    sentence:
      "The server has just started after more than 30 days of downtime, or cannot read when it last ran.",
  },
  deletion_not_permitted: {
    page: "guarantees.md",
    sentence: "A deletion or an expiry reaches every server that permits it and still accepts its key",
  },
  expiry_unconfirmed_by_clocks: {
    page: "versions.md",
    sentence:
      "The server's clock and most of its peers' known clocks must have passed the expiry, so a server removes nothing until it has compared its clock with a peer's.",
  },
  expiry_of_missed_version: {
    page: "versions.md",
    sentence:
      "A server that has missed the version removes its older one only if the command succeeded, which the client confirms with a record.",
  },
  only_clock: {
    page: "versions.md",
    sentence: "A server without peers counts the time since its start",
  },

  // Keys, modification times, reports and watchers
  keys_not_pushed: {
    page: "reference/compatibility.md",
    sentence:
      "Carries all of a client's uploads, reads, watches and status requests over one connection to each server, and pushes new cluster keys.",
  },
  replaced_cluster_key: {
    page: "../SECURITY.md",
    sentence: "A client trusts the old key until it meets a server that has dropped it",
  },
  reload_forgets_peers: {
    page: "reference/behaviour.md",
    sentence: "even a `mixed` server refuses its unencrypted traffic until a reload or restart.",
  },
  mtime_after_clock_set_back: {
    page: "reference/behaviour.md",
    sentence: "It is never more than a minute in the future, unless the clock was set back.",
  },
  mtime_restarts: {
    page: "reference/behaviour.md",
    sentence: "If the clock was set back by over eight minutes, times go back with it.",
  },
  counted_by_machine: {
    page: "reference/behaviour.md",
    sentence: "Servers are counted by machine",
  },
  unseen_peers_uncounted: {
    page: "reference/behaviour.md",
    sentence: "The default rule counts only the peers that the contacted server has seen since it started.",
  },
  watcher_unaware_of_lag: {
    page: "reference/behaviour.md",
    sentence: "This is not noticed if the server is polled",
  },

  // Conditional changes and voters
  votes_unsigned: {
    page: "guarantees.md",
    sentence: "They hold if no server is compromised and the network delivers messages unaltered.",
  },
  separate_clusters: {
    page: "guarantees.md",
    sentence: "You send changes to two clusters, and join them later.",
  },
  voters_lost: {
    page: "guarantees.md",
    sentence:
      "You reset the voters, a majority of them loses its databases, or one is restored from a snapshot.",
  },
  votes_of_removed_path: {
    page: "guarantees.md",
    sentence:
      "Auto-clean has removed the path from every voter, which deletes its votes one or two minutes later.",
  },
  unconditional_rollback: {
    page: "versions.md",
    sentence:
      "Without a majority of the voters, it warns with `unconditional`, and goes live on the reachable servers.",
  },
  unguarded_change_erases: {
    page: "reference/voters.md",
    sentence:
      "Even if its command fails, it can erase a concurrent change or deployments that this server has missed.",
  },
  unguarded_change_carries: {
    page: "reference/voters.md",
    sentence: "It can also build on a change whose client then reports a failure",
  },
  unguarded_change_fails: {
    page: "reference/voters.md",
    sentence: "or succeed on only one of two servers.",
  },
  unused_list_of_two: {
    page: "migrate.md",
    sentence: "A list of two voters is not used until you run `voters init`, unless `server.yaml` pins it.",
  },
  dns_lost_most_addresses: {
    page: "reference/voters.md",
    sentence:
      "If a DNS name has lost more than half of its addresses, those servers are needed while they still count.",
  },
  unlisted_holder: {
    page: "reference/voters.md",
    sentence: "so it can succeed while an unlisted server has the only copy of a version.",
  },
  new_database_loses_seat: {
    page: "reference/voters.md",
    sentence:
      "A server with a new, restored or copied database does not vote until a majority of the old list has given it a new seat.",
  },

  // The model of commands
  first_canary_stays: {
    page: "versions.md",
    sentence:
      "A path's first version, including an append or the first after a deletion, has no fallback, so it stays on the canaries that activated it.",
  },
  first_rollout_has_no_fallback: {
    page: "versions.md",
    sentence:
      "A path's first rollout has no previous version, so `release stop` and `rollback --from` only halt it",
  },
  loser_has_finished: {
    page: "versions.md",
    sentence: "Unless it has already finished, the losing `sync` exits with status 3",
  },
  second_rollback_repeats: {
    page: "versions.md",
    sentence:
      "While a server is missing a rollback or does not respond, a second command within 30 minutes is not ambiguous: it repeats the first",
  },
  second_rollback_ambiguous: {
    page: "versions.md",
    sentence: "a rollback is *ambiguous* if a rollback has restored the live version",
  },
  preview_made_permanent: {
    page: "versions.md",
    sentence:
      "A later signature replaces or cancels the expiry, unless its role inherits it. `rollback` and changes to files warn with `expiry_cancelled`.",
  },
  missed_expiry_unconfirmed: {
    page: "versions.md",
    sentence: "A server that has missed the version removes its older one only if the command succeeded",
  },
  missed_expiry_revoked: {
    page: "guarantees.md",
    sentence: "A deletion or an expiry reaches every server that permits it and still accepts its key",
  },
  revoked_version_not_fetched: {
    page: "reference/doctor.md",
    sentence:
      "A current version was signed by a revoked key, so it may be forged and a new server would never fetch it.",
  },
  revoked_approval_not_fetched: {
    page: "reference/server.md",
    sentence: "This server keeps it and can return to it, but a server that has missed it would refuse it.",
  },
  rollback_as_kept: {
    page: "reference/retain.md",
    sentence:
      "It does so if it cannot read the current version and the target, cannot deploy the assets first, finds another deployment running, or would need a new approval.",
  },
  interim_image_skipped: {
    page: "reference/retain.md",
    sentence: "The client skips the interim image if the build has no new asset.",
  },
  switch_restarts_period: {
    page: "reference/retain.md",
    sentence:
      "Every server keeps serving the old assets for the period, counted from the switch of the last reachable server.",
  },
  policy_delays_expiry: {
    page: "reference/records.md",
    sentence:
      "a deployment removes only the retained files that had expired when the current version was signed, and none if that is an interim image.",
  },
} as const satisfies Record<string, Exemption>;

export type ExemptionName = keyof typeof EXEMPTIONS;

/** Records which exemptions a run has used. */
export class ExemptionLog {
  private used = new Set<ExemptionName>();

  /**
   * Returns `applies`, and records the use if it is true. Call it last, when everything else indicates a violation, so
   * that a use means that the run would otherwise have failed.
   */
  excuse(name: ExemptionName, applies: boolean): boolean {
    if (applies) this.used.add(name);
    return applies;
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
