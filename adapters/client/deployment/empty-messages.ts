/** The phrases that refusals, warnings and dry runs use for content that would empty a path. */
import type { Emptiness } from "../../../kernel/client/deployment/empty-tree.ts";

/** Each phrase completes "the source ...". */
export const EMPTINESS_PHRASES: Readonly<Record<Emptiness, string>> = {
  no_files: "has no files",
  dangling_links: "has only dangling symbolic links",
};

export const COPY_LINKS_ADVICE =
  "to deploy the targets of links that leave the source, make sure that they exist, and use --copy-outside-links";

/** Explains why a dry run's upload would be refused. */
export function describePredictedEmptying(emptiness: Emptiness): string {
  return emptiness === "no_files"
    ? "the source has no files but the current version does, so the upload needs --allow-empty"
    : `the source ${EMPTINESS_PHRASES[emptiness]} but the current version has files, so the upload needs --allow-empty; ${COPY_LINKS_ADVICE}`;
}
