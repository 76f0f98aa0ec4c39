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
  // Atomic

  // Convergent
  download_blocks_older: {
    page: "guarantees.md",
    sentence: "While a server downloads a version, it neither offers nor fetches an older one.",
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
    sentence: "An unpinned list of two stays unused until `voters init`.",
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

  // The servers' own accounting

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
  unknown_commit_refused: {
    page: "versions.md",
    sentence:
      "A full ID or commit only warns, because its job may have failed before the upload, unless the live version records no commit.",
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
