/**
 * Declarative command definitions. A command's help text, argument parser and option types all derive from one table.
 */

/** An invalid command line, or a request that cannot be carried out. The process exits with status 64. */
export class SimUsageError extends Error {}

/** Exit statuses, which `--help` lists. */
export const EXIT = {
  ok: 0,
  violation: 1,
  nondeterminism: 2,
  usage: 64,
  failed: 70,
  unfinished: 75,
  interrupted: 130,
  closedPipe: 141,
} as const;

export function printLine(text: string): void {
  process.stdout.write(`${text}\n`);
}

/** Parses an option's value. Throws a `SimUsageError` that names the option if the text is invalid. */
export type OptionParser<Value> = (option: string, text: string) => Value;

export type SimOption<Value> = {
  /** Placeholder for the value in the help text, or null for a flag that takes no value. */
  readonly placeholder: string | null;
  readonly about: string;
  readonly isRequired?: true;
  /**
   * Returns the option's value. `text` is its argument on the command line, or undefined if the option was not given.
   */
  readonly read: (option: string, text: string | undefined) => Value;
};

export function flag(about: string): SimOption<boolean> {
  return { placeholder: null, about, read: (_, text) => text !== undefined };
}

export function optional<Value>(
  placeholder: string,
  read: OptionParser<Value>,
  about: string,
): SimOption<Value | null> {
  return { placeholder, about, read: (option, text) => (text === undefined ? null : read(option, text)) };
}

/** Declares an option with a default value, which is also displayed in the help text. */
export function withDefault<Value>(
  placeholder: string,
  read: OptionParser<Value>,
  about: string,
): SimOption<Value> {
  return {
    placeholder,
    about: `${about} (default: ${placeholder})`,
    read: (option, text) => read(option, text ?? placeholder),
  };
}

export function requiredOption<Value>(
  placeholder: string,
  read: OptionParser<Value>,
  about: string,
): SimOption<Value> {
  const readRequired: SimOption<Value>["read"] = (option, text) => {
    if (text === undefined) throw new SimUsageError(`${option} ${placeholder} is required: ${about}`);
    return read(option, text);
  };
  return { placeholder, about, isRequired: true, read: readRequired };
}

type OptionTable = Readonly<Record<`--${string}`, SimOption<unknown>>>;

/** The parsed values of an option table: `--first` becomes `first`, and `words` holds the positional arguments. */
export type OptionValues<Table extends OptionTable> = {
  readonly [Key in keyof Table as Key extends `--${infer Name}` ? Name : never]: Table[Key] extends SimOption<
    infer Value
  >
    ? Value
    : never;
} & { readonly words: readonly string[] };

type SimCommandSpec<Table extends OptionTable> = {
  /** One line for the list of commands. */
  readonly summary: string;
  readonly about: string;
  /** Example invocations, each given as the arguments after the command name. */
  readonly examples?: readonly string[];
  /** Positional arguments: their placeholder in the help text, and their minimum and maximum number. */
  readonly words?: readonly [shown: string, least: number, most: number];
  readonly options: Table;
};

/** `written` is the option with its placeholder, as the help shows it. */
type DescribedOption = SimOption<unknown> & { readonly written: string };

export type SimCommand = {
  readonly summary: string;
  readonly options: readonly DescribedOption[];
  readonly examples: readonly string[];
  readonly usage: (name: string) => string;
  /** Parses the arguments, and throws `SimUsageError` if they are invalid. */
  readonly prepare: (argv: readonly string[], name: string) => PreparedCommand;
};

export type PreparedCommand = { readonly asked: unknown; run(): Promise<number> };

export function defineCommand<Table extends OptionTable, More extends object = object>(
  spec: SimCommandSpec<Table> & {
    /** Computes values that depend on several options. Throws `SimUsageError` if the options conflict. */
    readonly derive?: (values: OptionValues<Table>) => More;
    /** Runs the command and returns its exit status. */
    readonly run: (args: OptionValues<Table> & More) => Promise<number> | number;
  },
): SimCommand {
  return {
    summary: spec.summary,
    options: describeOptions(spec.options),
    examples: spec.examples ?? [],
    usage: (name) => formatUsage(spec, name),
    prepare(argv, name) {
      const values = parseOptionValues(spec, argv, name) as OptionValues<Table>;
      const args = { ...values, ...(spec.derive?.(values) as More) };
      return { asked: args, run: async () => await spec.run(args) };
    },
  };
}

function parseOptionValues(
  { options, words: [, min, max] = ["", 0, 0] }: SimCommandSpec<OptionTable>,
  argv: readonly string[],
  name: string,
): object {
  const known = new Map(Object.entries(options));
  const given = new Map<string, string>();
  const words: string[] = [];
  for (let at = 0; at < argv.length; at++) {
    const word = argv[at] ?? "";
    const [option = "", ...joined] = word.split("=");
    if (known.get(word)?.placeholder === null) given.set(word, "");
    else if (known.get(option)?.placeholder != null) {
      if (given.has(option)) throw new SimUsageError(`${option} is given twice`);
      const value = joined.length > 0 ? joined.join("=") : argv[++at];
      if (value === undefined || value === "") throw new SimUsageError(`${option} needs a value`);
      given.set(option, value);
    } else if (word.startsWith("-") && word !== "-") throw new SimUsageError(`${name} has no option ${word}`);
    else words.push(word);
  }
  if (words.length < min) throw new SimUsageError(`${name} is missing an argument`);
  if (words.length > max) throw new SimUsageError(`unexpected argument for ${name}: ${words[max]}`);
  const values = Array.from(
    known,
    ([option, { read }]) => [option.slice(2), read(option, given.get(option))] as const,
  );
  return { ...Object.fromEntries(values), words };
}

function describeOptions(options: OptionTable): readonly DescribedOption[] {
  return Object.entries(options).map(([option, each]) => ({
    ...each,
    written: each.placeholder === null ? option : `${option} ${each.placeholder}`,
  }));
}

function formatUsage(
  { about, examples = [], words, options }: SimCommandSpec<OptionTable>,
  name: string,
): string {
  const all = describeOptions(options);
  const invocation = `npm run sim -- ${name}`;
  const synopsis = [
    invocation,
    ...(words === undefined ? [] : [words[0]]),
    ...all.filter(({ isRequired }) => isRequired === true).map(({ written }) => written),
    ...(all.length === 0 ? [] : ["[OPTIONS]"]),
  ];
  const width = Math.max(...all.map(({ written }) => written.length));
  const calls = examples.map((example) => `${invocation} ${example}`);
  const rows = all.map((each) => `${each.written.padEnd(width)}  ${each.about}`);
  const sections = [...helpSection("Examples", calls), ...helpSection("Options", rows)];
  return [`Usage: ${synopsis.join(" ")}`, about, ...sections].join("\n\n");
}

/** Formats a titled, indented block of help text. Returns an empty list if there are no lines. */
export function helpSection(title: string, lines: readonly string[]): readonly string[] {
  return lines.length === 0 ? [] : [[`${title}:`, ...lines].join("\n  ")];
}
