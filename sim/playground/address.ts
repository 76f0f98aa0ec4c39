/** Stores a script and its planted bug in the fragment of the page's address, which a browser sends to no server. */
const PREFIX = "#script=";
const BUG_SEPARATOR = "&bug=";

export function encodeAddress(script: string, bug?: string): string {
  const suffix = bug === undefined ? "" : BUG_SEPARATOR + bug;
  return PREFIX + encodeURIComponent(script).replaceAll("%20", "+") + suffix;
}

export type DecodedAddress =
  /** The fragment is empty, or names a heading. */
  | { readonly kind: "none" }
  | { readonly kind: "damaged" }
  /** The text and the name of the bug are untrusted. */
  | { readonly kind: "script"; readonly text: string; readonly bug?: string };

export function decodeAddress(fragment: string): DecodedAddress {
  if (!fragment.startsWith(PREFIX)) return { kind: "none" };
  const [script = "", bug] = fragment.slice(PREFIX.length).split(BUG_SEPARATOR);
  try {
    const text = decodeURIComponent(script.replaceAll("+", " "));
    return text.trim() === ""
      ? { kind: "damaged" }
      : { kind: "script", text, ...(bug !== undefined && { bug }) };
  } catch {
    return { kind: "damaged" };
  }
}
