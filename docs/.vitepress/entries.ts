/**
 * Names the *entries* of the manual: the table rows that each define a code, an option or a setting.
 *
 * The build gives each entry an anchor and a document in the search index, and the search recognises entries by that anchor.
 * This module also runs in the browser.
 */

/** Joins the anchor of a section to the name of an entry. The anchor of a heading never contains it. */
const SEPARATOR = ".";

/** Returns an anchor such as `shared-options.--retain`. The section distinguishes a name that several tables define. */
export function entryAnchorOf(section: string, name: string): string {
  return section + SEPARATOR + name.replaceAll(/[^\w-]+/g, "-");
}

export function isEntryUrl(url: string): boolean {
  return url.split("#")[1]?.includes(SEPARATOR) === true;
}

/** Returns the names in an entry's title. For `-t, --deadline DUR`, they are `-t` and `--deadline`. */
export function namesOf(title: string): readonly string[] {
  return title.split(", ").map((name) => (name.startsWith("-") ? name.replace(/ .*/, "") : name));
}
