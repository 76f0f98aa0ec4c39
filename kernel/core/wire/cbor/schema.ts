/**
 * Declarative CBOR codecs, which derive an encoder, a validating decoder and a type from one description.
 *
 * A struct is a map whose keys are its field names in snake case, in the order of their declaration. Renaming or
 * reordering fields therefore changes the format. Unknown keys are ignored, as in ciruela 0.6.12. Decoders never throw,
 * and report the first malformed field.
 */
import { type Cbor, decodeCbor } from "./codec.ts";

export type MalformedReason =
  | "unknown_message"
  | "bad_path" // the path is not normalised, so other servers could not verify its signature
  | "bad_field"
  | "too_many_entries"
  | "too_many_signatures";

export class Malformed {
  readonly malformed: MalformedReason;

  constructor(reason: MalformedReason) {
    this.malformed = reason;
  }
}
export const BAD_FIELD = new Malformed("bad_field");

export type Codec<T> = {
  readonly encode: (value: T) => Cbor;
  /** Receives undefined for an absent field. */
  readonly decode: (value: unknown) => T | Malformed;
};
export type Decoded<C> = C extends { readonly encode: (value: infer T) => Cbor } ? T : never;

/** The codec of a struct's field. Apply the combinators that return one last, because the others drop its options. */
type Field<T> = Codec<T> & {
  readonly key?: string;
  readonly isInline?: true;
  readonly isReportedLast?: true;
  readonly isOmitted?: (value: T) => boolean;
};
type Fields = Readonly<Record<string, Pick<Codec<never>, "encode">>>;

/** The value of a struct. A field whose codec allows undefined is optional. */
export type Struct<F> = Flatten<
  { readonly [Name in keyof F as undefined extends Decoded<F[Name]> ? never : Name]: Decoded<F[Name]> } & {
    readonly [Name in keyof F as undefined extends Decoded<F[Name]> ? Name : never]?: Exclude<
      Decoded<F[Name]>,
      undefined
    >;
  }
>;
type Flatten<T> = { [Name in keyof T]: T[Name] };
/** The union of the structs in a table, each with its name in the field `Tag`. */
export type Variants<Tag extends string, Table> = {
  [Name in keyof Table]: Flatten<{ readonly [_ in Tag]: Name } & Struct<Table[Name]>>;
}[keyof Table];

/** Decodes a whole file. Returns null if it is malformed. */
export function decodeFile<T>({ decode }: Codec<T>, bytes: Uint8Array, itemsMax?: number): T | null {
  const item = decodeCbor(bytes, "refuse", itemsMax);
  const value = item.ok ? decode(item.value) : BAD_FIELD;
  return value instanceof Malformed ? null : value;
}

/** A value that is its own CBOR representation. `read` returns null if it is malformed. */
export function scalar<T extends Cbor>(read: (value: unknown) => T | null): Codec<T> {
  return { encode: (value) => value, decode: (value) => read(value) ?? BAD_FIELD };
}

export function oneOf<const T extends string | boolean>(values: readonly T[]): Codec<T> {
  return scalar((value) => values.find((each) => each === value) ?? null);
}

/** A value that is stored as another type. `read` returns null if it is malformed. */
export function convert<Stored, T>(
  { encode, decode }: Codec<Stored>,
  read: (stored: Stored) => T | null,
  write: (value: T) => Stored,
): Codec<T> {
  return {
    encode: (value) => encode(write(value)),
    decode(value) {
      const stored = decode(value);
      return stored instanceof Malformed ? stored : (read(stored) ?? BAD_FIELD);
    },
  };
}

/** Passes each decoded value through `read`, which returns null if it is malformed. */
export function refine<T>(codec: Codec<T>, read: (value: T) => T | null): Codec<T> {
  return convert(codec, read, (value) => value);
}

export function where<T>(codec: Codec<T>, isValid: (value: T) => boolean): Codec<T> {
  return refine(codec, (value) => (isValid(value) ? value : null));
}

/** Decodes both null and an absent field as null. */
export function nullable<T>({ encode, decode }: Codec<T>): Codec<T | null> {
  return {
    encode: (value) => (value === null ? null : encode(value)),
    decode: (value) => (value === null || value === undefined ? null : decode(value)),
  };
}

