/**
 * Folds the images of one release (`core/model/release.ts`) into one entry of a path's history.
 *
 * The entry is the image that is live, or else the newest, because that one has the assets of the next release and can
 * be restored as it is. The author's own deployment remains as its `source`, so that revoking that key revokes the entry.
 */
import { assert } from "../../core/base/assert.ts";
import type { ImageId } from "../../core/model/ids.ts";
import { releaseIdOf } from "../../core/model/release.ts";
import type { ListedVersion } from "./history-page.ts";

export type Folded<Version> = Version & {
  /** The other images of the release that servers keep. Absent if there are none. */
  readonly aliases?: readonly ImageId[];
  /** If the image is derived, the newest image of the release that its author deployed. */
  readonly source?: Version;
};

/** @param versions newest first */
export function foldReleases<Version extends ListedVersion & { readonly shownBy: number }>(
  versions: readonly Version[],
): readonly Folded<Version>[] {
  const releases = new Map<string, Version[]>();
  const current = versions.find(({ isPresent }) => isPresent);
  const isInterimLive = (version: Version): boolean =>
    version !== current &&
    current?.release?.isDerived === true &&
    current.release.id === releaseIdOf(version);
  for (const version of versions) {
    // A revoked key may have added files to a derived image, so it neither stands for the release nor hides in it.
    const isApart = version.isRevoked && version.release?.isDerived === true;
    // While a server still serves the image that an interim one replaces, `rollback` and `release stop` must find it.
    const id =
      isApart || (version.shownBy > 0 && isInterimLive(version))
        ? `${version.image} alone`
        : releaseIdOf(version);
    releases.set(id, [...(releases.get(id) ?? []), version]);
  }
  const entries = new Map(Array.from(releases.values(), (members) => fold(members)));
  return versions.flatMap((version) => entries.get(version) ?? []);
}

function fold<Version extends ListedVersion>(
  members: readonly Version[],
): readonly [Version, Folded<Version>] {
  const head = members.find(({ isPresent }) => isPresent) ?? members[0];
  assert(head !== undefined, "a release has at least one image");
  const aliases = members.filter((each) => each !== head).map(({ image }) => image);
  if (aliases.length === 0) return [head, head];
  const source =
    head.release?.isDerived === true ? members.find(({ release }) => release?.isDerived !== true) : undefined;
  if (source === undefined) return [head, { ...head, aliases }];
  const revocation = source.isRevoked && { isRevoked: true, revokedAuthor: source.revokedAuthor ?? source };
  return [head, { ...head, aliases, source, first: source.first ?? source, ...revocation }];
}
