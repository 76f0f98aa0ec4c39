/**
 * Warns about files that were probably meant for the server but are ignored because of their name or location, such as
 * `server.yml`, `cluster.key.txt` or `Master.key`. We look only at names and never open these files. Hidden files and
 * backups (`*.bak`, `*.old`, `*~`) are ignored on purpose and get no warning.
 */
import { existsSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import type { DirectoryConfig } from "../../../../kernel/boundary/config.ts";
import { CLUSTER_KEY_FILE } from "../credentials/cluster-key-file.ts";
import { KEY_FILE_SUFFIX, MASTER_KEY_FILE, RETIRED_KEYS_DIRECTORY } from "../credentials/key-files.ts";
import { type ConfigProblem, quoteForMessage, fileProblem } from "../../../config/config-problem.ts";
import { listSortedNames } from "../../../config/text-file.ts";
import { PAGE_TOKENS_FILE } from "../credentials/tokens-file.ts";
import { tryOr } from "../../../process/io/os-error.ts";

const SETTINGS_EXTENSIONS = "ya?ml|conf|cfg|config|ini|json|toml";

/**
 * Each file that the server reads, with a pattern for likely misspellings of its name (as normalised by `normaliseFileName`).
 */
const EXPECTED_FILES: readonly (readonly [name: string, pattern: RegExp])[] = [
  ["server.yaml", new RegExp(`^(ciruela-)?servers?([.-](${SETTINGS_EXTENSIONS}))+$|^server$`)],
  ["peers.txt", new RegExp(`^peers?([.-](txt|text|list|lst|csv|${SETTINGS_EXTENSIONS}))*$`)],
  [CLUSTER_KEY_FILE, /^cluster[.-]?(keys?|secret)(\.key)?$/],
  [
    PAGE_TOKENS_FILE,
    new RegExp(`^(pages?[.-]?)?tokens([.-](txt|text|list|lst|${SETTINGS_EXTENSIONS}))*$|^page-token\\.txt$`),
  ],
  [MASTER_KEY_FILE, /^masters?([.-]?(keys?|pub))*$|^authorized-keys$/],
];
const EXPECTED_DIRECTORIES: readonly (readonly [name: string, pattern: RegExp])[] = [
  ["configs", /^conf(igs?)?(\.d)?$/],
  ["keys", /^(upload-)?keys?(\.d)?$/],
  [RETIRED_KEYS_DIRECTORY, /^retired([.-]?keys?)?(\.d)?$/],
];
const YAML = /\.ya?ml$/;
const SETTINGS_SUFFIX = new RegExp(`(\\.(${SETTINGS_EXTENSIONS}))+$`);
const KEY_SUFFIX = /(\.(keys?|pub))+$/;

/** Warns about misnamed files in the configuration directory `path` and in `configs/`. */
export function misnamedFileWarnings(
  path: string,
  directories: readonly DirectoryConfig[],
): readonly ConfigProblem[] {
  const lists = new Set(directories.map(({ keepListFile }) => keepListFile));
  return [
    ...ignoredFileWarnings(path, (name) => adviceAtTop(path, name)),
    ...ignoredFileWarnings(join(path, "configs"), (name) => adviceInConfigs(name, directories.length > 0)),
  ].filter(({ file }) => !lists.has(resolve(file)));
}

/** Warns about misnamed files in `keys/` and `retired-keys/`. */
export function misnamedKeyWarnings(
  path: string,
  directories: readonly DirectoryConfig[],
): readonly ConfigProblem[] {
  const keyNames = referencedKeyNames(directories);
  return [
    ...ignoredFileWarnings(join(path, "keys"), (name) => adviceInKeys(name, keyNames)),
    ...ignoredFileWarnings(join(path, RETIRED_KEYS_DIRECTORY), (name) => adviceInRetired(name, keyNames)),
  ];
}

/** Returns the names of all key files that any base directory refers to. */
export function referencedKeyNames(directories: readonly DirectoryConfig[]): ReadonlySet<string> {
  return new Set(
    directories.flatMap(({ uploadKeys, downloadKeys = [] }) => [...uploadKeys, ...downloadKeys]),
  );
}

/** Returns a warning for each ignored file in `directory` for which `adviceFor` returns a suggested fix. */
function ignoredFileWarnings(
  directory: string,
  adviceFor: (name: string) => string | null,
): readonly ConfigProblem[] {
  return (listSortedNames(directory, []) ?? []).flatMap((name) => {
    const advice = name.startsWith(".") ? null : adviceFor(name);
    return advice === null ? [] : [fileProblem(join(directory, name), "ignored", advice)];
  });
}

function adviceAtTop(path: string, name: string): string | null {
  if ([...EXPECTED_FILES, ...EXPECTED_DIRECTORIES].some(([each]) => each === name)) return null;
  const normalised = normaliseFileName(name);
  const isDirectory = tryOr(false, () => statSync(join(path, name)).isDirectory());
  // If `cluster.key` exists, `cluster.pem` or `cluster.pub` is probably a certificate or fingerprint, not a misnamed
  // key.
  const isKey =
    !isDirectory && /^cluster(\.pem|\.pub)?$/.test(normalised) && !existsSync(join(path, CLUSTER_KEY_FILE));
  const intended = isKey
    ? CLUSTER_KEY_FILE
    : intendedName(normalised, isDirectory ? EXPECTED_DIRECTORIES : EXPECTED_FILES);
  if (intended !== null)
    return `the server reads only ${intended}: rename it to ${intended}, or move its contents there`;
  if (isDirectory) return null;
  if (YAML.test(normalised))
    return `the only YAML file read here is server.yaml: if this file describes a base directory, move it to configs/${stemOf(name)}.yaml`;
  return normalised.endsWith(".pub")
    ? `copy the public key into ${MASTER_KEY_FILE} or keys/NAME.key, and remove this file`
    : null;
}

function adviceInConfigs(name: string, hasDirectories: boolean): string | null {
  if (name.endsWith(".yaml")) return null;
  const normalised = normaliseFileName(name);
  const intended = intendedName(normalised, EXPECTED_FILES);
  if (intended !== null) return moveToParentAdvice(intended);
  // A file without an extension may be a note or a keep list, so warn about it only if no base directory is configured.
  const hasNoExtension = !hasDirectories && /^(?!readme|notes)[a-z0-9-]+$/.test(normalised);
  return SETTINGS_SUFFIX.test(normalised) || hasNoExtension
    ? `only *.yaml files are read: rename it to ${stemOf(name)}.yaml`
    : null;
}

function adviceInKeys(name: string, keyNames: ReadonlySet<string>): string | null {
  const stem = stemOf(name);
  if (name.endsWith(KEY_FILE_SUFFIX) && keyNames.has(name.slice(0, -KEY_FILE_SUFFIX.length))) return null;
  const intended = keyNames.has(stem) ? null : intendedName(normaliseFileName(name), EXPECTED_FILES);
  if (intended !== null) return moveToParentAdvice(intended);
  // An unused key is not a mistake, because servers with different base directories may share `keys/`.
  if (name.endsWith(KEY_FILE_SUFFIX)) return similarKeyAdvice(stem, keyNames);
  return wrongExtensionAdvice(name, keyNames);
}

function adviceInRetired(name: string, keyNames: ReadonlySet<string>): string | null {
  if (name === MASTER_KEY_FILE) return null;
  if (
    intendedName(normaliseFileName(name), EXPECTED_FILES) === MASTER_KEY_FILE &&
    !keyNames.has(stemOf(name))
  )
    return `rename it to ${MASTER_KEY_FILE}`;
  if (!name.endsWith(KEY_FILE_SUFFIX)) return wrongExtensionAdvice(name, keyNames);
  const stem = name.slice(0, -KEY_FILE_SUFFIX.length);
  if (keyNames.has(stem)) return null;
  return `no upload-keys setting lists ${quoteForMessage(stem)}, so these keys have no effect: name the file after the key file that they came from, such as ${MASTER_KEY_FILE}`;
}

function wrongExtensionAdvice(name: string, keyNames: ReadonlySet<string>): string | null {
  const stem = stemOf(name);
  const looksLikeKey = KEY_SUFFIX.test(normaliseFileName(name)) || keyNames.has(stem);
  return looksLikeKey ? `only *.key files are read: rename it to ${stem}.key, or move its keys there` : null;
}

function similarKeyAdvice(stem: string, keyNames: ReadonlySet<string>): string | null {
  const normalised = normaliseFileName(stem);
  for (const name of keyNames)
    if (normaliseFileName(name) === normalised)
      return `the configuration refers to the key ${quoteForMessage(name)}: rename the file to ${name}.key`;
  return null;
}

function moveToParentAdvice(intended: string): string {
  return `${intended} is read only from the parent directory: move it there`;
}

function intendedName(normalised: string, names: typeof EXPECTED_FILES): string | null {
  return names.find(([, intended]) => intended.test(normalised))?.[0] ?? null;
}

/**
 * Normalises a file name: lower case, `-` between words, and no `.txt`, ` (1)` or trailing blanks and dots that editors
 * add.
 */
function normaliseFileName(name: string): string {
  return name
    .toLowerCase()
    .replace(/(\.txt|\.rtf|[\s.])+$| ?\(\d\)/g, "")
    .trim()
    .replace(/[_\s]/g, "-");
}

function stemOf(name: string): string {
  return name.replace(new RegExp(`(\\.(${SETTINGS_EXTENSIONS}|keys?|pub|txt|rtf)|[\\s.])+$`, "i"), "");
}
