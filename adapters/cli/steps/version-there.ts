/**
 * Determines which version a server currently serves at a path, from two endpoints that 0.6.12 servers also have:
 *
 *   `/list-dir/BASE`   the newest version, which may still be downloading
 *   `/downloading/`    requested second: the version that is served during that download
 */
import { type ImageId, nameOf, parseImageId, type VPath } from "../../../kernel/ids.ts";
import { isPage, type Page, textIn } from "../../../kernel/page.ts";

export type There = {
  readonly image: ImageId;
  /** The signature time in milliseconds since the Unix epoch, or 0 if the server lists no signature. */
  readonly signed: number;
};

/**
 * Returns the served version, or null if there is none. Returns undefined if the server does not report it, as with
 * 0.6.12 during a download.
 */
export function versionThere(path: VPath, listing: Page, downloading: Page): There | null | undefined {
  const arriving = memberOf(downloading, path);
  if (!isPage(arriving)) return versionIn(memberOf(listing, nameOf(path)));
  const { committed } = arriving;
  return committed === undefined ? undefined : versionIn(committed);
}

/** Returns true if `version` supersedes `before` under the servers' ordering: by signature time, then by image ID. */
export function isLater(version: There, before: There): boolean {
  if (version.image === before.image) return false;
  return version.signed === before.signed ? version.image > before.image : version.signed > before.signed;
}

function versionIn(entry: unknown): There | null {
  const image = isPage(entry) ? parseImageId(textIn(entry, "image") ?? "") : null;
  if (!isPage(entry) || image === null) return null;
  const { signatures } = entry;
  const times = (Array.isArray(signatures) ? signatures : []).map((each: unknown) =>
    isPage(each) ? Date.parse(textIn(each, "timestamp") ?? "") : Number.NaN,
  );
  return { image, signed: Math.max(0, ...times.filter((time) => !Number.isNaN(time))) };
}

function memberOf(page: Page, name: string): unknown {
  return Object.hasOwn(page, name) ? page[name] : null;
}
