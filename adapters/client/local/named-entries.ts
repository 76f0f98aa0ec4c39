/**
 * Decides whether the user has confirmed that an entry is meant to be published, which overrides the refusals and warnings about it.
 *
 * Only a negated pattern that spells out the entry's name counts. A wildcard, as in the allowlist `!www/**`, also matches
 * files that its author has never seen.
 */
import type { ByteString } from "../../../kernel/core/base/text.ts";
import {
  createExclusions,
  type ExclusionRules,
  type PatternList,
} from "../../../kernel/storage/source/exclusions.ts";
import { precompose } from "./precompose.ts";
import { listedEntryOf } from "./source-listing.ts";

export function createConsentTest(
  rules: ExclusionRules,
): (path: ByteString, isDirectory: boolean) => boolean {
  const narrow = (list: PatternList): PatternList => ({
    ...list,
    patterns: list.patterns.filter(includesByName),
  });
  const exclusions = createExclusions(
    {
      files: rules.files.map(narrow),
      overrides: rules.overrides.map(narrow),
    },
    precompose,
  );
  return (path, isDirectory) => {
    const { directory, name } = listedEntryOf(path);
    return exclusions.filterIn(directory)?.(name, isDirectory) === "included";
  };
}

function includesByName(pattern: string): boolean {
  const name =
    pattern
      .replace(/\\[^/]/g, "_")
      .replace(/\/? *$/, "")
      .split("/")
      .at(-1) ?? "";
  return pattern.startsWith("!") && !/[*?[]/.test(name);
}
