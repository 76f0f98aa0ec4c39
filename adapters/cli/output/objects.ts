/**
 * Schema of every object that `--json` prints.
 *
 * A field that is not listed here is never printed, and a test compares these tables with `docs/reference/json.md`. The
 * names and meanings of fields are frozen, but new ones may be added. Some need explaining: "closed" lists private
 * files, "taken_back" means cancelled, "present" means current, and "folder" is a mount's state directory.
 */
import { byEvent } from "../../../kernel/hook-events.ts";
import { jsonLine } from "../../printable.ts";

/** Fields that identify an upload. In all of these tables, a name that ends in `?` marks an optional field. */
const SUBJECT = { cluster: "string", path: "string", image: "string" } as const;
const SILENCE = { "since?": "string or null", "listed_as?": "string" } as const;
const SERVER = { address: "string", hostname: "string or null", machine_id: "string or null" } as const;
const ADVICE = { "message?": "string", "keys?": "string[]" } as const;
const FAILURE = { "reason?": "string", "message?": "string" } as const;
const ORIGIN = { signed: "string or null", signers: "string[]", "arriving?": "string" } as const;
const RELAY = { "relayed_by?": "string" } as const;
const PLACE = { "address?": "string or null", "hostname?": "string or null" } as const;

/** Schemas of the objects that are nested inside other objects. */
export const PARTS = {
  problem: { about: "string", what: "string" },
  hooks: { ...byEvent(() => "string or null" as const), how: "string", output: "string" },
  holder: {
    machine_id: "string or null",
    address: "string or null",
    hostname: "string or null",
    hooks: "hooks or null",
  },
  missing: {
    machine_id: "string or null",
    address: "string or null",
    hostname: "string or null",
    "reason?": "string",
    "cause?": "string",
    "percent?": "number",
    ...SILENCE,
    "problems?": "problem[]",
  },
  upload: {
    ...SUBJECT,
    ok: "boolean",
    reason: "string",
    bytes: "number",
    accepted: "string[]",
    rejected: "map of strings",
    aborted: "map of strings",
    received: "string[]",
    confirmed: "string[]",
    "relayed?": "map of strings",
    safe: "boolean",
    holders: "holder[]",
    missing: "missing[]",
    servers: "number",
    elapsed_ms: "number or null",
  },
  waits: {
    check: "boolean",
    servers: "string[]",
    step: "number or null",
    steps: "number or null",
  },
  host: {
    address: "string",
    hostname: "string or null",
    answered: "boolean",
    image: "string or null",
    state: "string or null",
  },
} as const;

/**
 * Schemas of the top-level objects, keyed by JSON type. A suffix such as "of status" selects a command-specific
 * variant.
 */
