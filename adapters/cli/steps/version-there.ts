/**
 * The version that programs on a server read at a path, by two of its pages. Servers of 0.6.12 have them too.
 *
 *   `/list-dir/BASE`   the newest version, which may still be on its way
 *   `/downloading/`    asked second: what is there meanwhile
 */
import { type ImageId, nameOf, parseImageId, type VPath } from "../../../kernel/ids.ts";
import { isPage, type Page, textIn } from "../../../kernel/page.ts";

export type There = {
  readonly image: ImageId;
  /** Milliseconds since 1970; 0 where the server lists no signature. */
  readonly signed: number;
};

/** Null: there is none. Undefined: the server does not say, as one of 0.6.12 while a newer version is on its way. */
export function versionThere(path: VPath, listing: Page, downloading: Page): There | null | undefined {
  const arriving = memberOf(downloading, path);
  if (!isPage(arriving)) return versionIn(memberOf(listing, nameOf(path)));
  const { committed } = arriving;
  return committed === undefined ? undefined : versionIn(committed);
}

/** Whether a version comes after another one, on whichever servers the two are: by the rule of the servers. */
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
