/** Formats options for `docs/reference/cli.md`, where an option that several commands share is described only once. */
import type { CommandModel, OptionModel } from "../../adapters/cli/args/help-model.ts";
import { code, commandLink, type MarkdownRow, paragraph, sentence, table } from "./markdown.ts";

/** The start of the help of `-i` and `-k`, which says what one command does with the key. "Keys" covers all commands. */
const KEY_PURPOSE = /^.*(?= the private key in )/;

/** The help of `--trusted-keys`, which says what one command checks. "Trusted keys" covers all commands. */
const SIGNER_CHECK = /^.*signed by a key in FILE.*$/;
const ANY_SIGNER_CHECK =
  "require a key in FILE to have [signed the versions](trusted-keys.md) that the command reads, restores or builds on";

/** The list of protocol extensions in the help of `--disable-feature`. */
const EXTENSIONS = /extension to the 0\.6\.12 protocol \(.*\)/;

/** Shared options that usually occur together. A command that has a whole group names only the group. */
const GROUPS: Readonly<Record<string, readonly string[]>> = {
  common: ["--cluster", "--identity", "--json", "--key-from-env", "--proxy", "--target"],
  upload: [
    "--confirm",
    "--deadline",
    "--early-fraction",
    "--early-hosts",
    "--early-timeout",
    "--environment",
    "--message",
    "--meta",
    "--print-progress",
  ],
};

export function groupDefinitions(): readonly string[] {
  return Object.entries(GROUPS).map(([name, members]) =>
    paragraph(`The *${name} options* are ${members.map(code).join(", ")}.`),
  );
}

function withGroups(names: readonly string[]): readonly string[] {
  const groups = Object.entries(GROUPS).filter(([, members]) =>
    members.every((each) => names.includes(code(each))),
  );
  const grouped = groups.flatMap(([, members]) => members.map(code));
  return [...groups.map(([name]) => `*${name}*`), ...names.filter((name) => !grouped.includes(name))];
}

/** Returns a command's options as the reference describes them. */
export function optionsOf({ options }: CommandModel): readonly OptionModel[] {
  return options
    .filter(({ long }) => long !== "--help")
    .map((option) => ({
      ...option,
      about: option.about.replace(KEY_PURPOSE, "use").replace(SIGNER_CHECK, ANY_SIGNER_CHECK),
    }));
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
  earlier: readonly CommandModel[] = [],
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
    ...(own.length === 0 ? [] : [optionTable(own.map((option) => withReference(option, earlier)))]),
    ...(names.length === 0
      ? []
      : [paragraph(`[Shared options](#shared-options): ${withGroups(names).join(", ")}.`)]),
  ];
}

export function optionTable(options: readonly OptionModel[]): string {
  return table(["Option", "Description"], options.map(optionRow));
}

/** Refers to an earlier command that has the same option, instead of repeating its description. */
function withReference(option: OptionModel, earlier: readonly CommandModel[]): OptionModel {
  const first = earlier.find(({ options }) => options.some((each) => hasSameMeaning(each, option)));
  return first === undefined ? option : { ...option, about: `as for ${commandLink(first.name)}` };
}

function hasSameMeaning(a: OptionModel, b: OptionModel): boolean {
  return a.long === b.long && a.short === b.short && a.form === b.form && a.about === b.about;
}

function optionRow({ short, long, form, about, defaultText }: OptionModel): MarkdownRow {
  const flags = [...(short === null ? [] : [short]), form === null ? long : `${long} ${form}`];
  const fallback =
    defaultText === null || defaultText === "none" ? "" : ` ${sentence(`default: ${defaultText}`)}`;
  const text = sentence(about).replace(
    EXTENSIONS,
    "[extension of the protocol](compatibility.md#protocol-extensions)",
  );
  return [flags.map(code).join(", "), `${text}${fallback}`];
}
