/** Formats options for `docs/reference/cli.md`, where an option that several commands share is described only once. */
import type { CommandModel, OptionModel } from "../../adapters/cli/args/help-model.ts";
import { code, type MarkdownRow, paragraph, sentence, table } from "./markdown.ts";

/** The start of the help of `-i` and `-k`, which says what one command does with the key. "Keys" covers all commands. */
const KEY_PURPOSE = /^.*(?= the private key in )/;

/** Returns a command's options as the reference describes them. */
export function optionsOf({ options }: CommandModel): readonly OptionModel[] {
  return options
    .filter(({ long }) => long !== "--help")
    .map((option) => ({ ...option, about: option.about.replace(KEY_PURPOSE, "use") }));
}

/** Returns the most frequent definition of each option, in alphabetical order, unless only one command has it. */
export function findSharedOptions(all: readonly OptionModel[]): readonly OptionModel[] {
  const usesOf = (option: OptionModel): number =>
    all.filter((each) => hasSameMeaning(each, option) && each.defaultText === option.defaultText).length;
  const repeated = all.filter((option) => usesOf(option) > 1).toSorted((a, b) => usesOf(b) - usesOf(a));
  return repeated
    .filter((option, at) => at === repeated.findIndex(({ long }) => long === option.long))
    .toSorted((a, b) => (a.long < b.long ? -1 : 1));
}

/** Returns a table of a command's own options, and the names of its shared options with any default that differs. */
export function optionBlocks(
  options: readonly OptionModel[],
  shared: readonly OptionModel[],
): readonly string[] {
  const own = options.filter((option) => !shared.some((each) => hasSameMeaning(each, option)));
  const names = shared.flatMap((common) =>
    options
      .filter((option) => hasSameMeaning(option, common))
      .map(({ long, defaultText }) =>
        defaultText === common.defaultText ? code(long) : `${code(long)} (default: ${defaultText ?? "none"})`,
      ),
  );
  return [
    ...(own.length === 0 ? [] : [optionTable(own)]),
    ...(names.length === 0 ? [] : [paragraph(`[Shared options](#shared-options): ${names.join(", ")}.`)]),
  ];
}

export function optionTable(options: readonly OptionModel[]): string {
  return table(["Option", "Description"], options.map(optionRow));
}

function hasSameMeaning(a: OptionModel, b: OptionModel): boolean {
  return a.long === b.long && a.short === b.short && a.form === b.form && a.about === b.about;
}

function optionRow({ short, long, form, about, defaultText }: OptionModel): MarkdownRow {
  const flags = [...(short === null ? [] : [short]), form === null ? long : `${long} ${form}`];
  const fallback =
    defaultText === null || defaultText === "none" ? "" : ` ${sentence(`default: ${defaultText}`)}`;
  return [flags.map(code).join(", "), `${sentence(about)}${fallback}`];
}
