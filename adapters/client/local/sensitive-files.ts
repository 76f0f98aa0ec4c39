/**
 * Finds entries of a source that are rarely meant to be published: Git repositories, `.env` files and private keys.
 *
 * This is a heuristic behind a warning. Keys are recognised by their content, but only a limited number of plausible
 * files is read, so that a large source does not become slower to deploy.
 */
import { constants } from "node:fs";
import { type ByteString, bytesOf } from "../../../kernel/core/base/text.ts";
import { kindOf, pathOf, sizeOf } from "../../../kernel/core/index/accessors.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import { KIND_DIRECTORY, KIND_LINK } from "../../../kernel/core/index/packed.ts";
import type { ExclusionRules } from "../../../kernel/storage/source/exclusions.ts";
import { createConsentTest } from "./named-entries.ts";
import { readHead } from "../../process/io/open-file.ts";
import { tryOr } from "../../process/io/os-error.ts";

/** A file or directory, by its path within the source. `size` is null for a directory. */
export type SourceEntry = { readonly path: ByteString; readonly size: number | null };

type Sensitivity = { readonly description: string; readonly remedy: string };

const REMEDY =
  "add an --exclude option or a line in .ciruelaignore, or !NAME without wildcards if this is intended";
const GIT: Sensitivity = { description: "Git data", remedy: REMEDY };
const ENVIRONMENT: Sensitivity = { description: "environment settings", remedy: REMEDY };
const PRIVATE_KEY: Sensitivity = { description: "a private key", remedy: REMEDY };
const MISNAMED: Sensitivity = {
  description: "an ignore file that has no effect",
  remedy: "rename it to .ciruelaignore",
};

const SENSITIVE_NAMES: readonly (readonly [RegExp, Sensitivity])[] = [
  [/^\.git$/, GIT],
  [/^\.env(?:\.(?!(?:.*\.)?(?:example|sample|template|dist)$).+)?$/, ENVIRONMENT],
  [/^(?!\.ciruelaignore$)\.?[Cc]iruela[-_.]?[Ii]gnore(?:\.txt)?$/, MISNAMED],
];
/** Matches every name in `SENSITIVE_NAMES`. */
const SPECIAL_NAME = /^(?:\.|[Cc]iruela)/;
const LIKELY_KEY_NAME = /\.(?:pem|ppk|p8|asc)$|key|^id_|priv|secret|rsa|ed25519|ecdsa/i;
/** Keys are also saved without an extension, under any name. */
const POSSIBLE_KEY_NAME = /^\.?[^.]+$/;
const NAMES_SHOWN_MAX = 5;
const KEY_BYTES_MIN = 100;
const KEY_BYTES_MAX = 16 * 1024;
const LIKELY_READS_MAX = 500;
const POSSIBLE_READS_MAX = 100;
/** Requires key material after the header, so that documentation and source code do not match. */
const KEY_PATTERN =
  /^-----BEGIN [A-Z0-9 ]*PRIVATE KEY(?: BLOCK)?-----\r?\n(?:[\w-]+: .*\r?\n|\r?\n)*[A-Za-z0-9+/]{40}|^PuTTY-User-Key-File-\d/m;

/**
 * Returns the entries of a tree that `findSensitiveEntries` has to examine. This runs for every file of every upload, so
 * it builds no path for a file that would exceed the limits on reads.
 */
export function* suspectEntriesOf(tree: IndexBody): Iterable<SourceEntry> {
  const { names: bytes, nameStarts } = tree;
  const names = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
  const readsLeft = { likely: LIKELY_READS_MAX, possible: POSSIBLE_READS_MAX };
  for (let at = 1; at < tree.entryCount; at++) {
    const kind = kindOf(tree, at);
    if (kind === KIND_LINK) continue;
    const size = kind === KIND_DIRECTORY ? null : sizeOf(tree, at);
    const name = names.slice(nameStarts[at], nameStarts[at + 1]);
    if (size === null || SPECIAL_NAME.test(name)) yield { path: pathOf(tree, at), size };
    else if (size >= KEY_BYTES_MIN && size <= KEY_BYTES_MAX) {
      const odds = LIKELY_KEY_NAME.test(name) ? "likely" : "possible";
      if (readsLeft[odds] === 0 || !mayBeKey(name, size)) continue;
      const path = pathOf(tree, at);
      if (path.includes("/.git/")) continue;
      readsLeft[odds] -= 1;
      yield { path, size };
    }
  }
}

function mayBeKey(name: string, size: number): boolean {
  return (
    size >= KEY_BYTES_MIN &&
    size <= KEY_BYTES_MAX &&
    (LIKELY_KEY_NAME.test(name) || POSSIBLE_KEY_NAME.test(name))
  );
}

/**
 * Groups the sensitive entries by kind. An entry that a negated pattern names is intended, and is not returned.
 *
 * @param source the directory that has the entries, or a function that returns the local file of an entry, if it has one
 */
export function findSensitiveEntries(
  source: string | ((path: ByteString) => string | null),
  entries: Iterable<SourceEntry>,
  rules: ExclusionRules,
): ReadonlyMap<Sensitivity, readonly ByteString[]> {
  const isIntended = createConsentTest(rules);
  const found = new Map<Sensitivity, ByteString[]>();
  const readsLeft = { likely: LIKELY_READS_MAX, possible: POSSIBLE_READS_MAX };
  const classify = ({ path, size }: SourceEntry, name: string): Sensitivity | null => {
    const named = SENSITIVE_NAMES.find(([pattern]) => pattern.test(name))?.[1];
    if (named !== undefined) return size === null && named !== GIT ? null : named;
    if (size === null || !mayBeKey(name, size) || path.includes("/.git/")) return null;
    const isWorthReading = readsLeft[LIKELY_KEY_NAME.test(name) ? "likely" : "possible"]-- > 0;
    if (!isWorthReading) return null;
    const file =
      typeof source === "string" ? Buffer.concat([Buffer.from(source), bytesOf(path)]) : source(path);
    return file !== null && containsKey(Buffer.from(file)) ? PRIVATE_KEY : null;
  };
  for (const entry of entries) {
    const kind = classify(entry, entry.path.slice(entry.path.lastIndexOf("/") + 1));
    if (kind === null || isIntended(entry.path, entry.size === null)) continue;
    const paths = found.get(kind) ?? [];
    paths.push(entry.path);
    found.set(kind, paths);
  }
  return found;
}

/** Lists the first few items of a warning, and the total if there are more. */
export function summariseNames<Item>(items: readonly Item[], describe: (item: Item) => string): string {
  const more = items.length > NAMES_SHOWN_MAX ? `, ... (${items.length} in total)` : "";
  return items.slice(0, NAMES_SHOWN_MAX).map(describe).join(", ") + more;
}

function containsKey(file: Buffer): boolean {
  const flags = constants.O_RDONLY | constants.O_NONBLOCK;
  // The scan reports an unreadable file.
  return KEY_PATTERN.test(tryOr("", () => readHead(file, KEY_BYTES_MAX, flags).toString("latin1")));
}
