/**
 * Type checks for untrusted JSON, shared by the client and the dashboard. The dashboard's bundle includes this module,
 * so it must not import others.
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
