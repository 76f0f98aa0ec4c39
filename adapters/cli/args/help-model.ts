/**
 * Extracts a program's `--help` as structured data. Shell completions and manual pages are generated from this model,
 * so they cannot disagree with `--help`. Unlike `--help`, the model includes hidden commands and options.
 */
import type { Argument, Command, Option } from "commander";
import { CONFIRM_KEYWORDS } from "../../../kernel/core/model/confirm-requirement.ts";
import { FEATURES } from "../../../kernel/core/features/feature.ts";

/** The kind of value that an option or argument takes, which determines what a shell can offer as a completion. */
export type CompletionKind =
  | { readonly kind: "file" | "directory" | "host" | "variable" | "free" }
  | { readonly kind: "choices"; readonly choices: readonly string[] };

export type OptionModel = {
  /** The short flag, such as `-i`. */
  readonly short: string | null;
  /** The long flag, such as `--identity`. */
  readonly long: string;
  /** The placeholder for the option's value, such as `FILE`. Null if the option takes no value. */
  readonly form: string | null;
  readonly value: CompletionKind | null;
  readonly about: string;
  /** The default value, as `--help` displays it. */
  readonly defaultText: string | null;
};

export type CommandModel = {
  /** The command's name, without the program name. */
  readonly name: string;
  readonly about: string;
  /** The text that follows the command name in the usage line. */
  readonly usage: string;
  /** The command's positional argument, or null if it accepts none. */
  readonly words: { readonly value: CompletionKind; readonly about: string } | null;
  readonly options: readonly OptionModel[];
  readonly commands: readonly CommandModel[];
  /** The sections of `--help` other than usage and options: examples, remarks and exit statuses. */
  readonly after: string;
};

/** Maps value placeholders to completion kinds. Any other placeholder gets no completions. */
const COMPLETION_KINDS: readonly (readonly [form: RegExp, value: CompletionKind])[] = [
  [/^(FILE|LOCAL:PATH|FINGERPRINT\|FILE)$/, { kind: "file" }],
  [/^(DIR|SRC:DEST.*)$/i, { kind: "directory" }],
  [/^HOST$/, { kind: "host" }],
  [/^all\|.*N$/, { kind: "choices", choices: CONFIRM_KEYWORDS }],
  [/^VAR$/, { kind: "variable" }],
  [/^FEATURE$/, { kind: "choices", choices: FEATURES }],
];

/**
 * Builds the help model of a program.
 *
 * @param describe builds the commander program, which must send its output to `write`
 */
export function buildHelpModel(describe: (write: (text: string) => void) => Command): CommandModel {
  let output = "";
  const program = describe((text) => {
    output += text;
  });
  const modelOf = (command: Command): CommandModel => {
    output = "";
    command.outputHelp();
    const information = command.helpInformation();
    const [examples = ""] = /^Examples?:\n(?: {2}.*\n)+/m.exec(information) ?? [];
    const after = `${examples}${output.slice(information.length)}`.trim();
    const [argument] = command.registeredArguments;
    return {
      name: command.name(),
      about: command.description(),
      usage: command.usage(),
      words:
        argument === undefined
          ? null
          : { value: argumentCompletionOf(argument), about: argument.description },
      options: [...new Set([...command.options, ...command.createHelp().visibleOptions(command)])].map(
        optionModelOf,
      ),
      commands: command.commands.map(modelOf),
      after,
    };
  };
  return modelOf(program);
}

function optionModelOf(option: Option): OptionModel {
  const form = /<(.*)>$/.exec(option.flags)?.[1] ?? null;
  const { defaultValue, defaultValueDescription } = option;
  const plain = defaultValue === undefined || defaultValue === false ? null : String(defaultValue);
  return {
    short: option.short ?? null,
    long: option.long ?? "",
    form,
    value: form === null ? null : optionCompletionOf(option, form),
    about: option.description,
    defaultText: defaultValueDescription ?? plain,
  };
}

function argumentCompletionOf(argument: Argument): CompletionKind {
  if (argument.argChoices !== undefined) return { kind: "choices", choices: argument.argChoices };
  return { kind: argument.name() === "FILE" ? "file" : "host" };
}

function optionCompletionOf({ argChoices }: Option, form: string): CompletionKind {
  if (argChoices !== undefined) return { kind: "choices", choices: argChoices };
  return COMPLETION_KINDS.find(([pattern]) => pattern.test(form))?.[1] ?? { kind: "free" };
}