/** A field that is omitted if it is undefined. Null is decoded like an absent field. */
export function optional<T>({ encode, decode }: Codec<T>): Codec<T | undefined> {
  return {
    encode: (value) => (value === undefined ? null : encode(value)),
    decode: (value) => (value === null || value === undefined ? undefined : decode(value)),
  };
}

/** Like `optional`, but null is malformed. */
export function absentOr<T>(codec: Codec<T>): Codec<T | undefined> {
  return withDefault<T | undefined>({ encode: optional(codec).encode, decode: codec.decode }, undefined);
}

/** Decodes an absent field, such as one that older releases omit, as `absent`. */
export function withDefault<T>({ encode, decode }: Codec<T>, absent: NoInfer<T> | Malformed): Codec<T> {
  return { encode, decode: (value) => (value === undefined ? absent : decode(value)) };
}

/** Decodes a malformed value as `fallback`. */
export function orElse<T>({ encode, decode }: Codec<T>, fallback: NoInfer<T> | Malformed): Codec<T> {
  return {
    encode,
    decode(value) {
      const decoded = decode(value);
      return decoded instanceof Malformed ? fallback : decoded;
    },
  };
}

export function orNull<T>(codec: Codec<T>): Codec<T | null> {
  return orElse(nullable(codec), null);
}

/** An optional field that counts as absent if it is malformed. */
export function advisory<T>(codec: Codec<T>): Codec<T | undefined> {
  return orElse(optional(codec), undefined);
}

/** A field whose key differs from its name. */
export function keyed<T>(key: string, field: Field<T>): Field<T> {
  return { ...field, key };
}

/** A field whose own fields are stored directly in the enclosing map. Null stores none. */
export function inline<T>(codec: Codec<T>): Field<T> {
  return { ...codec, isInline: true };
}

/** A field whose reason code is used only if no later field is malformed. */
export function reportedLast<T>(codec: Codec<T>): Field<T> {
  return { ...codec, isReportedLast: true };
}

export function omitWhen<T>(isOmitted: (value: NoInfer<T>) => boolean, field: Field<T>): Field<T> {
  return { ...field, isOmitted };
}

export function listOf<T>(
  { encode, decode }: Codec<T>,
  lengthMax: number,
  tooLong = BAD_FIELD,
): Codec<readonly T[]> {
  return {
    encode: (items) => items.map(encode),
    decode(value) {
      if (!Array.isArray(value)) return BAD_FIELD;
      if (value.length > lengthMax) return tooLong;
      const items = value.map(decode);
      return items.find((item) => item instanceof Malformed) ?? (items as T[]);
    },
  };
}

/** A list from which the decoder drops malformed items. */
export function validItemsOf<T>({ encode, decode }: Codec<T>): Codec<readonly T[]> {
  return {
    encode: (items) => items.map(encode),
    decode: (value) =>
      Array.isArray(value)
        ? value.map(decode).filter((item): item is T => !(item instanceof Malformed))
        : BAD_FIELD,
  };
}

/** A map with arbitrary keys. A malformed entry either rejects the whole map, or is dropped. */
export function mapOf<Key, T>(
  keys: Codec<Key>,
  values: Codec<T>,
  malformedEntry: "refuse" | "drop",
  sizeMax = Infinity,
): Codec<ReadonlyMap<Key, T>> {
  return {
    encode: (map) =>
      new Map(
        Array.from(map, ([key, each]) => [keys.encode(key) as string | Uint8Array, values.encode(each)]),
      ),
    decode(value) {
      if (!(value instanceof Map) || value.size > sizeMax) return BAD_FIELD;
      const map = new Map<Key, T>();
      for (const entry of value) {
        const key = keys.decode(entry[0]);
        const each = values.decode(entry[1]);
        if (!(key instanceof Malformed || each instanceof Malformed)) map.set(key, each);
        else if (malformedEntry === "refuse") return BAD_FIELD;
      }
      return map;
    },
  };
}

