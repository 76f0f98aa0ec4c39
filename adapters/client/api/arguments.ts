/** Checks the library's arguments. Callers may be untyped, and a misspelt option such as `oldImage` must not be ignored. */
import { isUtf8 } from "node:buffer";
import { isUint8Array } from "node:util/types";
import { resolve } from "node:path";
import { type ByteString, byteStringOfText } from "../../../kernel/core/base/text.ts";
import { type VPath, parseImageId, parseVPath } from "../../../kernel/core/model/ids.ts";
import { APPROVAL_MS_MAX } from "../../../kernel/core/model/record.ts";
import { errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { CANARY_SYNTAX, canaryStepsOf } from "../input/canary-steps.ts";
import {
  CONFIRM_SYNTAX,
  IMAGE_ID_PREFIX_SYNTAX,
  UPLOAD_MODES,
  confirmRequirementOf,
  imageIdPrefixOf,
} from "../input/values.ts";
import { findPatternMistake } from "../input/exclude-pattern.ts";
import { isUsablePort } from "../../net/address.ts";
import { parseImageFilePath, parseImagePath } from "../input/paths.ts";
import { quoted, textOfPath } from "../report/text-formatting.ts";
import { EXPIRY_MS_MAX } from "../input/annotations.ts";
import { CiruelaError } from "./error.ts";
import type { TreeEdit } from "../../../kernel/core/index/trees/edit.ts";
import type * as api from "./declarations.d.ts";
import { BLOCK_SIZE_SYNTAX, parseBlockSize } from "../input/block-size.ts";

/** A test for an option's value, and a description of the values that pass it. */
type Rule = readonly [isValid: (value: unknown) => boolean, expected: string];

const isText = (value: unknown): value is string => typeof value === "string";
const isTextOrBytes = (value: unknown): value is api.Content => isText(value) || isUint8Array(value);
const parsedBy = (parse: (text: string) => unknown, expected: string): Rule => [
  (value) => isText(value) && parse(value) !== null,
  expected,
];

const BOM = "\ufeff";
const NAME: Rule = [
  (value) => isText(value) && value !== "" && !value.includes("\0"),
  "a string that is not empty",
];
const TEXT: Rule = [isText, "a string"];
const TEXTS: Rule = [(value) => Array.isArray(value) && value.every(isText), "an array of strings"];
const BOOLEAN: Rule = [(value) => typeof value === "boolean", "true or false"];
const CALLBACK: Rule = [(value) => typeof value === "function", "a function"];
const VERSION = parsedBy(imageIdPrefixOf, IMAGE_ID_PREFIX_SYNTAX);
const SIGNAL: Rule = [(value) => value instanceof AbortSignal, "an AbortSignal"];

const CALL = {
  signal: SIGNAL,
  timeoutMs: [
    (value) => typeof value === "number" && value > 0 && Number.isFinite(value),
    "a positive number of milliseconds",
  ],
} satisfies Record<keyof api.CallOptions, Rule>;
const RECORD = {
  message: TEXT,
  meta: [(value) => isPlainObject(value) && Object.values(value).every(isText), "an object of strings"],
  environment: NAME,
} satisfies Record<keyof api.RecordOptions, Rule>;
const periodUpTo = (maxMs: number): Rule => [
  (value) => Number.isSafeInteger(value) && (value as number) >= 1_000 && (value as number) <= maxMs,
  `a whole number of milliseconds from 1000 to ${maxMs}`,
];
const WRITE = {
  ...CALL,
  ...RECORD,
  confirm: [
    (value) => (isText(value) || typeof value === "number") && confirmRequirementOf(String(value)) === value,
    CONFIRM_SYNTAX,
  ],
  onProgress: CALLBACK,
} satisfies Record<keyof api.WriteOptions, Rule>;

/** The options that `deploy` and `promote` share. */
const DEPLOYMENT = {
  ...WRITE,
  mode: [(value) => UPLOAD_MODES.some((mode) => mode === value), UPLOAD_MODES.map(quoted).join(" or ")],
  canary: parsedBy(canaryStepsOf, `a string of ${CANARY_SYNTAX}`),
  retain: TEXTS,
  retainForMs: [
    (value) => Number.isSafeInteger(value) && (value as number) >= 0,
    "a whole number of milliseconds",
  ],
  dropRetained: BOOLEAN,
  withoutMajority: BOOLEAN,
  expiresMs: periodUpTo(EXPIRY_MS_MAX),
  allowOlderServers: BOOLEAN,
  dryRun: BOOLEAN,
} satisfies Record<string, Rule>;

const RULES = {
  connect: {
    hosts: TEXTS,
    project: NAME,
    target: NAME,
    key: [
      (value) =>
        [value].flat().length > 0 && [value].flat().every((each) => isTextOrBytes(each) && each.length > 0),
      "a file name or the content of a private key, or an array of them",
    ],
    passphrase: TEXT,
    cluster: NAME,
    trustedKeys: NAME,
    port: [(value) => Number.isInteger(value) && isUsablePort(value as number), "a number from 1 to 65535"],
    proxy: TEXT,
    onWarning: CALLBACK,
  } satisfies Record<keyof api.ConnectOptions, Rule>,
  deploy: {
    ...DEPLOYMENT,
    oldImage: parsedBy((text) => parseImageId(text.toLowerCase()), "an image ID with all 64 digits"),
    exclude: TEXTS,
    executable: TEXTS,
    allowEmpty: BOOLEAN,
    copyOutsideLinks: BOOLEAN,
    blockSize: parsedBy(parseBlockSize, `one of the strings ${BLOCK_SIZE_SYNTAX}`),
    cache: BOOLEAN,
    git: BOOLEAN,
    rollbackOnFailure: BOOLEAN,
  } satisfies Record<keyof api.DeployOptions, Rule>,
  promote: {
    ...DEPLOYMENT,
    allowEmpty: BOOLEAN,
    source: [isPlainObject, "a cluster that connect has returned"],
    version: VERSION,
  } satisfies Record<keyof api.PromoteOptions, Rule>,
  delete: { ...CALL, ...RECORD, dryRun: BOOLEAN, ifExists: BOOLEAN, allowOlderServers: BOOLEAN },
  approve: { ...CALL, ...RECORD, dryRun: BOOLEAN, validForMs: periodUpTo(APPROVAL_MS_MAX) },
  update: { ...WRITE, oldImage: VERSION, withoutMajority: BOOLEAN, binary: BOOLEAN },
  patch: { ...WRITE, dryRun: BOOLEAN, oldImage: VERSION, withoutMajority: BOOLEAN },
  "current.read": { binary: BOOLEAN },
  rollback: { ...WRITE, dryRun: BOOLEAN, from: VERSION, to: VERSION },
  stopRollout: { ...WRITE, dryRun: BOOLEAN },
  retryRollout: { ...WRITE, dryRun: BOOLEAN, to: VERSION, canary: DEPLOYMENT.canary },
  get: { ...CALL, version: VERSION },
  read: { ...CALL, version: VERSION, binary: BOOLEAN },
  list: { ...CALL, version: VERSION },
  watch: { signal: SIGNAL, onlyNew: BOOLEAN },
  status: CALL,
  log: { ...CALL, verify: BOOLEAN },
  history: CALL,
  diff: { ...CALL, from: VERSION, to: VERSION },
} satisfies Record<string, Record<string, Rule>>;

export function checkOptions(method: keyof typeof RULES, options: unknown): void {
  if (!isPlainObject(options)) throw usageError(`the options of ${method} must be an object`);
  const rules = new Map<string, Rule>(Object.entries(RULES[method]));
  for (const [name, value] of Object.entries(options)) {
    const [isValid, expected] = rules.get(name) ?? [];
    if (isValid === undefined)
      throw usageError(`${method} has no option ${quoted(name)}: use ${[...rules.keys()].join(", ")}`);
    if (value !== undefined && !isValid(value))
      throw usageError(`the option ${name} of ${method} must be ${expected}`);
  }
}

export function usageError(message: string): CiruelaError {
  return new CiruelaError("usage", message);
}

export function pathArgument(text: unknown, parse = parseImagePath): VPath {
  if (!isText(text)) throw usageError('the path must be a string, such as "/site/current"');
  const path = parse(text);
  if (path.ok) return path.value;
  throw new CiruelaError("destination", `${path.detail}; for example: ${path.code}`);
}

/** Parses a path or a base directory. */
export function directoryArgument(text: unknown): VPath {
  return pathArgument(text, (each) => {
    const path = parseVPath(each);
    return path === null ? errorResult("/site", `${quoted(each)} is not a path`) : okResult(path);
  });
}

/** Parses the path of a file within a deployed directory. The leading slash is optional. */
export function fileArgument(text: unknown): ByteString {
  if (!isText(text)) throw usageError('the file must be a string, such as "data.json"');
  const file = /\p{Surrogate}/u.test(text)
    ? null
    : parseImageFilePath(byteStringOfText(text.replace(/^\/?/, "/")));
  if (file !== null) return file;
  throw new CiruelaError(
    "destination",
    `${quoted(text)} is not the path of a file in the directory; for example: en/data.json`,
  );
}

export function patternsArgument(
  patterns: readonly string[] = [],
  findMistake = findPatternMistake,
): readonly string[] {
  for (const pattern of patterns) {
    const mistake = findMistake(pattern);
    if (mistake !== null)
      throw usageError(`the pattern ${quoted(pattern)} ${mistake.what}: ${mistake.remedy}`);
  }
  return patterns;
}

/** Copies the content, so that the caller may reuse its buffer. */
export function contentArgument(content: unknown, what: string): Buffer {
  if (isTextOrBytes(content)) return Buffer.from(content);
  throw usageError(
    `${what} must be a string or a Uint8Array, but is of type ${typeof content}; serialise an object with JSON.stringify`,
  );
}

/** Returns the absolute path of a directory, or the content of each file. */
export function sourceArgument(source: unknown): string | ReadonlyMap<ByteString, Buffer> {
  const { directory, files } = isPlainObject(source) && Object.keys(source).length === 1 ? source : {};
  if (isText(directory) && NAME[0](directory)) return resolve(directory);
  if (!isPlainObject(files))
    throw usageError('the source must be { directory: "build" } or { files: { "data.json": content } }');
  const contents = new Map<ByteString, Buffer>();
  for (const [name, content] of Object.entries(files)) {
    const file = fileArgument(name);
    if (contents.has(file)) throw new CiruelaError("destination", `the file ${quoted(name)} is listed twice`);
    contents.set(file, contentArgument(content, `the content of ${quoted(name)}`));
  }
  for (const file of contents.keys())
    for (let end = file.indexOf("/", 1); end > 0; end = file.indexOf("/", end + 1))
      if (contents.has(file.slice(0, end) as ByteString))
        throw new CiruelaError(
          "destination",
          `${quoted(textOfPath(file))} is inside another file: a name cannot be both a file and a directory`,
        );
  return contents;
}

export function outputArgument(directory: unknown): string {
  if (isText(directory) && NAME[0](directory)) return resolve(directory);
  throw usageError('the directory must be a string that is not empty, such as "copy"');
}

/** Text is encoded only when it is staged, because it may need a byte order mark. */
export type ContentEdit = TreeEdit & { readonly content?: api.Content };

export function editsArgument(edits: unknown): readonly ContentEdit[] {
  if (Array.isArray(edits)) return Array.from(edits, editArgument);
  throw usageError(
    'the edits must be an array, such as [{ put: "data.json", content }], or a function that returns one',
  );
}

function editArgument(edit: unknown, at: number): ContentEdit {
  const fields = isPlainObject(edit) ? edit : {};
  const has = (...names: readonly string[]): boolean =>
    Object.keys(fields).length === names.length && names.every((name) => name in fields);
  const file = (name: string): ByteString => fileArgument(fields[name]);
  const { content, executable } = fields;
  if (has("put", "content")) {
    const copy = isText(content) ? content : contentArgument(content, `the content of edits[${at}]`);
    return { kind: "put", path: file("put"), executable: false, content: copy };
  }
  if (has("remove")) return { kind: "remove", path: file("remove") };
  for (const kind of ["rename", "copy"] as const)
    if (has(kind, "to")) return { kind, from: file(kind), to: file("to") };
  if (has("chmod", "executable") && typeof executable === "boolean")
    return { kind: "set_exec", path: file("chmod"), executable };
  throw usageError(
    `edits[${at}] must be one of { put, content }, { remove }, { rename, to }, { copy, to } and { chmod, executable: true or false }`,
  );
}

/** Encodes the result of a change. Text keeps the byte order mark of the `original` file, which the change did not see. */
export function encodeContent(content: unknown, original: Uint8Array = new Uint8Array()): Buffer {
  const hasMark = isText(content) && Buffer.from(BOM).equals(original.subarray(0, 3));
  return contentArgument(hasMark ? BOM + content : content, "the result of the change");
}

/** Decodes a file without its byte order mark. It refuses invalid text, for which `update` would deploy replacement characters. */
export function decodeContent(
  bytes: Uint8Array,
  file: ByteString,
  { binary }: { readonly binary?: boolean },
): api.Content {
  if (binary === true) return Uint8Array.from(bytes);
  if (isUtf8(bytes)) return new TextDecoder().decode(bytes);
  throw usageError(
    `${quoted(textOfPath(file))} is not UTF-8 text: add the option { binary: true } to receive its bytes`,
  );
}

/** Excludes arrays, maps and the like, whose content `Object.entries` would miss. */
function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return Object.prototype.toString.call(value) === "[object Object]";
}
