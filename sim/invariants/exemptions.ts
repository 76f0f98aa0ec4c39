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
