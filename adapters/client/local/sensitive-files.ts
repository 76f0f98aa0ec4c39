/**
 * Finds the entries of a tree that are rarely meant to be published: Git data, `.env` files, keys and credentials.
 *
 * Keys are recognised by their content. Every file with the conventional name of a key is read, but only a limited number
 * of other plausible files, so that a large source does not become slower to deploy.
 */
import { constants, type PathLike } from "node:fs";
import type { ExposedFile, ExposureCause } from "../../../kernel/client/deployment/guards.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { readHead } from "../../process/io/open-file.ts";
import { tryOr } from "../../process/io/os-error.ts";
import type { EntryTable } from "./entry-table.ts";

/** An entry that may be sensitive. `cause` is null if that depends on its content. */
export type Suspect = { readonly path: ByteString; readonly cause: ExposureCause | null };

const DESCRIPTIONS: Readonly<Record<ExposureCause, string>> = {
  git: "Git data",
  environment: "environment settings",
  private_key: "a private key",
  cluster_key: "a cluster key",
  credential: "a password or token",
  misnamed_ignore_file: "an ignore file that has no effect unless you rename it to .ciruelaignore",
  owner_only: "files that only their owner may read",
  excluded: "files that the destination excludes",
  unchecked: "files that could not be read in time to check them for secrets",
};

const ENVIRONMENT_NAME = /^\.env(?:\.(?!(?:.*\.)?(?:example|sample|template|dist)$).+)?$/;
const MISNAMED_IGNORE_FILE = /^(?!\.ciruelaignore$)\.?[Cc]iruela[-_.]?[Ii]gnore(?:\.txt)?$/;
/** The names of files that are read, with the limit on their number. The first match decides. */
const READ_NAMES: readonly { readonly pattern: RegExp; readonly readsMax: number }[] = [
  { pattern: /\.(?:pem|key|ppk|p8)$|^id_|^(?:\.npmrc|[._]netrc)$/i, readsMax: Infinity },
  { pattern: /\.asc$|key|priv|secret|rsa|ed25519|ecdsa|credential|service.?account/i, readsMax: 500 },
  // Keys are also saved without an extension, under any name.
  { pattern: /^\.?[^.]+$/, readsMax: 100 },
];
const READ_BYTES_MAX = 16 * 1024;
const NAMES_SHOWN_MAX = 5;

/** Each pattern requires the secret itself, so that documentation, source code and `${VARIABLE}` do not match. */
const CONTENT_RULES: readonly {
  readonly cause: ExposureCause;
  readonly text: RegExp;
  readonly path?: RegExp;
}[] = [
  {
    cause: "private_key",
    text: /^-----BEGIN [A-Z0-9 ]*PRIVATE KEY(?: BLOCK)?-----\r?\n(?:[\w-]+: .*\r?\n|\r?\n)*[A-Za-z0-9+/]{40}/m,
  },
  { cause: "private_key", text: /^PuTTY-User-Key-File-\d/m },
  { cause: "private_key", text: /"private_key": *"-----BEGIN [A-Z ]*PRIVATE KEY-----\\n[A-Za-z0-9+/]{40}/ },
  { cause: "cluster_key", text: /^(?:\xef\xbb\xbf)?[ \t]*ciruela-cluster-key-\d+[ \t]+[A-Za-z0-9+/]{43}=/m },
  {
    cause: "credential",
    path: /\/\.npmrc$/,
    text: /^(?![ \t]*[#;]).*_(?:authToken|auth|password)[ \t]*=[ \t]*["']?(?!\$\{)[^\s"']/m,
  },
  { cause: "credential", path: /\/[._]netrc$/, text: /^(?![ \t]*#).*\bpassword\s+\S/m },
];

/**
 * Returns the entries that `examineSuspects` has to examine. This runs for every file of every upload, so it builds a path
 * only for a plausible name.
 *
 * @param isExempt returns true for an entry that is known to be public
 */
export function listSuspects(
  { count, sizeAt, nameAt, pathAt }: EntryTable,
  isExempt: (path: ByteString) => boolean,
): readonly Suspect[] {
  const suspects: Suspect[] = [];
  const budgets = READ_NAMES.map(({ pattern, readsMax }) => ({ pattern, readsLeft: readsMax }));
  const add = (at: number, cause: ExposureCause | null): boolean => {
    const path = pathAt(at);
    if (path.includes("/.git/") || isExempt(path)) return false;
    suspects.push({ path, cause });
    return true;
  };
  for (let at = 0; at < count; at++) {
    const name = nameAt(at);
    const size = sizeAt(at);
    if (name === ".git") add(at, "git");
    else if (size === 0) continue;
    else if (ENVIRONMENT_NAME.test(name)) add(at, "environment");
    else if (MISNAMED_IGNORE_FILE.test(name)) add(at, "misnamed_ignore_file");
    else if (size <= READ_BYTES_MAX) {
      const budget = budgets.find(({ pattern }) => pattern.test(name));
      if (budget !== undefined && budget.readsLeft > 0 && add(at, null)) budget.readsLeft -= 1;
    }
  }
  return suspects;
}

/** @param read returns the content of a file as Latin-1, or null if it is unavailable */
export function examineSuspects(
  suspects: readonly Suspect[],
  read: (path: ByteString) => string | null,
): readonly ExposedFile[] {
  return suspects.flatMap(({ path, cause: named }) => {
    const cause = named ?? classifyContent(path, read(path));
    return cause === null ? [] : [{ path, cause }];
  });
}

function classifyContent(path: ByteString, content: string | null): ExposureCause | null {
  if (content === null) return "unchecked";
  return (
    CONTENT_RULES.find((rule) => (rule.path?.test(path) ?? true) && rule.text.test(content))?.cause ?? null
  );
}

/** Reads a local suspect. An unreadable file counts as empty, because it fails the upload anyway. */
export function readSuspect(file: PathLike): string {
  const flags = constants.O_RDONLY | constants.O_NONBLOCK;
  return tryOr("", () => readHead(file, READ_BYTES_MAX, flags).toString("latin1"));
}

/** Lists the files by cause, as in `Git data (".git"), and a private key ("tls.pem")`. */
export function describeExposedFiles(
  files: readonly ExposedFile[],
  nameOf: (path: ByteString) => string,
): string {
  const causes = [...new Set(files.map(({ cause }) => cause))];
  return causes
    .map((cause) => {
      const group = files.filter((file) => file.cause === cause);
      return `${DESCRIPTIONS[cause]} (${summariseNames(group, ({ path }) => nameOf(path))})`;
    })
    .join(", and ");
}

/** Lists the first few items of a message, and the total if there are more. */
export function summariseNames<Item>(items: readonly Item[], describe: (item: Item) => string): string {
  const more = items.length > NAMES_SHOWN_MAX ? `, ... (${items.length} in total)` : "";
  return items.slice(0, NAMES_SHOWN_MAX).map(describe).join(", ") + more;
}
