/** Flattens a host's state into a table of paths and values, which is easy to read and to compare. */
const DEPTH_MAX = 7;
const MEMBERS_MAX = 16; // larger collections show only their size
const TEXT_MAX = 100;
const HEX_SHOWN = 8;
const HEX_MIN = 32; // minimum length of a hex ID or digest
/**
 * Omitted fields. They are configuration or randomness rather than protocol state, and are large, secret or constantly
 * changing.
 */
const HIDDEN = new Set(["config", "prng", "keys", "seed", "limits"]);

/**
 * Maps paths such as `downloads./site/current.stage` to formatted values. A repeated object refers to the path at which
 * it first appeared.
 */
export function flatten(state: object): ReadonlyMap<string, string> {
  const out = new Map<string, string>();
  const places = new Map<object, string>();
  add("", state, 0);
  return out;

  function add(path: string, value: unknown, depth: number): void {
    const leaf = leafOf(value);
    if (leaf !== null) {
      out.set(path, leaf);
      return;
    }
    const whole = value as object;
    const before = places.get(whole);
    if (before !== undefined) {
      out.set(path, `same as ${before}`);
      return;
    }
    places.set(whole, path);
    const size = sizeOf(whole);
    if (size !== null && size > MEMBERS_MAX) {
      out.set(path, `${size} items`);
      return;
    }
    const members = membersOf(whole);
    const leaves =
      size !== null && !(whole instanceof Map) ? members.map(([, each]) => leafOf(each)) : [null];
    if (members.length === 0) out.set(path, "none");
    else if (depth >= DEPTH_MAX) out.set(path, `${members.length} items`);
    else if (leaves.every((each) => each !== null)) out.set(path, leaves.join(", "));
    else {
      for (const [name, each] of members) {
        if (!HIDDEN.has(name)) add(path === "" ? name : `${path}.${name}`, each, depth + 1);
      }
    }
  }
}

function leafOf(value: unknown): string | null {
  if (value === null || value === undefined) return "none";
  if (typeof value === "string") return shortened(value);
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

function membersOf(value: object): readonly (readonly [name: string, value: unknown])[] {
  if (value instanceof Map) return Array.from(value, ([key, each]) => [leafOf(key) ?? "?", each]);
  if (value instanceof Set) return Array.from(value, (each, at) => [String(at), each]);
  return Object.entries(value).filter(([, each]) => typeof each !== "function");
}

/** Abbreviates digests and IDs to their first digits, and truncates long text. */
export function shortened(text: string): string {
  if (text.length < HEX_MIN) return text;
  const short = text.replace(/[0-9a-f]{32,}/g, (hex) => `${hex.slice(0, HEX_SHOWN)}\u2026`);
  return short.length > TEXT_MAX ? `${short.slice(0, TEXT_MAX)}\u2026` : short;
}
