/**
 * Warns about files that were probably meant for the server but are ignored because of their name or location, such as
 * `server.yml`, `cluster.key.txt` or `Master.key`. We look only at names and never open these files. Hidden files and
 * backups (`*.bak`, `*.old`, `*~`) are ignored on purpose and get no warning.
 */
import { existsSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import type { DirectoryConfig } from "../../kernel/config.ts";
import { CLUSTER_KEY } from "./cluster-key-file.ts";
import { KEY_END, MASTER, RETIRED } from "./key-files.ts";
import { type Problem, shown, wholeFile } from "./problem.ts";
import { namesIn } from "./text-file.ts";
import { PAGE_TOKENS } from "./tokens-file.ts";

const SETTINGS = "ya?ml|conf|cfg|config|ini|json|toml";

/**
 * Each file that the server reads, with a pattern for likely misspellings of its name (as normalised by `plainName`).
 */
const FILES: readonly (readonly [name: string, pattern: RegExp])[] = [
  ["server.yaml", new RegExp(`^(ciruela-)?servers?([.-](${SETTINGS}))+$|^server$`)],
  ["peers.txt", new RegExp(`^peers?([.-](txt|text|list|lst|csv|${SETTINGS}))*$`)],
  [CLUSTER_KEY, /^cluster[.-]?(keys?|secret)(\.key)?$/],
  [
    PAGE_TOKENS,
    new RegExp(`^(pages?[.-]?)?tokens([.-](txt|text|list|lst|${SETTINGS}))*$|^page-token\\.txt$`),
  ],
  [MASTER, /^masters?([.-]?(keys?|pub))*$|^authorized-keys$/],
];
const FOLDERS: readonly (readonly [name: string, pattern: RegExp])[] = [
  ["configs", /^conf(igs?)?(\.d)?$/],
  ["keys", /^(upload-)?keys?(\.d)?$/],
  [RETIRED, /^retired([.-]?keys?)?(\.d)?$/],
];
const YAML = /\.ya?ml$/;
const OF_SETTINGS = new RegExp(`(\\.(${SETTINGS}))+$`);
const OF_KEYS = /(\.(keys?|pub))+$/;

/** Warns about misnamed files in the configuration directory `path` and in `configs/`. */
export function unreadFiles(path: string, directories: readonly DirectoryConfig[]): readonly Problem[] {
  const lists = new Set(directories.map(({ keepListFile }) => keepListFile));
  return [
    ...ignoredIn(path, (name) => adviceAtTop(path, name)),
    ...ignoredIn(join(path, "configs"), (name) => adviceInConfigs(name, directories.length > 0)),
  ].filter(({ file }) => !lists.has(resolve(file)));
}

/** Warns about misnamed files in `keys/` and `retired-keys/`. */
export function unreadKeys(path: string, directories: readonly DirectoryConfig[]): readonly Problem[] {
  const keyNames = keyNamesOf(directories);
  return [
    ...ignoredIn(join(path, "keys"), (name) => adviceInKeys(name, keyNames)),
    ...ignoredIn(join(path, RETIRED), (name) => adviceInRetired(name, keyNames)),
  ];
}

/** Returns the names of all key files that any base directory refers to. */
export function keyNamesOf(directories: readonly DirectoryConfig[]): ReadonlySet<string> {
  return new Set(
    directories.flatMap(({ uploadKeys, downloadKeys = [] }) => [...uploadKeys, ...downloadKeys]),
  );
}

/** Returns a warning for each file in `folder` for which `adviceFor` returns a remedy instead of null. */
function ignoredIn(folder: string, adviceFor: (name: string) => string | null): readonly Problem[] {
  return (namesIn(folder, []) ?? []).flatMap((name) => {
    const advice = name.startsWith(".") ? null : adviceFor(name);
    return advice === null ? [] : [wholeFile(join(folder, name), "ignored", advice)];
  });
}

function adviceAtTop(path: string, name: string): string | null {
  if ([...FILES, ...FOLDERS].some(([each]) => each === name)) return null;
  const plain = plainName(name);
  const isFolder = isFolderAt(join(path, name));
  // If `cluster.key` exists, `cluster.pem` or `cluster.pub` is probably a certificate or fingerprint, not a misnamed
  // key.
  const isKey = !isFolder && /^cluster(\.pem|\.pub)?$/.test(plain) && !existsSync(join(path, CLUSTER_KEY));
  const meant = isKey ? CLUSTER_KEY : meantBy(plain, isFolder ? FOLDERS : FILES);
  if (meant !== null)
    return `the server reads only ${meant}: rename it to ${meant}, or move its contents there`;
  if (isFolder) return null;
  if (YAML.test(plain))
    return `the only YAML file read here is server.yaml: if this file describes a base directory, move it to configs/${stemOf(name)}.yaml`;
  return plain.endsWith(".pub")
    ? `copy the public key into ${MASTER} or keys/NAME.key, and remove this file`
    : null;
}

function adviceInConfigs(name: string, hasDirectories: boolean): string | null {
  if (name.endsWith(".yaml")) return null;
  const plain = plainName(name);
  const meant = meantBy(plain, FILES);
  if (meant !== null) return above(meant);
  // Notes and keep lists may have any name, so warn about a file without an extension only if nothing is configured.
  const isBare = !hasDirectories && /^(?!readme|notes)[a-z0-9-]+$/.test(plain);
  return OF_SETTINGS.test(plain) || isBare
    ? `only *.yaml files are read: rename it to ${stemOf(name)}.yaml`
    : null;
}

function adviceInKeys(name: string, keyNames: ReadonlySet<string>): string | null {
  const stem = stemOf(name);
  if (name.endsWith(KEY_END) && keyNames.has(name.slice(0, -KEY_END.length))) return null;
  const meant = keyNames.has(stem) ? null : meantBy(plainName(name), FILES);
  if (meant !== null) return above(meant);
  // An unused key is not a mistake, because servers with different base directories may share `keys/`.
  if (name.endsWith(KEY_END)) return nearKey(stem, keyNames);
  return otherEnding(name, keyNames);
}

function adviceInRetired(name: string, keyNames: ReadonlySet<string>): string | null {
  if (name === MASTER) return null;
  if (meantBy(plainName(name), FILES) === MASTER && !keyNames.has(stemOf(name)))
    return `rename it to ${MASTER}`;
  if (!name.endsWith(KEY_END)) return otherEnding(name, keyNames);
  const stem = name.slice(0, -KEY_END.length);
  if (keyNames.has(stem)) return null;
  return `no upload-keys setting lists ${shown(stem)}, so these keys have no effect: name the file after the key file that they came from, such as ${MASTER}`;
}

function otherEnding(name: string, keyNames: ReadonlySet<string>): string | null {
  const stem = stemOf(name);
  const isMeant = OF_KEYS.test(plainName(name)) || keyNames.has(stem);
  return isMeant ? `only *.key files are read: rename it to ${stem}.key, or move its keys there` : null;
}

function nearKey(stem: string, keyNames: ReadonlySet<string>): string | null {
  const plain = plainName(stem);
  for (const name of keyNames)
    if (plainName(name) === plain)
      return `the configuration refers to the key ${shown(name)}: rename the file to ${name}.key`;
  return null;
}

function above(meant: string): string {
  return `${meant} is read only from the parent directory: move it there`;
}

function meantBy(plain: string, names: typeof FILES): string | null {
  return names.find(([, meant]) => meant.test(plain))?.[0] ?? null;
}

/**
 * Normalises a file name: lower case, `-` between words, and no `.txt`, ` (1)` or trailing blanks and dots that editors
 * add.
 */
function plainName(name: string): string {
  return name
    .toLowerCase()
    .replace(/(\.txt|\.rtf|[\s.])+$| ?\(\d\)/g, "")
    .trim()
    .replace(/[_\s]/g, "-");
}

function stemOf(name: string): string {
  return name.replace(new RegExp(`(\\.(${SETTINGS}|keys?|pub|txt|rtf)|[\\s.])+$`, "i"), "");
}

function isFolderAt(path: string): boolean {
  try {
    return statSync(path).isDirectory();
  } catch {
    return false;
  }
}
