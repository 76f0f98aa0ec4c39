/**
 * Type checks and declarative decoders for untrusted JSON, shared by clients, servers and the dashboard. The dashboard's
 * bundle includes this module, so it must not import others.
 *
 * Status pages differ between releases, so the decoders are lenient: they ignore unknown fields, drop invalid rows, and
 * most fields have a default. A field's key is its name in snake case, so renaming a field changes what is read.
 */
export type JsonPage = Readonly<Record<string, unknown>>;

export function isJsonObject(value: unknown): value is JsonPage {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns `value` if it is an object, and an empty object otherwise. */
export function asObject(value: unknown): JsonPage {
  return isJsonObject(value) ? value : {};
}

/** Returns `value` if it is an array, and an empty array otherwise. */
export function asArray(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

export const INVALID: unique symbol = Symbol("invalid");
/** Receives undefined for an absent field, and returns `INVALID` to reject the enclosing object or row. */
export type Decoder<T> = (value: unknown) => T;
export type Decoded<D extends Decoder<unknown>> = Valid<ReturnType<D>>;
type Valid<T> = Exclude<T, typeof INVALID>;
export type Fallible<T> = Decoder<T | typeof INVALID>;

export const text: Fallible<string> = (value) => (typeof value === "string" ? value : INVALID);
export const number: Fallible<number> = (value) => (typeof value === "number" ? value : INVALID);
export const boolean: Fallible<boolean> = (value) => (typeof value === "boolean" ? value : INVALID);
export const isTrue: Decoder<boolean> = (value) => value === true;
export const textOrNull = orNull(text);
export const textOrEmpty = orElse(text, "");

export function oneOf<const T>(values: readonly T[]): Fallible<T> {
  return (value) => values.find((each) => each === value) ?? INVALID;
}

/** Converts each valid value with `parse`, which returns null to reject it. */
export function parsed<From, T>(decode: Decoder<From>, parse: (value: Valid<From>) => T | null): Fallible<T> {
  return transform(decode, (value) => parse(value) ?? INVALID);
}

export function where<T>(decode: Decoder<T>, isValid: (value: Valid<T>) => boolean): Fallible<Valid<T>> {
  return transform(decode, (value) => (isValid(value) ? value : INVALID));
}

export function transform<From, T>(
  decode: Decoder<From>,
  convert: (value: Valid<From>) => T,
): Decoder<T | Extract<From, typeof INVALID>> {
  return (value) => {
    const decoded = decode(value);
    return decoded === INVALID ? (decoded as never) : convert(decoded as Valid<From>);
  };
}

export function orElse<T, const Fallback>(
  decode: Decoder<T>,
  fallback: Fallback,
): Decoder<Valid<T> | Fallback> {
  return (value) => {
    const decoded = decode(value);
    return decoded === INVALID ? fallback : (decoded as Valid<T>);
  };
}

export function orNull<T>(decode: Decoder<T>): Decoder<Valid<T> | null> {
  return orElse(decode, null);
}

/** A field that the result omits if it is absent or invalid. */
export function optional<T>(decode: Decoder<T>): Decoder<Valid<T> | undefined> {
  return (value) => (value === undefined ? undefined : orElse(decode, undefined)(value));
}

/** Decodes the first `lengthMax` items of an array, and drops the invalid ones. */
export function arrayOf<T>(decode: Decoder<T>, lengthMax = Infinity): Fallible<readonly Valid<T>[]> {
  return (value) =>
    Array.isArray(value)
      ? value
          .slice(0, lengthMax)
          .map((item) => decode(item))
          .filter((item): item is Valid<T> => item !== INVALID)
      : INVALID;
}

/** Like `arrayOf`, but any other value counts as an empty array. */
export function listOf<T>(decode: Decoder<T>, lengthMax?: number): Decoder<readonly Valid<T>[]> {
  return orElse(arrayOf(decode, lengthMax), []);
}

/** Decodes the first `lengthMax` fields of an object with arbitrary keys, and drops the invalid ones. */
export function entriesOf<T>(
  decode: Decoder<T>,
  lengthMax = Infinity,
): Decoder<readonly (readonly [string, Valid<T>])[]> {
  return (value) =>
    Object.entries(asObject(value))
      .slice(0, lengthMax)
      .map(([key, each]) => [key, decode(each)] as const)
      .filter((entry): entry is readonly [string, Valid<T>] => entry[1] !== INVALID);
}

export function mapOf<T>(decode: Decoder<T>): Decoder<ReadonlyMap<string, Valid<T>>> {
  return (value) => new Map(entriesOf(decode)(value));
}

/** A field whose value is at `path` instead of under its own name. The empty path selects the enclosing object. */
export function at<T>(path: string | readonly string[], decode: Decoder<T>): Field<T> {
  return { path: typeof path === "string" ? [path] : path, decode };
}

type Field<T> = { readonly path: readonly string[]; readonly decode: Decoder<T> };
type ResultOf<F> = F extends Field<infer T> ? T : F extends Decoder<infer T> ? T : never;
/** A field whose decoder may return undefined is optional. */
type Fields<F> = {
  readonly [Name in keyof F as undefined extends ResultOf<F[Name]> ? never : Name]: Valid<ResultOf<F[Name]>>;
} & {
  readonly [Name in keyof F as undefined extends ResultOf<F[Name]> ? Name : never]?: Exclude<
    ResultOf<F[Name]>,
    undefined
  >;
};

/** Decodes an object. Any other value counts as an empty object, so the result is invalid only if a field is. */
export function object<F extends Record<string, Decoder<unknown> | Field<unknown>>>(
  fields: F,
): Decoder<Fields<F> | Extract<ResultOf<F[keyof F]>, typeof INVALID>> {
  const layout = Object.entries(fields).map(([name, field]) => {
    const key = name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
    return { name, ...(typeof field === "function" ? at(key, field) : field) };
  });
  return (value) => {
    const result: Record<string, unknown> = {};
    for (const { name, path, decode } of layout) {
      const decoded = decode(path.reduce((outer, key) => asObject(outer)[key], value));
      if (decoded === INVALID) return INVALID as never;
      if (decoded !== undefined) result[name] = decoded;
    }
    return result as Fields<F>;
  };
}
