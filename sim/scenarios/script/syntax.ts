/**
 * The syntax of script lines as data. Every word type and grammar element declares its own, so the syntax of a verb is
 * derived from the table of verbs. `fast-check/line-arbitrary.ts` generates lines from it.
 */

/** The kinds of word whose sensible values depend on the scenario. `action` is any verb that `when` accepts. */
export type Terminal = "host" | "path" | "time" | "offset" | "fraction" | "file" | "key" | "action";

/** A string stands for itself. A sequence concatenates its parts without a separator. */
export type Syntax =
  | string
  | { readonly kind: "terminal"; readonly name: Terminal }
  | { readonly kind: "integer"; readonly min: number; readonly max: number }
  | { readonly kind: "sequence" | "choice"; readonly parts: readonly Syntax[] }
  | { readonly kind: "list"; readonly item: Syntax; readonly separator: string }
  | { readonly kind: "field"; readonly name: string; readonly value: Syntax }
  | { readonly kind: "optional"; readonly value: Syntax };

export const terminal = (name: Terminal): Syntax => ({ kind: "terminal", name });
export const sequence = (...parts: readonly Syntax[]): Syntax => ({ kind: "sequence", parts });
export const choice = (...parts: readonly Syntax[]): Syntax => ({ kind: "choice", parts });
export const field = (name: string, value: Syntax): Syntax => ({ kind: "field", name, value });
export const optional = (...parts: readonly Syntax[]): Syntax => ({
  kind: "optional",
  value: sequence(...parts),
});
