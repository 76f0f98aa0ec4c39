/**
 * Combinators that define the grammar of a script line as a list of elements.
 *
 * Each element parses, prints and documents its own words, so a verb's type, parser, printer and help text cannot
 * disagree. The specification `"for as lasting"` stores the option `for=` in the field `lasting`.
 */
import { fail, type Word, type Words, YES_NO } from "./parse-words.ts";

export type Piece<Members> = {
  /** The syntax of this element in the help text. */
  readonly usage: string;
  readonly about?: string | undefined;
  /** Names of this element's `name=value` options, which may appear anywhere in the line. */
  readonly names?: readonly string[];
  readonly parse: (words: Words) => Members;
  print(members: Members): readonly string[];
};

export type Form<Members> = Piece<Members> & { readonly elements: readonly Piece<object>[] };
export type MembersOf<P> = P extends { readonly parse: (words: Words) => infer Members } ? Members : never;
/** The union of the parsed forms of all verbs in a table, discriminated by the verb's name in `kind`. */
export type VerbsOf<Table> = {
  [Kind in keyof Table]: Flat<{ kind: Kind } & MembersOf<Table[Kind]>>;
}[keyof Table];

type Flat<T> = { readonly [Key in keyof T]: T[Key] };
type All<Pieces> = Pieces extends readonly [infer First, ...infer Rest]
  ? MembersOf<First> & All<Rest>
  : object;
type KeyOf<Spec extends string> = Spec extends `${string} as ${infer Key}` ? Key : Spec;
type Has<Spec extends string, T> = Record<KeyOf<Spec>, T>;
type Loose = Readonly<Record<string, unknown>>;

/** Combines elements into the grammar of one verb. `about` is its help text. */
export function form<const Pieces extends readonly Piece<object>[]>(
  about: string,
  ...pieces: Pieces
): Form<Flat<All<Pieces>>> {
  const names = pieces.flatMap((piece) => piece.names ?? []);
  return {
    about,
    elements: pieces,
    names,
    usage: pieces.map(({ usage: shown }) => shown).join(" "),
    parse(words) {
      words.extractOptions(names);
      return Object.assign({}, ...pieces.map((piece) => piece.parse(words))) as Flat<All<Pieces>>;
    },
    print: (members) => pieces.flatMap((piece) => piece.print(members)),
  };
}

/** Defines a positional argument. `what` describes it in the error message if it is missing. */
export function word<const Key extends string, T>(
  key: Key,
  of: Word<T>,
  what: string,
): Piece<Record<Key, T>> {
  return {
    usage: of.usage,
    parse: (words) => ({ [key]: of.parse(words.take(what)) }) as Record<Key, T>,
    print: (members) => [of.print(members[key])],
  };
}

/** Defines a fixed keyword. `otherwise` is the error message if a different word appears. */
export function literal(text: string, otherwise: string): Piece<object> {
  return {
    usage: text,
    parse: (words) => (words.take(`\`${text}\``) === text ? {} : fail(otherwise)),
    print: () => [text],
  };
}

/** Adds validation to an element. `wrong` returns an error message, or null if the fields are valid. */
export function checked<P extends Piece<object>>(
  piece: P,
  wrong: (members: MembersOf<P>) => string | null,
): P {
  return {
    ...piece,
    parse(words) {
      const members = piece.parse(words);
      const reason = wrong(members as MembersOf<P>);
      return reason === null ? members : fail(reason);
    },
  };
}

/** Defines a required option. */
export function needed<const Spec extends string, T>(
  spec: Spec,
  of: Word<T>,
  about?: string,
): Piece<Has<Spec, T>> {
  const piece = option<Has<Spec, T>, T>(
    spec,
    of,
    about,
    (name) => fail(`${name}= is missing`),
    () => true,
  );
  return { ...piece, usage: piece.usage.slice(1, -1) };
}

/** Defines an option whose field is absent if the option is omitted. */
export function optional<const Spec extends string, T>(
  spec: Spec,
  of: Word<T>,
  about?: string,
): Piece<Partial<Has<Spec, T>>> {
  return option(
    spec,
    of,
    about,
    () => undefined,
    (value) => value !== undefined,
  );
}

/** Defines an option with a default value. The option is printed only if its value differs from the default. */
export function usual<const Spec extends string, T, const Usual extends T | null>(
  spec: Spec,
  of: Word<T>,
  value: Usual,
  about?: string,
): Piece<Has<Spec, T | Extract<Usual, null>>> {
  return option(
    spec,
    of,
    about,
    () => value,
    (given) => (Array.isArray(value) ? String(given) !== String(value) : given !== value),
  );
}

/** Defines an option with a default value. The option is always printed. */
export function always<const Spec extends string, T>(
  spec: Spec,
  of: Word<T>,
  value: NoInfer<T>,
  about?: string,
): Piece<Has<Spec, T>> {
  return option(
    spec,
    of,
    about,
    () => value,
    () => true,
  );
}

/** Defines a flag whose field is either true or absent. `on` is the word that sets it. */
export function flag<const Spec extends string>(
  spec: Spec,
  about: string,
  on: "yes" | "no" = "yes",
): Piece<Partial<Has<Spec, true>>> {
  const of: Word<true | undefined> = {
    usage: on,
    parse: (text: string) => YES_NO.parse(text) === (on === "yes") || undefined,
    print: () => on,
  };
  return option(
    spec,
    of,
    about,
    () => undefined,
    (value) => value === true,
  );
}

function option<Members, T>(
  spec: string,
  of: Word<T>,
  about: string | undefined,
  without: (name: string) => unknown,
  isPrinted: (value: unknown) => boolean,
): Piece<Members> {
  const [name = "", key = name] = spec.split(" as ");
  return {
    usage: `[${name}=${of.usage}]`,
    about,
    names: [name],
    parse(words) {
      const text = words.option(name);
      const value = text === undefined ? without(name) : of.parse(text);
      return (value === undefined ? {} : { [key]: value }) as Members;
    },
    print(members) {
      const value = (members as Loose)[key];
      return isPrinted(value) ? [`${name}=${of.print(value as T)}`] : [];
    },
  };
}
