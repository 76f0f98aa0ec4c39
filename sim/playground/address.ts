/** Stores a script in the fragment of the page's address, which a browser sends to no server. */
const PREFIX = "#script=";

export function encodeAddress(script: string): string {
  return PREFIX + encodeURIComponent(script).replaceAll("%20", "+");
}

export type DecodedAddress =
  /** The fragment is empty, or names a heading. */
  | { readonly kind: "none" }
  | { readonly kind: "damaged" }
  /** The text is untrusted. */
  | { readonly kind: "script"; readonly text: string };

export function decodeAddress(fragment: string): DecodedAddress {
  if (!fragment.startsWith(PREFIX)) return { kind: "none" };
  try {
    const text = decodeURIComponent(fragment.slice(PREFIX.length).replaceAll("+", " "));
    return text.trim() === "" ? { kind: "damaged" } : { kind: "script", text };
  } catch {
    return { kind: "damaged" };
  }
}
