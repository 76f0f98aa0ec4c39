/** Flattens a host's state into a table of paths and values, which is easy to read and to compare. */
const DEPTH_MAX = 7;
const COLLECTION_ITEMS_MAX = 16; // larger collections show only their size
const TEXT_CHARS_MAX = 100;
const HEX_PREFIX_CHARS = 8;
const HEX_CHARS_MIN = 32; // minimum length of a hex ID or digest
/**
 * Omitted fields. They are configuration or randomness rather than protocol state, and are large, secret or constantly
 * changing.
 */
const HIDDEN_FIELDS = new Set(["config", "prng", "keys", "seed", "limits"]);

/**
 * Maps paths such as `downloads./site/current.stage` to formatted values. A repeated object refers to the path at which
 * it first appeared.
 */
export function flattenState(state: object): ReadonlyMap<string, string> {
  const out = new Map<string, string>();
  const firstPaths = new Map<object, string>();
  add("", state, 0);
  return out;

  function add(path: string, value: unknown, depth: number): void {
    const text = formatLeaf(value) ?? addContainer(path, value as object, depth);
    if (text !== null) out.set(path, text);
  }

  /** Returns a summary of the container, or adds its children and returns null. */
  function addContainer(path: string, container: object, depth: number): string | null {
    const firstPath = firstPaths.get(container);
    if (firstPath !== undefined) return `same as ${firstPath}`;
    firstPaths.set(container, path);
    const size = sizeOf(container);
    if (size !== null && size > COLLECTION_ITEMS_MAX) return `${size} items`;
    const children = childrenOf(container);
    const leaves =
      size !== null && !(container instanceof Map) ? children.map(([, each]) => formatLeaf(each)) : [null];
    if (children.length === 0) return "none";
    if (depth >= DEPTH_MAX) return `${children.length} items`;
    if (leaves.every((each) => each !== null)) return leaves.join(", ");
    for (const [name, each] of children)
      if (!HIDDEN_FIELDS.has(name)) add(path === "" ? name : `${path}.${name}`, each, depth + 1);
    return null;
  }
}

function formatLeaf(value: unknown): string | null {
  if (value === null || value === undefined) return "none";
  if (typeof value === "string") return abbreviateIds(value);
  if (typeof value === "number" || typeof value === "bigint" || typeof value === "boolean")
    return String(value);
  if (typeof value !== "object") return typeof value;
  return ArrayBuffer.isView(value) ? `${value.byteLength} bytes` : null;
}

/** Returns the size of an array, set or map, or null for any other object. */
function sizeOf(value: object): number | null {
  if (Array.isArray(value)) return value.length;
  return value instanceof Set || value instanceof Map ? value.size : null;
}

function childrenOf(value: object): readonly (readonly [name: string, value: unknown])[] {
  if (value instanceof Map) return Array.from(value, ([key, each]) => [formatLeaf(key) ?? "?", each]);
  if (value instanceof Set) return Array.from(value, (each, at) => [String(at), each]);
  return Object.entries(value).filter(([, each]) => typeof each !== "function");
}

/** Abbreviates digests and IDs to their first digits, and truncates long text. */
export function abbreviateIds(text: string): string {
  if (text.length < HEX_CHARS_MIN) return text;
  const short = text.replace(/[0-9a-f]{32,}/g, (hex) => `${hex.slice(0, HEX_PREFIX_CHARS)}\u2026`);
  return short.length > TEXT_CHARS_MAX ? `${short.slice(0, TEXT_CHARS_MAX)}\u2026` : short;
}
