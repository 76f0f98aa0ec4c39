/**
 * Extracts a program's `--help` as structured data. Shell completions and manual pages are generated from this model,
 * so they cannot disagree with `--help`.
 */
import type { Argument, Command, Option } from "commander";
import { FEATURES } from "../../../kernel/features/feature.ts";

/** The kind of value that an option or argument takes, which determines what a shell can offer as a completion. */
export type Value =
  | { readonly kind: "file" | "directory" | "host" | "variable" | "free" }
  | { readonly kind: "choices"; readonly choices: readonly string[] };

export type OptionRow = {
  /** The short flag, such as `-i`. */
  readonly short: string | null;
  /** The long flag, such as `--identity`. */
  readonly long: string;
  /** The placeholder for the option's value, such as `FILE`. Null if the option takes no value. */
  readonly form: string | null;
  readonly value: Value | null;
  readonly about: string;
  /** The default value, as `--help` displays it. */
  readonly defaultText: string | null;
};

export type Table = {
  /** The command's name, without the program name. */
  readonly name: string;
  readonly about: string;
  /** The text that follows the command name in the usage line. */
  readonly usage: string;
  /** The command's positional argument, or null if it accepts none. */
  readonly words: { readonly value: Value; readonly about: string } | null;
  readonly options: readonly OptionRow[];
  readonly commands: readonly Table[];
  /** The sections of `--help` other than usage and options: examples, remarks and exit statuses. */
  readonly after: string;
};

/** Maps value placeholders to completion kinds. Any other placeholder gets no completions. */
const VALUES: readonly (readonly [form: RegExp, value: Value])[] = [
  [/^(FILE|LOCAL:PATH|FINGERPRINT\|FILE)$/, { kind: "file" }],
  [/^(DIR|SRC:DEST.*)$/i, { kind: "directory" }],
  [/^HOST$/, { kind: "host" }],
  [/^all\|N$/, { kind: "choices", choices: ["all"] }],
  [/^VAR$/, { kind: "variable" }],
  [/^FEATURE$/, { kind: "choices", choices: FEATURES }],
];

/**
 * Builds the help model of a program.
 *
 * @param describe builds the commander program, which must send its output to `write`
 */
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
