/**
 * Declarative CBOR codecs, which derive an encoder and a validating decoder from one description.
 *
 * A struct is a map whose keys are its field names in snake case, so renaming a field changes the format. Unknown keys
 * are ignored, and an absent key decodes as null.
 */
import { fromHex } from "../../base/text.ts";
import type { Cbor } from "./codec.ts";
import { readCborFields, readSignatureBytes } from "./decoders.ts";

/** `decode` returns undefined for a malformed value. */
export type Codec<T> = {
  readonly encode: (value: T) => Cbor;
  readonly decode: (value: unknown) => T | undefined;
};
type FieldCodecs<T> = { readonly [Name in keyof T]-?: Codec<T[Name]> };

/** A value that is its own CBOR representation. `read` returns null if it is malformed. */
export function scalar<T extends Cbor>(read: (value: unknown) => T | null): Codec<T> {
  return { encode: (value) => value, decode: (value) => read(value) ?? undefined };
}

/** A hex string that is encoded as bytes. */
export function hexBytes<T extends string>(read: (value: unknown) => T | null): Codec<T> {
  return { encode: fromHex, decode: (value) => read(value) ?? undefined };
}

export const signature: Codec<Uint8Array> = {
  encode: (bytes) => ["ssh-ed25519", bytes],
  decode: (value) => readSignatureBytes(value) ?? undefined,
};

export function oneOf<T extends string>(names: readonly T[]): Codec<T> {
  return scalar((value) => names.find((name) => name === value) ?? null);
}

export function nullable<T>({ encode, decode }: Codec<T>): Codec<T | null> {
  return {
    encode: (value) => (value === null ? null : encode(value)),
    decode: (value) => (value === null || value === undefined ? null : decode(value)),
  };
}

/** A field that older releases omit. */
export function withDefault<T>({ encode, decode }: Codec<T>, absent: T): Codec<T> {
  return { encode, decode: (value) => (value === undefined ? absent : decode(value)) };
}

export function listOf<T>({ encode, decode }: Codec<T>, lengthMax: number): Codec<readonly T[]> {
  return {
    encode: (items) => items.map(encode),
    decode(value) {
      if (!Array.isArray(value) || value.length > lengthMax) return undefined;
      const items = value.map(decode);
      return items.every((item) => item !== undefined) ? items : undefined;
    },
  };
}

export function struct<T>(codecs: FieldCodecs<T>): Codec<T> {
  const fields = Object.entries(codecs as Record<string, Codec<unknown>>).map(([name, codec]) => ({
    name,
    key: name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
    codec,
  }));
  return {
    encode: (value) =>
      new Map(fields.map(({ name, key, codec }) => [key, codec.encode(value[name as keyof T])])),
    decode(value) {
      const map = readCborFields(value);
      if (map === null) return undefined;
      const entries = fields.map(({ name, key, codec }) => [name, codec.decode(map.get(key))] as const);
      return entries.some(([, each]) => each === undefined) ? undefined : (Object.fromEntries(entries) as T);
    },
  };
}

/** A union of structs that are distinguished by the field `kind`. */
export function union<T extends { readonly kind: string }>(
  variants: { readonly [Kind in T["kind"]]: FieldCodecs<Omit<Extract<T, { kind: Kind }>, "kind">> },
): Codec<T> {
  const codecs = new Map(
    Object.entries(variants as Record<string, object>).map(([kind, fields]) => [
      kind as unknown,
      struct<T>({ kind: oneOf([kind]), ...fields } as unknown as FieldCodecs<T>),
    ]),
  );
  return {
    encode: (value) => codecs.get(value.kind)?.encode(value) ?? null,
    decode: (value) => codecs.get(readCborFields(value)?.get("kind"))?.decode(value),
  };
}
