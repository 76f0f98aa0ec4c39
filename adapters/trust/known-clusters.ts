/**
 * Clusters that a client has met, in `known_clusters`: a line for each host with the keys that it accepts, in the order in
 * which the client has learnt them. A key that a server has dropped for a later one is believed at no host any more, and a note keeps that.
 *
 *   node1.example.org:24783 SHA256:... SHA256:...
 *   # replaced SHA256:OLD by SHA256:NEW
 *
 * Keys in one line belong to one cluster, so that all its hosts are known by any of them. People write lines, too: with several hosts,
 * in any form that a command line or ssh's known_hosts has, or without a port, which means every port. Any line of a host may fit.
 */
import { randomBytes } from "node:crypto";
import { chmodSync, mkdirSync, renameSync } from "node:fs";
import { dirname, join } from "node:path";
import type { KeyId } from "../../kernel/security.ts";
import { linesOf } from "../../kernel/text.ts";
import { type Problem, shown } from "../config/problem.ts";
import { foreignEncoding, readTextFile } from "../config/text-file.ts";
import { isIPv6, isOddAddress, normalHost, normalName } from "../net/address.ts";
import { splitName } from "../net/names.ts";
import { errnoOf, removeQuietly } from "../os-error.ts";
import { writeUtf8 } from "../utf8-file.ts";

export type KnownClusters = {
  /** Null without a home directory. */
  readonly file: string | null;
  /** A fingerprint of the file whose host cannot be read: it may be meant for any host without a line. */
  readonly problem: Problem | null;
  /** The keys of each line of a host; a damaged line has none. */
  linesOf(host: string): readonly (readonly KeyId[])[];
  /** Those of all its lines; null for an unknown host. */
  keysOf(host: string): readonly KeyId[] | null;
  /** Whether a host with this key is known. */
  has(key: KeyId): boolean;
  /** Those, and all others of their clusters. */
  withOthers(keys: Iterable<KeyId>): ReadonlySet<KeyId>;
  /** Those, and the keys that have come after them: a script that names a key follows a rotation, and never goes back. */
  withLater(keys: Iterable<KeyId>): ReadonlySet<KeyId>;
  isReplaced(key: KeyId): boolean;
  /**
   * Keeps the keys of a host, in the place of those that it had `before`. Other hosts with one of these are of the same cluster, and
   * get the new ones, too: a client may meet them only after a rotation.
   * Returns why the file cannot be written, or null.
   */
  keep(host: string, keys: readonly KeyId[], before?: readonly KeyId[]): string | null;
};

type Environment = Readonly<Record<string, string | undefined>>;

const FINGERPRINT = /^SHA256:[A-Za-z0-9+/]{43}$/;
const REPLACED = /^# replaced (SHA256:\S{43}) by (SHA256:\S{43})/;
const LINES_MAX = 10_000;

/** Fingerprints in a text, separated by blanks or commas; null if anything else is in it. */
export function parseFingerprints(text: string): readonly KeyId[] | null {
  const words = text.split(/[\s,]+/).filter((word) => word !== "");
  return words.length > 0 && words.every((word) => FINGERPRINT.test(word)) ? (words as KeyId[]) : null;
}

export function knownClustersFile(environment: Environment): string | null {
  const home = environment["HOME"] ?? "";
  const config = environment["XDG_CONFIG_HOME"] ?? "";
  // The XDG Base Directory Specification says to ignore a relative path.
  if (config.startsWith("/")) return join(config, "ciruela", "known_clusters");
  return home === "" ? null : join(home, ".config", "ciruela", "known_clusters");
}

export function readKnownClusters(file: string | null): KnownClusters {
  const first = readLines(file);
  let { lines } = first;
  const own = new Map<string, readonly KeyId[]>(); // of this run, also where the file cannot be written
  const all = (): readonly (readonly KeyId[])[] => [...own.values(), ...lines.map(({ keys }) => keys)];
  const notes: string[] = []; // the same
  const replaced = (): readonly (readonly KeyId[])[] =>
    [...notes, ...lines.map(({ text }) => text)].map(
      (text) => (REPLACED.exec(text)?.slice(1) ?? []) as KeyId[],
    );
  const linesOfHost = (host: string): readonly (readonly KeyId[])[] => {
    const [kept, wanted] = [own.get(host), parseHost(host)];
    return kept === undefined ? lines.filter((line) => isOf(line, wanted)).map(({ keys }) => keys) : [kept];
  };
  return {
    file,
    problem: first.problem,
    linesOf: linesOfHost,
    keysOf(host) {
      const found = linesOfHost(host);
      return found.length === 0 ? null : found.flat();
    },
    has: (key) => all().some((line) => line.includes(key)),
    withOthers(keys) {
      const found = new Set(keys);
      for (let before = -1; before < found.size; ) {
        before = found.size;
        for (const line of all())
          if (line.some((key) => found.has(key))) for (const key of line) found.add(key);
      }
      return found;
    },
    withLater(keys) {
      const found = new Set(keys);
      for (const key of found)
        for (const line of [...all(), ...replaced()])
          if (line.includes(key)) for (const later of line.slice(line.indexOf(key))) found.add(later);
      return found;
    },
    isReplaced: (key) => replaced().some(([old]) => old === key),
    keep(host, accepted, before = []) {
      const keys = [...new Set([...before.filter((key) => accepted.includes(key)), ...accepted])];
      // A server that lacks a later key is only behind.
      const [next] = keys;
      const ended = next === undefined ? [] : before.slice(0, Math.max(0, before.indexOf(next)));
      const withNew = (known: readonly KeyId[]): readonly KeyId[] =>
        known.some((key) => before.includes(key))
          ? [...new Set([...known, ...keys])].filter((key) => !ended.includes(key))
          : known;
      const added = ended.map((key) => `# replaced ${key} by ${next}`);
      notes.push(...added);
      for (const [other, known] of own) own.set(other, withNew(known));
      own.set(host, keys);
      if (file === null) return "there is no home directory";
      const again = readLines(file); // another client may have written it meanwhile
      ({ lines } = again);
      if (again.unreadable !== null) return again.unreadable;
      const wanted = parseHost(host);
      const isOutdated = (line: Line): boolean =>
        isOf(line, wanted) && (before.length === 0 || line.keys.some((key) => before.includes(key)));
      const stay = lines.filter((line) => !isOutdated(line) || isShared(line));
      const texts = stay.map((line) => withKeys(line, isOutdated(line) ? keys : withNew(line.keys)));
      texts.push(...added.filter((note) => !texts.includes(note)));
      if (!stay.some(isOutdated)) texts.push([host, ...keys].join(" "));
      return write(file, texts.slice(-LINES_MAX));
    },
  };
}

