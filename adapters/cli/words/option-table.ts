/**
 * What a program's `--help` shows, as data: one table from which completions and manual pages are made, so that they
 * cannot say anything else.
 */
import type { Argument, Command, Option } from "commander";
import { FEATURES } from "../../../kernel/features/feature.ts";

/** The value behind an option or a command, as far as a shell can offer something for it. */
export type Value =
  | { readonly kind: "file" | "directory" | "host" | "variable" | "free" }
  | { readonly kind: "choices"; readonly choices: readonly string[] };

export type OptionRow = {
  /** `-i`. */
  readonly short: string | null;
  /** `--identity`. */
  readonly long: string;
  /** `FILE`; null for an option without a value. */
  readonly form: string | null;
  readonly value: Value | null;
  readonly about: string;
  /** As `--help` shows it. */
  readonly defaultText: string | null;
};

export type Table = {
  /** Without that of the program. */
  readonly name: string;
  readonly about: string;
  /** The text behind the name in a line of usage. */
  readonly usage: string;
  /** Words that are no options; null where none are allowed. */
  readonly words: { readonly value: Value; readonly about: string } | null;
  readonly options: readonly OptionRow[];
  readonly commands: readonly Table[];
  /** The paragraphs of `--help` other than usage and options: examples, remarks, statuses. */
  readonly after: string;
};

/** By the form of an option's value; all other values are free. */
const VALUES: readonly (readonly [form: RegExp, value: Value])[] = [
  [/^(FILE|LOCAL:PATH|FINGERPRINT\|FILE)$/, { kind: "file" }],
  [/^(DIR|SRC:DEST.*)$/i, { kind: "directory" }],
  [/^HOST$/, { kind: "host" }],
  [/^all\|N$/, { kind: "choices", choices: ["all"] }],
  [/^VAR$/, { kind: "variable" }],
  [/^FEATURE$/, { kind: "choices", choices: FEATURES }],
];

/** @param describe  makes the program; what it shows goes to `write` */
export function tableOf(describe: (write: (text: string) => void) => Command): Table {
  let shown = "";
  const program = describe((text) => {
    shown += text;
  });
  const tabled = (command: Command): Table => {
    shown = "";
    command.outputHelp();
    const information = command.helpInformation();
    const [examples = ""] = /^Examples?:\n(?: {2}.*\n)+/m.exec(information) ?? [];
    const after = `${examples}${shown.slice(information.length)}`.trim();
    const [argument] = command.registeredArguments;
    return {
      name: command.name(),
      about: command.description(),
      usage: command.usage(),
      words:
        argument === undefined ? null : { value: valueOfArgument(argument), about: argument.description },
      options: command.createHelp().visibleOptions(command).map(rowOf),
      commands: command.commands.map(tabled),
      after,
    };
  };
  return tabled(program);
}

function rowOf(option: Option): OptionRow {
  const form = /<(.*)>$/.exec(option.flags)?.[1] ?? null;
  const { defaultValue, defaultValueDescription } = option;
  const plain = defaultValue === undefined || defaultValue === false ? null : String(defaultValue);
  return {
    short: option.short ?? null,
    long: option.long ?? "",
    form,
    value: form === null ? null : valueOf(option, form),
    about: option.description,
    defaultText: defaultValueDescription ?? plain,
  };
}

function valueOfArgument(argument: Argument): Value {
  if (argument.argChoices !== undefined) return { kind: "choices", choices: argument.argChoices };
  return { kind: argument.name() === "FILE" ? "file" : "host" };
}

function valueOf({ argChoices }: Option, form: string): Value {
  if (argChoices !== undefined) return { kind: "choices", choices: argChoices };
  return VALUES.find(([pattern]) => pattern.test(form))?.[1] ?? { kind: "free" };
}
