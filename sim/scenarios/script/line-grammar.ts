/**
 * Combinators that define the grammar of a script line as a list of elements.
 *
 * Each element parses, prints and documents its own words, so a verb's type, parser, printer, help text and
 * generated lines cannot disagree. The specification `"for as lasting"` stores the option `for=` in the field `lasting`.
 */
import { field, optional, sequence, type Syntax } from "./syntax.ts";
import { failSyntax, type WordType, type WordCursor, YES_NO } from "./word-parsers.ts";

export type GrammarElement<Fields> = {
  /** The syntax of this element in the help text. */
  readonly usage: string;
  readonly syntax: Syntax;
  readonly about?: string | undefined;
  /** Names of this element's `name=value` options, which may appear anywhere in the line. */
  readonly names?: readonly string[];
  readonly parse: (words: WordCursor) => Fields;
  print(fields: Fields): readonly string[];
};

export type LineGrammar<Fields> = GrammarElement<Fields> & {
  readonly elements: readonly GrammarElement<object>[];
};
export type FieldsOf<P> = P extends { readonly parse: (words: WordCursor) => infer Fields } ? Fields : never;
/** The union of the parsed forms of all verbs in a table, discriminated by the verb's name in `kind`. */
export type VerbsOf<Table> = {
  [Kind in keyof Table]: Flat<{ kind: Kind } & FieldsOf<Table[Kind]>>;
}[keyof Table];

type Flat<T> = { readonly [Key in keyof T]: T[Key] };
type MergedFields<Elements> = Elements extends readonly [infer First, ...infer Rest]
  ? FieldsOf<First> & MergedFields<Rest>
  : object;
type KeyOf<Spec extends string> = Spec extends `${string} as ${infer Key}` ? Key : Spec;
type OptionField<Spec extends string, T> = Record<KeyOf<Spec>, T>;
type UntypedFields = Readonly<Record<string, unknown>>;
const REQUIRED = Symbol("no default value");

/** Combines elements into the grammar of one verb. `about` is its help text. */
export function defineGrammar<const Elements extends readonly GrammarElement<object>[]>(
  about: string,
  ...elements: Elements
): LineGrammar<Flat<MergedFields<Elements>>> {
  const names = elements.flatMap((element) => element.names ?? []);
  return {
    about,
    elements,
    names,
    usage: elements.map(({ usage }) => usage).join(" "),
    syntax: sequence(...elements.flatMap(({ syntax }) => [" ", syntax])),
    parse(words) {
      words.extractOptions(names);
      return Object.assign({}, ...elements.map((element) => element.parse(words))) as Flat<
        MergedFields<Elements>
      >;
    },
    print: (fields) => elements.flatMap((element) => element.print(fields)),
  };
}

/** Defines a positional argument. `description` describes it in the error message if it is missing. */
export function positional<const Key extends string, T>(
  key: Key,
  wordType: WordType<T>,
  description: string,
): GrammarElement<Record<Key, T>> {
  return {
    usage: wordType.usage,
    syntax: field(key, wordType.syntax),
    parse: (words) => ({ [key]: wordType.parse(words.take(description)) }) as Record<Key, T>,
    print: (fields) => [wordType.print(fields[key])],
  };
}

/** Defines a keyword that must appear literally in a script line. Any other word there fails with `errorMessage`. */
export function keyword(text: string, errorMessage: string): GrammarElement<object> {
  return {
    usage: text,
    syntax: text,
    parse: (words) => (words.take(`\`${text}\``) === text ? {} : failSyntax(errorMessage)),
    print: () => [text],
  };
}

/** Adds validation to an element. `validate` returns an error message, or null if the fields are valid. */
export function withValidation<P extends GrammarElement<object>>(
  element: P,
  validate: (fields: FieldsOf<P>) => string | null,
): P {
  return {
    ...element,
    parse(words) {
      const fields = element.parse(words);
      const reason = validate(fields as FieldsOf<P>);
      return reason === null ? fields : failSyntax(reason);
    },
  };
}

/** Defines a required option. */
export function requiredOption<const Spec extends string, T>(
  spec: Spec,
  wordType: WordType<T>,
  about?: string,
): GrammarElement<OptionField<Spec, T>> {
  const element = option<OptionField<Spec, T>, T>(spec, wordType, about, REQUIRED, "always");
  return { ...element, usage: element.usage.slice(1, -1) };
}

/** Defines an option whose field is absent if the option is omitted. */
export function optionalOption<const Spec extends string, T>(
  spec: Spec,
  wordType: WordType<T>,
  about?: string,
): GrammarElement<Partial<OptionField<Spec, T>>> {
  return option(spec, wordType, about, undefined, "unless default");
}

/** Defines an option with a default value. The option is printed only if its value differs from the default. */
export function defaultedOption<const Spec extends string, T, const Default extends T | null>(
  spec: Spec,
  wordType: WordType<T>,
  value: Default,
  about?: string,
): GrammarElement<OptionField<Spec, T | Extract<Default, null>>> {
  return option(spec, wordType, about, value, "unless default");
}

/** Defines an option with a default value. The option is always printed. */
export function printedOption<const Spec extends string, T>(
  spec: Spec,
  wordType: WordType<T>,
  value: NoInfer<T>,
  about?: string,
): GrammarElement<OptionField<Spec, T>> {
  return option(spec, wordType, about, value, "always");
}

/** Defines a flag whose field is either true or absent. `on` is the word that sets it. */
export function flagOption<const Spec extends string>(
  spec: Spec,
  about: string,
  on: "yes" | "no" = "yes",
): GrammarElement<Partial<OptionField<Spec, true>>> {
  const wordType: WordType<true | undefined> = {
    usage: on,
    syntax: on,
    parse: (text: string) => YES_NO.parse(text) === (on === "yes") || undefined,
    print: () => on,
  };
  return option(spec, wordType, about, undefined, "unless default");
}

function option<Fields, T>(
  spec: string,
  wordType: WordType<T>,
  about: string | undefined,
  fallback: unknown,
  printed: "always" | "unless default",
): GrammarElement<Fields> {
  const [name = "", key = name] = spec.split(" as ");
  const words = [`${name}=`, field(name, wordType.syntax)];
  return {
    usage: `[${name}=${wordType.usage}]`,
    syntax: printed === "always" ? sequence(...words) : optional(...words),
    about,
    names: [name],
    parse(words) {
      const text = words.option(name);
      if (text === undefined && fallback === REQUIRED) failSyntax(`${name}= is missing`);
      const value = text === undefined ? fallback : wordType.parse(text);
      return (value === undefined ? {} : { [key]: value }) as Fields;
    },
    print(fields) {
      const value = (fields as UntypedFields)[key];
      const isDefault = Array.isArray(fallback) ? String(value) === String(fallback) : value === fallback;
      return printed === "always" || !isDefault ? [`${name}=${wordType.print(value as T)}`] : [];
    },
  };
}
