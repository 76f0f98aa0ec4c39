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
