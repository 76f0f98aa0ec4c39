/**
 * The form of a script's line, as a list of pieces. Each piece reads its words, prints them, and says how it is written, so the type
 * of a verb, its parser, its printer and its help cannot differ. `"for as lasting"` is the option `for=` in the member `lasting`.
 */
import { fail, type Word, type Words, YES_NO } from "./parse-words.ts";

export type Piece<Members> = {
  /** As the help shows it. */
  readonly shown: string;
  readonly about?: string | undefined;
  /** Its options, which may stand anywhere in the line. */
  readonly names?: readonly string[];
  readonly parse: (words: Words) => Members;
  print(members: Members): readonly string[];
};

export type Form<Members> = Piece<Members> & { readonly pieces: readonly Piece<object>[] };
export type MembersOf<P> = P extends { readonly parse: (words: Words) => infer Members } ? Members : never;
/** The verbs of a table, each with its name as `kind`. */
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

export function form<const Pieces extends readonly Piece<object>[]>(
  about: string,
  ...pieces: Pieces
): Form<Flat<All<Pieces>>> {
  const names = pieces.flatMap((piece) => piece.names ?? []);
  return {
    about,
    pieces,
    names,
    shown: pieces.map(({ shown }) => shown).join(" "),
    parse(words) {
      words.setAside(names);
      return Object.assign({}, ...pieces.map((piece) => piece.parse(words))) as Flat<All<Pieces>>;
    },
    print: (members) => pieces.flatMap((piece) => piece.print(members)),
  };
}

/** A word at its place. `what` names it when it is missing. */
export function word<const Key extends string, T>(
  key: Key,
  of: Word<T>,
  what: string,
): Piece<Record<Key, T>> {
  return {
    shown: of.shown,
    parse: (words) => ({ [key]: of.parse(words.take(what)) }) as Record<Key, T>,
    print: (members) => [of.print(members[key])],
  };
}

/** A word that is always the same. */
export function literal(text: string, otherwise: string): Piece<object> {
  return {
    shown: text,
    parse: (words) => (words.take(`\`${text}\``) === text ? {} : fail(otherwise)),
    print: () => [text],
  };
}

/** A piece with a condition on its members: `wrong` returns the reason for a refusal. */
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

/** An option that has to be there. */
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
  return { ...piece, shown: piece.shown.slice(1, -1) };
}

/** An option without which the member is missing. */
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

/** An option with a usual value, which is not printed. */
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

/** An option with a usual value, which is printed, too. */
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

/** An option whose member is true or missing. `on`: the word for true. */
export function flag<const Spec extends string>(
  spec: Spec,
  about: string,
  on: "yes" | "no" = "yes",
): Piece<Partial<Has<Spec, true>>> {
  const of = {
    shown: on,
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
    shown: `[${name}=${of.shown}]`,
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