/** A port of 0 is every port. */
type Host = { readonly name: string; readonly port: number };
type Line = {
  readonly text: string;
  /** With each as it is written. */
  readonly hosts: readonly (Host & { readonly word: string })[];
  readonly keys: readonly KeyId[];
  /** Has a fingerprint, and does not begin with its hosts. */
  readonly isUnclear: boolean;
};
type Lines = {
  readonly lines: readonly Line[];
  /** Why the file must not be written. */
  readonly unreadable: string | null;
  readonly problem: Problem | null;
};

function readLines(file: string | null): Lines {
  const found = file === null ? null : readTextFile(file);
  if (file === null || found?.kind !== "read")
    return { lines: [], unreadable: found?.kind === "wrong" ? found.what : null, problem: null };
  const foreign = foreignEncoding(file, found.bytes);
  if (foreign !== null) return { lines: [], unreadable: foreign.what, problem: foreign };
  const lines = linesOf(found.bytes.toString("utf8")).map(parseLine);
  const at = lines.findIndex(({ isUnclear }) => isUnclear);
  const what = `invalid host in this line: ${shown(lines[at]?.text ?? "")}`;
  const mend = "use HOST:PORT, a space and the fingerprint, or remove the line";
  const problem = at < 0 ? null : { file, line: at + 1, col: 1, what, mend };
  return { lines: lines.filter(({ text }) => text !== ""), unreadable: null, problem };
}

const BETWEEN_WORDS = /[\s,;"'`\u200b\u2018\u2019\u201c\u201d]+/;
const LIKE_FINGERPRINT = /SHA-?256|^[A-Za-z0-9+/]{43}=?$/i;

function parseLine(text: string): Line {
  const bare = text.replace(/#.*/s, "").trim();
  const words = bare.split(BETWEEN_WORDS).filter((word) => word !== "");
  const end = words.findIndex(
    (word, at) => LIKE_FINGERPRINT.test(word) && (at > 0 || parseHost(word) === null),
  );
  const hosts = words.slice(0, end < 0 ? 1 : end).flatMap((word) => {
    const host = parseHost(word);
    return host === null ? [] : [{ ...host, word }];
  });
  const keys = words.filter((word) => FINGERPRINT.test(word)) as KeyId[];
  return { text, hosts, keys, isUnclear: end === 0 || hosts.length < end };
}

function parseHost(word: string): Host | null {
  const { host, port } = splitName(word.replace(/^[a-z]+:\/\/|\/$/gi, ""), 0);
  if (port > 65_535) return null;
  if (isIPv6(host)) return { name: normalHost(host), port };
  return /^\w[\w.-]*$/.test(host) && !isOddAddress(host) ? { name: normalName(host), port } : null;
}

function isOf({ hosts }: Line, host: Host | null): boolean {
  return hosts.some(({ name, port }) => name === host?.name && (port === 0 || port === host.port));
}

/** Whether it counts for more than one server. */
function isShared({ hosts }: Line): boolean {
  return hosts.length > 1 || hosts[0]?.port === 0;
}

/** The text of a line stays as it is, unless its keys are others. */
function withKeys({ text, hosts, keys: before, isUnclear }: Line, keys: readonly KeyId[]): string {
  if (isUnclear || (keys.length === before.length && keys.every((key) => before.includes(key)))) return text;
  return [hosts.map(({ word }) => word).join(","), ...keys, ...(/#.*/s.exec(text) ?? [])].join(" ");
}

/** All or nothing, and never half a line. */
function write(file: string, lines: readonly string[]): string | null {
  const aside = `${file}.${randomBytes(4).toString("hex")}.tmp`;
  try {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    writeUtf8(aside, lines.map((line) => `${line}\n`).join(""), { mode: 0o600, flag: "wx" });
    chmodSync(aside, 0o600);
    renameSync(aside, file);
    return null;
  } catch (error) {
    removeQuietly(aside);
    return errnoOf(error);
  }
}
