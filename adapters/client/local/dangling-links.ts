/**
 * Finds the symbolic links of a source whose targets are not deployed with them. The client uploads a link as a link, so
 * these work locally and dangle on the servers.
 *
 * An absolute link usually names a file of the server on purpose. It is reported only if it points into the local source.
 */
import { type ByteString, byteStringOfText } from "../../../kernel/core/base/text.ts";
import type { AppliedExclusions } from "../../../kernel/storage/source/exclusions.ts";
import { resolveLink, type TreeLookup } from "../../../kernel/storage/source/link-resolution.ts";
import { absolutePathsOf } from "./absolute-paths.ts";
import { createConsentTest } from "./named-entries.ts";
import { summariseNames } from "./sensitive-files.ts";
import type { SourceListing } from "./source-listing.ts";

const LEAVES_SOURCE = "leaves the source";

/** `cause` completes "the link ...". */
export type DanglingLink = { readonly path: ByteString; readonly cause: string };

/**
 * @param prefix where the source is placed within the version, such as `/assets` for a patch, or empty at its root. A link
 * may leave the source for another part of the version.
 */
export function findDanglingLinks(
  source: string,
  { links, lookup }: SourceListing,
  { rules, excluded }: AppliedExclusions,
  prefix: string,
): readonly DanglingLink[] {
  if (links.length === 0) return [];
  const isIntended = createConsentTest(rules);
  const excludedPaths = new Set(excluded.map((path) => prefix + path.replace(/\/$/, "")));
  const localRoots = absolutePathsOf(source).map((root) => `${byteStringOfText(root)}/`);
  const lookupInVersion: TreeLookup = (path) => {
    if (path.startsWith(`${prefix}/`)) return lookup(path.slice(prefix.length));
    return `${prefix}/`.startsWith(`${path}/`) ? { kind: "directory" } : null;
  };
  const causeOf = (path: ByteString): string | null => {
    const end = resolveLink(prefix + path, lookupInVersion);
    if (end.kind === "outside") return LEAVES_SOURCE;
    if (end.kind === "missing" && excludedPaths.has(end.path)) return "points to an excluded path";
    if (end.kind === "absolute" && localRoots.some((root) => `${end.target}/`.startsWith(root)))
      return "points to the source by its absolute path";
    return null;
  };
  return links.flatMap((path) => {
    const cause = causeOf(path);
    return cause === null || isIntended(path, false) ? [] : [{ path, cause }];
  });
}

/** @param copiesLinks the value of `--copy-outside-links`, or undefined if the command does not have that option */
export function describeDanglingLinks(
  links: readonly DanglingLink[],
  nameOf: (path: ByteString) => string,
  copiesLinks: boolean | undefined,
): string {
  const names = summariseNames(links, ({ path, cause }) => `${nameOf(path)} ${cause}`);
  const describe = (remedy: string): string => `symbolic links without their targets: ${names} (${remedy})`;
  if (copiesLinks === undefined || !links.some(({ cause }) => cause === LEAVES_SOURCE))
    return describe("replace each link with a copy");
  return describe(
    copiesLinks
      ? "create the missing targets, which cannot be copied"
      : "use --copy-outside-links, or replace each link with a copy",
  );
}
