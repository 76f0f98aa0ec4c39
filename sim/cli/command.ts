/**
 * Declarative command definitions. A command's help text, argument parser and option types all derive from one table.
 */

/** An invalid command line, or a request that cannot be carried out. The process exits with status 64. */
export class Usage extends Error {}

/** Exit statuses, documented in `docs/dev/simulator.md`. */
export const EXIT = {
  ok: 0,
  violation: 1,
  nondeterminism: 2,
  usage: 64,
  failed: 70,
  interrupted: 130,
  closedPipe: 141,
} as const;

export function say(text: string): void {
  process.stdout.write(`${text}\n`);
}

/** Parses an option's value. Throws a `Usage` that names the option if the text is invalid. */
export type Read<Value> = (option: string, text: string) => Value;

export type Option<Value> = {
  /** Placeholder for the value in the help text, or null for a flag that takes no value. */
  readonly placeholder: string | null;
  readonly about: string;
  readonly isRequired?: true;
  /** @param text the option's value, or undefined if the option was not given */
  readonly read: (option: string, text: string | undefined) => Value;
};

export function flag(about: string): Option<boolean> {
  return { placeholder: null, about, read: (_, text) => text !== undefined };
}

export function optional<Value>(shown: string, read: Read<Value>, about: string): Option<Value | null> {
  return { placeholder: shown, about, read: (option, text) => (text === undefined ? null : read(option, text)) };
}

/** Declares an option with a default value, which is also displayed in the help text. */
export function usually<Value>(shown: string, read: Read<Value>, about: string): Option<Value> {
  return {
    placeholder: shown,
    about: `${about} (default: ${shown})`,
    read: (option, text) => read(option, text ?? shown),
  };
}

export function needed<Value>(shown: string, read: Read<Value>, about: string): Option<Value> {
  const refuse = (option: string): never => {
    throw new Usage(`${option} ${shown} is required: ${about}`);
  };
  return { placeholder: shown, about, isRequired: true, read: (option, text) => read(option, text ?? refuse(option)) };
}

type Options = Readonly<Record<`--${string}`, Option<unknown>>>;

/** The parsed values of an option table: `--first` becomes `first`, and `words` holds the positional arguments. */
export type Values<Table extends Options> = {
  readonly [Key in keyof Table as Key extends `--${infer Name}` ? Name : never]: Table[Key] extends Option<
    infer Value
  >
    ? Value
    : never;
} & { readonly words: readonly string[] };

type Spec<Table extends Options> = {
  /** One line for the list of commands. */
  readonly summary: string;
  readonly about: string;
  /** Example invocations, each given as the arguments after the command name. */
  readonly examples?: readonly string[];
  /** Positional arguments: their placeholder in the help text, and their minimum and maximum number. */
  readonly words?: readonly [shown: string, least: number, most: number];
  readonly options: Table;
};

export type Command = {
  readonly summary: string;
  readonly examples: readonly string[];
  readonly usage: (name: string) => string;
  /** Parses the arguments, and throws `Usage` if they are invalid. */
  readonly prepare: (line: readonly string[], name: string) => Prepared;
};

export type Prepared = { readonly asked: unknown; run(): Promise<number> };

export function command<Table extends Options, More extends object = object>(
  spec: Spec<Table> & {
    /** Computes values that depend on several options. Throws `Usage` if the options conflict. */
    readonly derive?: (values: Values<Table>) => More;
    /** Runs the command and returns its exit status. */
    readonly run: (asked: Values<Table> & More) => Promise<number> | number;
  },
): Command {
  return {
    summary: spec.summary,
    examples: spec.examples ?? [],
    usage: (name) => usageOf(spec, name),
    prepare(line, name) {
      const values = valuesOf(spec, line, name) as Values<Table>;
      const asked = { ...values, ...(spec.derive?.(values) as More) };
      return { asked, run: async () => await spec.run(asked) };
    },
  };
}

function valuesOf(
  { options, words: [, least, most] = ["", 0, 0] }: Spec<Options>,
  line: readonly string[],
  name: string,
): object {
  const known = new Map(Object.entries(options));
  const given = new Map<string, string>();
  const words: string[] = [];
  for (let at = 0; at < line.length; at++) {
    const word = line[at] ?? "";
    const [option = "", ...joined] = word.split("=");
    if (known.get(word)?.placeholder === null) given.set(word, "");
    else if (known.get(option)?.placeholder != null) {
      if (given.has(option)) throw new Usage(`${option} is given twice`);
      const value = joined.length > 0 ? joined.join("=") : line[++at];
      if (value === undefined || value === "") throw new Usage(`${option} needs a value`);
      given.set(option, value);
    } else if (word.startsWith("-") && word !== "-") throw new Usage(`${name} has no option ${word}`);
    else words.push(word);
  }
  if (words.length < least) throw new Usage(`${name} is missing an argument`);
  if (words.length > most) throw new Usage(`unexpected argument for ${name}: ${words[most]}`);
  const values = Array.from(
    known,
    ([option, { read }]) => [option.slice(2), read(option, given.get(option))] as const,
  );
  return { ...Object.fromEntries(values), words };
}

function usageOf({ about, examples = [], words, options }: Spec<Options>, name: string): string {
  const all = Object.entries(options).map(([option, each]) => ({
    ...each,
    written: each.placeholder === null ? option : `${option} ${each.placeholder}`,
  }));
  const invocation = `npm run sim -- ${name}`;
  const synopsis = [
    invocation,
    ...(words === undefined ? [] : [words[0]]),
    ...all.filter(({ isRequired: isNeeded }) => isNeeded === true).map(({ written }) => written),
    ...(all.length === 0 ? [] : ["[OPTIONS]"]),
  ];
  const width = Math.max(...all.map(({ written }) => written.length));
  return [
    `Usage: ${synopsis.join(" ")}`,
    about,
    ...helpSection(
      "Examples",
      examples.map((example) => `${invocation} ${example}`),
    ),
    ...helpSection(
      "Options",
      all.map((each) => `${each.written.padEnd(width)}  ${each.about}`),
    ),
  ].join("\n\n");
}

/** Formats a titled, indented block of help text. Returns an empty list if there are no lines. */
export function helpSection(title: string, lines: readonly string[]): readonly string[] {
  return lines.length === 0 ? [] : [[`${title}:`, ...lines].join("\n  ")];
}