export const OBJECTS = {
  scan: {
    done: "boolean",
    source: "string",
    bytes: "number",
    bytes_total: "number",
    files: "number",
    "path?": "string",
    "image?": "string",
    "directories?": "number",
    "links?": "number",
    "skipped?": "string[]",
    "closed?": "string[]",
    "closed_count?": "number",
    "privileged?": "string[]",
  },
  accepted: { ...SUBJECT, host: "string" },
  rejected: { ...SUBJECT, host: "string", reason: "string", fatal: "boolean", ...ADVICE },
  progress: {
    ...SUBJECT,
    bytes: "number",
    bytes_total: "number",
    percent: "number or null",
    bytes_per_second: "number",
    remaining_ms: "number or null",
    accepted: "string[]",
    received: "string[]",
    waiting_for: "string[]",
  },
  waiting: { ...SUBJECT, servers: "missing[]", message: "string" },
  membership: {
    cluster: "string",
    change: "string",
    machine_id: "string or null",
    address: "string or null",
    hostname: "string or null",
    message: "string",
  },
  received: {
    ...SUBJECT,
    host: "string",
    machine_id: "string",
    ...PLACE,
    forwarded: "boolean",
    waiting_for: "string[]",
    "hooks?": "hooks or null",
  },
  safe: { ...SUBJECT, servers: "number" },
  confirmed: { ...SUBJECT, host: "string", servers: "number", ...RELAY },
  aborted: {
    ...SUBJECT,
    host: "string",
    machine_id: "string",
    ...PLACE,
    reason: "string",
    "file?": "string",
    "detail?": "string",
    "hooks?": "hooks or null",
    ...ADVICE,
  },
  error: {
    reason: "string",
    message: "string",
    "source?": "string",
    "cluster?": "string",
    "path?": "string",
    "host?": "string",
    "winner?": "string",
  },
  warning: {
    reason: "string",
    message: "string",
    "behind_ms?": "number",
    "cluster?": "string",
    "path?": "string",
    "image?": "string",
    "key?": "string or null",
    "key_comment?": "string or null",
    "host?": "string",
    "hostname?": "string or null",
    "server_time?": "string",
    "client_time?": "string",
    "wrong?": "string or null",
    "hosts?": "string[]",
    "features?": "map of lists",
  },
  result: {
    version: "string",
    ok: "boolean",
    status: "number",
    partial: "boolean",
    elapsed_ms: "number",
    bytes: "number",
    "cluster?": "string",
    "path?": "string",
    "image?": "string",
    ...FAILURE,
    uploads: "upload[]",
  },
  "result of reading": { version: "string", status: "number", elapsed_ms: "number", ...FAILURE },
  image: { path: "string", image: "string", address: "string", ...ORIGIN },
  entry: {
    kind: "string",
    path: "string",
    "size?": "number",
    "executable?": "boolean",
    "target?": "string",
  },
  file: { path: "string", executable: "boolean", size: "number", base64: "string" },
  "progress of get": { path: "string", bytes: "number", bytes_total: "number" },
  fetched: { output: "string", image: "string", entries: "number", bytes: "number" },
  "server of status": {
    ...SERVER,
    state: "string",
    "path?": "string",
    "image?": "string",
    "signed?": "string or null",
    ...SILENCE,
    ...RELAY,
    "configured?": "boolean",
    "reason?": "string",
    "waits?": "waits",
    "problems?": "problem[]",
  },
  version: {
    "directory?": "string",
    "modified?": "string",
    "path?": "string",
    "image?": "string",
    "old_image?": "string or null",
    "signed?": "string or null",
    "status?": "number or null",
  },
  expected: { by: "string", image: "string" },
  "server of audit": {
    ...SERVER,
    state: "string",
    image: "string or null",
    expected: "string or null",
    ...RELAY,
    "detail?": "string",
    "signed?": "string or null",
    "signers?": "string[]",
    "arriving?": "string",
    ...SILENCE,
    "problems?": "problem[]",
  },
  difference: { "address?": "string", kind: "string", path: "string" },
  "version of history": {
    path: "string",
    image: "string",
    present: "boolean",
    signed: "string",
    key: "string or null",
    key_comment: "string or null",
    servers: "number",
    taken_back: "boolean",
    after_failed: "boolean",
    published: "string",
    published_key: "string or null",
    published_key_comment: "string or null",
    "added?": "number",
    "changed?": "number",
    "removed?": "number",
    "bytes?": "number",
  },
  "difference of diff": {
    kind: "string",
    path: "string",
    old_size: "number or null",
    size: "number or null",
  },
  remembered: { file: "string", image: "string" },
  "dry_run of sync": {
    cluster: "string",
    path: "string",
    source: "string",
    mode: "string",
    image: "string",
    files: "number",
    directories: "number",
    links: "number",
    "reason?": "string",
    bytes: "number",
    new_bytes: "number",
    present: "string or null",
    entries_changed: "number or null",
    hosts: "host[]",
  },
  mount: {
    directory: "string",
    path: "string",
    image: "string",
    signed: "string or null",
    writable: "boolean",
    mounted: "boolean",
    changed: "boolean",
    folder: "string",
    "reason?": "string",
    "message?": "string",
  },
  "dry_run of rollback": { path: "string", image: "string", old_image: "string" },
  "dry_run of patch": { image: "string", old_image: "string", bytes: "number" },
} as const;

export type ObjectName = keyof typeof OBJECTS;
type Plain = {
  readonly string: string;
  readonly number: number;
  readonly boolean: boolean;
  readonly "map of strings": Readonly<Record<string, string>>;
  readonly "map of lists": Readonly<Record<string, readonly string[]>>;
};
type ValueOf<Kind> = Kind extends `${infer Inner} or null`
  ? ValueOf<Inner> | null
  : Kind extends `${infer Inner}[]`
    ? readonly ValueOf<Inner>[]
    : Kind extends keyof Plain
      ? Plain[Kind]
      : Kind extends keyof typeof PARTS
        ? MembersOf<(typeof PARTS)[Kind]>
        : never;
type MembersOf<Table> = {
  readonly [Name in keyof Table as Name extends `${string}?` ? never : Name]: ValueOf<Table[Name]>;
} & {
  readonly [Name in keyof Table as Name extends `${infer Bare}?` ? Bare : never]?: ValueOf<Table[Name]>;
};
export type Members<Name extends ObjectName> = MembersOf<(typeof OBJECTS)[Name]>;
export type Part<Name extends keyof typeof PARTS> = MembersOf<(typeof PARTS)[Name]>;

declare const FROM_TABLE: unique symbol;
/** An object that conforms to the schema. The brand ensures that only `jsonObject` can create one. */
export type JsonObject = { readonly type: string; readonly [FROM_TABLE]: true };

export function jsonObject<Name extends ObjectName>(name: Name, members: Members<Name>): JsonObject {
  const type = name.split(" ", 1)[0] ?? name;
  return { type, ...picked(OBJECTS[name], members) } as unknown as JsonObject;
}

export function lineOfObject(object: JsonObject): string {
  return `${jsonLine(object)}\n`;
}

type Table = Readonly<Record<string, string>>;

/** Copies only the fields that the schema lists, recursing into nested objects and arrays. */
function picked(table: Table, members: object): object {
  const out: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(members) as [string, unknown][]) {
    const kind = table[name] ?? table[`${name}?`];
    if (kind === undefined) continue;
    const part = (PARTS as Readonly<Record<string, Table>>)[kind.replace(/\[\]$| or null$/, "")];
    if (part === undefined || value === null) out[name] = value;
    else if (Array.isArray(value)) out[name] = (value as readonly object[]).map((each) => picked(part, each));
    else out[name] = picked(part, value as object);
  }
  return out;
}
