/**
 * Schema of every object that `--json` prints.
 *
 * A field that is not listed here is never printed, and a test compares these tables with `docs/reference/json.md`. The
 * names and meanings of fields are frozen, but new ones may be added. Some need explaining: "closed" lists private
 * files, "taken_back" means cancelled, "present" means current, and "folder" is a mount's state directory.
 */
import { byHookEvent } from "../../../kernel/core/model/hook-events.ts";
import { jsonLine } from "../../process/io/terminal-escaping.ts";

/** Fields that identify an upload. In all of these tables, a name that ends in `?` marks an optional field. */
const UPLOAD_FIELDS = { cluster: "string", path: "string", image: "string" } as const;
const UNREACHABLE_FIELDS = { "since?": "string or null", "listed_as?": "string" } as const;
const SERVER_FIELDS = {
  address: "string",
  hostname: "string or null",
  machine_id: "string or null",
} as const;
/** Fields that identify a server of which any part may be unknown. */
const SERVER_NAME_FIELDS = {
  machine_id: "string or null",
  address: "string or null",
  hostname: "string or null",
} as const;
const ADVICE_FIELDS = { "message?": "string", "keys?": "string[]" } as const;
const FAILURE_FIELDS = { "reason?": "string", "message?": "string" } as const;
const ORIGIN_FIELDS = { signed: "string or null", signers: "string[]", "arriving?": "string" } as const;
const RECORD_FIELDS = { "record?": "record" } as const;
const RELAY_FIELDS = { "relayed_by?": "string" } as const;
const ADDRESS_FIELDS = { "address?": "string or null", "hostname?": "string or null" } as const;
const FILE_CHANGE_FIELDS = {
  kind: "string",
  path: "string",
  old_size: "number or null",
  size: "number or null",
} as const;