/** A struct that is stored as an array of its fields. */
export function tuple<F extends Fields>(fields: F): Codec<Struct<F>> {
  const layout = layoutOf(fields);
  return {
    encode: (value) => layout.map(({ name, encode }) => encode((value as Values)[name])),
    decode(value) {
      if (!Array.isArray(value) || value.length !== layout.length) return BAD_FIELD;
      const values: Values = {};
      let at = 0;
      for (const { name, decode } of layout) {
        const each = decode(value[at++]);
        if (each instanceof Malformed) return each;
        values[name] = each;
      }
      return values as Struct<F>;
    },
  };
}

export function struct<F extends Fields>(fields: F): Codec<Struct<F>> {
  const layout = layoutOf(fields);
  return {
    encode: (value) => encodeFields(layout, value, new Map()),
    decode: (value) => decodeFields(layout, value, {}) as Struct<F> | Malformed,
  };
}

/** A union of structs that are distinguished by the field `kind`. */
export function union<Table extends Record<string, Fields>>(table: Table): Codec<Variants<"kind", Table>> {
  const layouts = layoutsOf(table);
  return {
    encode(value) {
      const { kind } = value as Values;
      return encodeFields(layouts.get(kind) ?? [], value, new Map([["kind", kind as string]]));
    },
    decode(value) {
      const kind: unknown = value instanceof Map ? value.get("kind") : null;
      const layout = layouts.get(kind);
      return layout === undefined ? BAD_FIELD : (decodeFields(layout, value, { kind }) as never);
    },
  };
}

/** Encodes and decodes the bodies of a family of messages. A message's `type` is stored outside its body. */
export type MessageCodec<Message> = {
  readonly encode: (message: Message) => Map<string, Cbor>;
  readonly decode: (type: string, body: unknown) => Message | Malformed;
};

export function messages<Table extends Record<string, Fields>>(
  table: Table,
): MessageCodec<Variants<"type", Table>> {
  const layouts = layoutsOf(table);
  return {
    encode: (message) => encodeFields(layouts.get((message as Values)["type"]) ?? [], message, new Map()),
    decode(type, body) {
      const layout = layouts.get(type);
      if (layout === undefined) return body instanceof Map ? new Malformed("unknown_message") : BAD_FIELD;
      const values: Values = {}; // V8 reserves space for further fields only in an empty literal
      values["type"] = type;
      return decodeFields(layout, body, values) as never;
    },
  };
}

type Values = Record<string, unknown>;
type Layout = ReturnType<typeof layoutOf>;

/** Gives the descriptions of all fields the same shape, which keeps the loops over them fast. */
function layoutOf(fields: Fields) {
  return Object.entries(fields as Record<string, Field<unknown>>).map(([name, field]) => {
    const { encode, decode, isInline = false, isReportedLast = false, isOmitted = null } = field;
    const key = field.key ?? name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
    return { name, key, encode, decode, isInline, isReportedLast, isOmitted };
  });
}

function layoutsOf(table: Record<string, Fields>): ReadonlyMap<unknown, Layout> {
  return new Map(Object.entries(table).map(([name, fields]) => [name, layoutOf(fields)]));
}

function encodeFields(layout: Layout, values: unknown, map: Map<string, Cbor>): Map<string, Cbor> {
  for (const { name, key, encode, isInline, isOmitted } of layout) {
    const value = (values as Values)[name];
    if (value === undefined || isOmitted?.(value) === true) continue;
    const encoded = encode(value);
    if (!isInline) map.set(key, encoded);
    else if (encoded instanceof Map) for (const [inner, each] of encoded) map.set(inner, each);
  }
  return map;
}

function decodeFields(layout: Layout, map: unknown, values: Values): Values | Malformed {
  if (!(map instanceof Map)) return BAD_FIELD;
  let error: Malformed | null = null;
  for (const { name, key, decode, isInline, isReportedLast } of layout) {
    const value = decode(isInline ? map : map.get(key));
    if (value instanceof Malformed) {
      if (!isReportedLast) return value;
      error = value;
    } else if (value !== undefined) values[name] = value;
  }
  return error ?? values;
}
