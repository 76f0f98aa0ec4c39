/** Observations: the flat records that `expect` lines select, and the patterns that match them. */
import { toHex } from "../../../kernel/core/base/text.ts";
import { type FieldFilter, parseRange } from "../../scenarios/script/expectation-grammar.ts";

export type Field = readonly [name: string, value: string | number];
export type Observation = { readonly name: string; readonly fields: readonly Field[] };

/** A byte string up to this length is an ID or a hash. Of a longer one, only the length is recorded. */
const ID_BYTES_MAX = 32;

/** Copies the leaves of a value, which the kernel may modify later. */
export function observationOf(name: string, value: unknown): Observation {
  return { name, fields: flatten(value, "") };
}

function flatten(value: unknown, name: string): readonly Field[] {
  if (typeof value === "number" || typeof value === "string") return [[name, value]];
  if (typeof value === "boolean" || value === null) return [[name, String(value)]];
  if (typeof value !== "object") return [];
  const prefix = name === "" ? "" : `${name}.`;
  if (ArrayBuffer.isView(value)) {
    const length: Field = [`${prefix}length`, value.byteLength];
    return value instanceof Uint8Array && value.length <= ID_BYTES_MAX
      ? [[name, toHex(value)], length]
      : [length];
  }
  const entries = value instanceof Map ? [...(value as Map<string, unknown>)] : Object.entries(value);
  const fields = entries.flatMap(([key, each]) => flatten(each, `${prefix}${key}`));
  return Object.keys(value).includes("length") ? fields : [...fields, [`${prefix}length`, entries.length]];
}

export function compilePattern(pattern: string): RegExp {
  const escaped = pattern.replace(/[.?^$()[\]{}\\]/g, "\\$&");
  return new RegExp(`^(?:${escaped.replaceAll("+", "[ +]").replaceAll("*", ".*")})$`, "s");
}

/** Returns a predicate that holds if some field matches the filter or, for `!=`, if none does. */
export function compileFilter({
  field,
  pattern,
  isNegated,
}: FieldFilter): (observation: Observation) => boolean {
  const [names, texts, range] = [compilePattern(field), compilePattern(pattern), parseRange(pattern)];
  const matches = ([name, value]: Field): boolean =>
    names.test(name) &&
    (range !== null && typeof value === "number"
      ? value >= range.min && value <= range.max
      : texts.test(String(value)));
  return ({ fields }) => fields.some(matches) !== isNegated;
}