/** Schemas of the objects that are nested inside other objects. */
export const NESTED_JSON_SCHEMAS = {
  problem: { about: "string", what: "string", code: "string", fields: "object" },
  hooks: { ...byHookEvent(() => "string or null" as const), how: "string", output: "string" },
  holder: { ...SERVER_NAME_FIELDS, hooks: "hooks or null" },
  live: { ...SERVER_FIELDS, address: "string or null", image: "string or null" },
  missing: {
    ...SERVER_NAME_FIELDS,
    "reason?": "string",
    "cause?": "string",
    "percent?": "number",
    ...UNREACHABLE_FIELDS,
    "problems?": "problem[]",
  },
  upload: {
    ...UPLOAD_FIELDS,
    ok: "boolean",
    reason: "string",
    "outcome?": "string",
    "state?": "string",
    "cause?": "string or null",
    "may_go_live?": "boolean",
    "live?": "live[]",
    "summary?": "string",
    bytes: "number",
    bytes_total: "number",
    changed_bytes: "number",
    sent_bytes: "number",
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
  file_change: FILE_CHANGE_FIELDS,
  record: {
    message: "string or null",
    meta: "map of strings",
    environment: "string or null",
    expires: "string or null",
  },
  signer: { key: "string", key_comment: "string or null", revoked: "boolean" },
  server: SERVER_FIELDS,
  voter: { name: "string", ...SERVER_FIELDS, address: "string or null", state: "string" },
} as const;

/**
 * Schemas of the top-level objects, keyed by JSON type. A suffix such as "of status" selects a command-specific
 * variant.
 */
export const JSON_SCHEMAS = {
  scan: {
    done: "boolean",
    source: "string",
    bytes: "number",
    bytes_total: "number",
    files: "number",
    "bytes_per_second?": "number",
    "remaining_ms?": "number",
    "path?": "string",
    "image?": "string",
    "directories?": "number",
    "links?": "number",
    "skipped?": "string[]",
    "closed?": "string[]",
    "closed_count?": "number",
    "privileged?": "string[]",
  },
  accepted: { ...UPLOAD_FIELDS, host: "string" },
  rejected: {
    ...UPLOAD_FIELDS,
    host: "string",
    reason: "string",
    fatal: "boolean",
    ...ADVICE_FIELDS,
    "command?": "string",
    "images?": "string[]",
  },
  progress: {
    ...UPLOAD_FIELDS,
    bytes: "number",
    bytes_total: "number",
    changed_bytes: "number",
    sent_bytes: "number",
    percent: "number or null",
    bytes_per_second: "number",
    remaining_ms: "number or null",
    accepted: "string[]",
    received: "string[]",
    waiting_for: "string[]",
  },
  waiting: { ...UPLOAD_FIELDS, servers: "missing[]", message: "string" },
  membership: { cluster: "string", change: "string", ...SERVER_NAME_FIELDS, message: "string" },
  received: {
    ...UPLOAD_FIELDS,
    host: "string",
    machine_id: "string",
    ...ADDRESS_FIELDS,
    forwarded: "boolean",
    waiting_for: "string[]",
    "hooks?": "hooks or null",
  },
  safe: { ...UPLOAD_FIELDS, servers: "number" },
  confirmed: { ...UPLOAD_FIELDS, host: "string", servers: "number", ...RELAY_FIELDS },
  aborted: {
    ...UPLOAD_FIELDS,
    host: "string",
    machine_id: "string",
    ...ADDRESS_FIELDS,
    reason: "string",
    "file?": "string",
    "detail?": "string",
    "hooks?": "hooks or null",
    ...ADVICE_FIELDS,
  },
  setup_step: { host: "string", step: "string", message: "string" },
  setup_change: {
    action: "string",
    hosts: "string[]",
    message: "string",
    file: "string or null",
    lines: "string[]",
  },
  setup_token: { name: "string", kind: "string", token: "string" },
  setup_plan: {
    host: "string",
    address: "string",
    operation: "string or null",
    install: "string or null",
    new_peers: "string[]",
  },
  target: { name: "string", file: "string", hosts: "string[]", "changed?": "boolean" },
  error: {
    reason: "string",
    message: "string",
    "cause?": "string",
    "source?": "string",
    "cluster?": "string",
    "path?": "string",
    "host?": "string",
    "winner?": "string",
    "choices?": "string[]",
  },
  warning: {
    reason: "string",
    message: "string",
    "behind_ms?": "number",
    "cause?": "string",
    "cluster?": "string",
    "depends_on?": "string[]",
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
    sent_bytes: "number",
    "cluster?": "string",
    "path?": "string",
    "image?": "string",
    ...FAILURE_FIELDS,
    uploads: "upload[]",
  },
  "result of reading": {
    version: "string",
    status: "number",
    elapsed_ms: "number",
    ...FAILURE_FIELDS,
    "uploads?": "upload[]",
  },
  image: { path: "string", image: "string", address: "string", ...ORIGIN_FIELDS },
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
  check: {
    check: "string",
    status: "string",
    message: "string",
    remedy: "string or null",
    servers: "string[]",
    "problem?": "problem",
  },
  obstacle: { kind: "string", message: "string", remedy: "string", servers: "string[]" },
  voters: {
    path: "string",
    cluster_id: "string or null",
    epoch: "number",
    mode: "string",
    guarded: "boolean",
    voters: "voter[]",
    "changed?": "boolean or null",
  },
  "server of status": {
    ...SERVER_FIELDS,
    state: "string",
    "path?": "string",
    "image?": "string",
    "signed?": "string or null",
    ...UNREACHABLE_FIELDS,
    ...RELAY_FIELDS,
    "configured?": "boolean",
    "reason?": "string",
    "waits?": "waits",
    ...RECORD_FIELDS,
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
    ...RECORD_FIELDS,
  },
  expected: { by: "string", image: "string" },
  "server of audit": {
    ...SERVER_FIELDS,
    state: "string",
    image: "string or null",
    expected: "string or null",
    ...RELAY_FIELDS,
    "detail?": "string",
    "signed?": "string or null",
    "signers?": "string[]",
    "arriving?": "string",
    ...UNREACHABLE_FIELDS,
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
    revoked: "boolean",
    keys: "string[]",
    servers: "number",
    taken_back: "boolean",
    rejected: "boolean",
    after_failed: "boolean",
    published: "string",
    published_key: "string or null",
    published_key_comment: "string or null",
    "added?": "number",
    "changed?": "number",
    "removed?": "number",
    "retained?": "number",
    "bytes?": "number",
    ...RECORD_FIELDS,
  },
  event: {
    action: "string",
    path: "string",
    time: "string",
    image: "string or null",
    signers: "signer[]",
    ...RECORD_FIELDS,
    "signature?": "string",
  },
  deleted: { path: "string", image: "string or null", servers: "server[]", missing: "server[]" },
  approved: {
    path: "string",
    images: "string[]",
    expires: "string",
    servers: "server[]",
    missing: "server[]",
  },
  "difference of diff": FILE_CHANGE_FIELDS,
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
    "changes?": "file_change[]",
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
  retained: { cluster: "string", path: "string", added: "string[]", dropped: "string[]", total: "number" },
  rolled_back: { ...UPLOAD_FIELDS, old_image: "string" },
  not_live: { path: "string", from: "string", image: "string or null" },
  halted: { path: "string", image: "string", serving: "string[]", dry_run: "boolean" },
  removed: { cluster: "string", path: "string", files: "number" },
  excluded: { source: "string", path: "string" },
  "dry_run of rollback": { path: "string", image: "string", old_image: "string", ...RECORD_FIELDS },
  "dry_run of delete": { path: "string", image: "string" },
  "dry_run of patch": { image: "string", old_image: "string", bytes: "number" },
} as const;

export type JsonSchemaName = keyof typeof JSON_SCHEMAS;
type PrimitiveTypes = {
  readonly string: string;
  readonly number: number;
  readonly boolean: boolean;
  readonly object: object;
  readonly "map of strings": Readonly<Record<string, string>>;
  readonly "map of lists": Readonly<Record<string, readonly string[]>>;
};
type ValueOf<Kind> = Kind extends `${infer Inner} or null`
  ? ValueOf<Inner> | null
  : Kind extends `${infer Inner}[]`
    ? readonly ValueOf<Inner>[]
    : Kind extends keyof PrimitiveTypes
      ? PrimitiveTypes[Kind]
      : Kind extends keyof typeof NESTED_JSON_SCHEMAS
        ? SchemaFields<(typeof NESTED_JSON_SCHEMAS)[Kind]>
        : never;
type SchemaFields<Schema> = {
  readonly [Name in keyof Schema as Name extends `${string}?` ? never : Name]: ValueOf<Schema[Name]>;
} & {
  readonly [Name in keyof Schema as Name extends `${infer Bare}?` ? Bare : never]?: ValueOf<Schema[Name]>;
};
export type JsonFields<Name extends JsonSchemaName> = SchemaFields<(typeof JSON_SCHEMAS)[Name]>;
export type NestedJsonFields<Name extends keyof typeof NESTED_JSON_SCHEMAS> = SchemaFields<
  (typeof NESTED_JSON_SCHEMAS)[Name]
>;

declare const SCHEMA_BRAND: unique symbol;
/** An object that conforms to the schema. The brand ensures that only `jsonObject` can create one. */
export type JsonObject = { readonly type: string; readonly [SCHEMA_BRAND]: true };

export function jsonObject<Name extends JsonSchemaName>(name: Name, fields: JsonFields<Name>): JsonObject {
  const type = name.split(" ", 1)[0] ?? name;
  return { type, ...pickFields(JSON_SCHEMAS[name], fields) } as unknown as JsonObject;
}

export function formatJsonLine(object: JsonObject): string {
  return `${jsonLine(object)}\n`;
}

type Schema = Readonly<Record<string, string>>;

/** Copies only the fields that the schema lists, recursing into nested objects and arrays. */
function pickFields(schema: Schema, fields: object): object {
  const out: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(fields) as [string, unknown][]) {
    const kind = schema[name] ?? schema[`${name}?`];
    if (kind === undefined) continue;
    const nestedSchema = (NESTED_JSON_SCHEMAS as Readonly<Record<string, Schema>>)[
      kind.replace(/\[\]$| or null$/, "")
    ];
    if (nestedSchema === undefined || value === null) out[name] = value;
    else if (Array.isArray(value))
      out[name] = (value as readonly object[]).map((each) => pickFields(nestedSchema, each));
    else out[name] = pickFields(nestedSchema, value as object);
  }
  return out;
}
