/** Describes the exclusion patterns of a scan that do not match what their author meant, up to a limit. */
import { join } from "node:path";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { type AppliedExclusions, IGNORE_FILE_NAME } from "../../../kernel/storage/source/exclusions.ts";
import { findPatternMistake, type PatternMistake } from "../input/exclude-pattern.ts";
import { printable, quoted, textOfPath } from "../report/text-formatting.ts";
import { baseDirectoryOf, createPatternCorrector } from "./ineffective-patterns.ts";
import { createConsentTest } from "./named-entries.ts";
import { type ListedEntry, listedEntryOf, type SourceListing } from "./source-listing.ts";

const MISTAKES_SHOWN_MAX = 10;

/** @param top the project directory */
export function describePatternMistakes(
  {
    source,
    rules,
    excluded,
    listing,
  }: AppliedExclusions & { readonly source: string; readonly listing: SourceListing },
  top: string,
): readonly string[] {
  const isIntended = createConsentTest(rules);
  let unnamed: readonly ListedEntry[] | undefined;
  // An entry that the user has included by name is no evidence that another pattern was meant to exclude it.
  const included = (): readonly ListedEntry[] =>
    (unnamed ??= listing
      .entries()
      .filter(
        ({ directory, name, isDirectory }) => !isIntended((directory + name) as ByteString, isDirectory),
      ));
  const entries = { included, excluded: excluded.map(listedEntryOf) };
  const messages: string[] = [];
  for (const list of [...rules.overrides, ...rules.files]) {
    const base = baseDirectoryOf(source, list);
    const file = rules.overrides.includes(list) ? null : printable(join(base, IGNORE_FILE_NAME));
    const correct = createPatternCorrector(source, list, entries, top);
    const describeEffect = (bytes: ByteString): PatternMistake | null => {
      const correction = correct(bytes);
      if (correction === null) return null;
      const [pattern, example] = [quoted(textOfPath(correction.pattern)), textOfPath(correction.example)];
      const advice = `${pattern} to match ${quoted(join(source, example))}`;
      return correction.mistake === "list"
        ? {
            what: "matches nothing, because it is not a list",
            remedy: `write one pattern for each, such as ${advice}`,
          }
        : { what: `matches nothing, because it is relative to ${quoted(base)}`, remedy: `use ${advice}` };
    };
    for (const [at, bytes] of list.patterns.entries()) {
      if (messages.length === MISTAKES_SHOWN_MAX) return messages;
      const pattern = Buffer.from(bytes, "latin1").toString("utf8");
      if (/^\s*(?:#|$)|\r/.test(pattern)) continue;
      // The parsers of the command line and the project file have already rejected misspelt patterns.
      const mistake = (file === null ? null : findPatternMistake(pattern)) ?? describeEffect(bytes);
      const place = file === null ? "" : `${file}:${at + 1}: `;
      if (mistake !== null)
        messages.push(`${place}the pattern ${quoted(pattern)} ${mistake.what}: ${mistake.remedy}`);
    }
  }
  return messages;
}
