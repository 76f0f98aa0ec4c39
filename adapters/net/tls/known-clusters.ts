/**
 * Reads and updates `known_clusters`, the client's equivalent of ssh's `known_hosts`. Each line lists a host and the
 * cluster keys that it accepts, in the order in which we learnt them. Once a server has dropped a key in favour of a
 * later one, we trust it at no host, and record that in a comment.
 *
 *   node1.example.org:24783 SHA256:... SHA256:...
 *   # replaced SHA256:OLD by SHA256:NEW
 *
 * The keys on one line belong to one cluster, so any of them identifies all of its hosts. Users also write lines by
 * hand: with several hosts, in any notation of the command line or `known_hosts`, or without a port, which matches
 * every port. A server is trusted if any line for its host matches.
 */
import { randomBytes } from "node:crypto";
import { chmodSync, mkdirSync, renameSync } from "node:fs";
import { dirname, join } from "node:path";
import type { KeyId } from "../../../kernel/boundary/security-mode.ts";
import { linesOf } from "../../../kernel/core/base/text.ts";
import { type ConfigProblem, quoteForMessage } from "../../config/config-problem.ts";
import { nonTextProblem, readTextFile } from "../../config/text-file.ts";
import type { Environment } from "../../process/platform.ts";
import { isIPv6, isMalformedIPv4, normaliseHost, normaliseDnsName } from "../address.ts";
import { splitHostPort } from "../dns/host-lookup.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { removeQuietly } from "../../disk/remove-directory.ts";
import { writeUtf8 } from "../../process/io/utf8-file.ts";
import { configDirectoryOf } from "../../process/user-directories.ts";

export type KnownClusters = {
  /** Path of the `known_clusters` file, or null if the user has no home directory. */
  readonly file: string | null;
  /**
   * Set if a line has a fingerprint but its host cannot be parsed. That line could be meant for any host that seems
   * unknown.
   */
  readonly problem: ConfigProblem | null;
  /**
   * Returns one list of cluster keys for each `known_clusters` line that matches the host. The list of a corrupt line
   * is empty.
   */
  linesOf(host: string): readonly (readonly KeyId[])[];
  /** Returns the keys on all lines for a host, or null if the host is unknown. */
  keysOf(host: string): readonly KeyId[] | null;
  /** Returns true if any known host has this key. */
  has(key: KeyId): boolean;
  /** Returns the given cluster keys, plus every other known key that belongs to the same cluster as one of them. */
  withSameCluster(keys: Iterable<KeyId>): ReadonlySet<KeyId>;
  /**
   * Returns the given keys and their successors, so that a script with a pinned key follows a rotation but never goes
   * back.
   */
  withSuccessors(keys: Iterable<KeyId>): ReadonlySet<KeyId>;
  isReplaced(key: KeyId): boolean;
  /**
   * Saves a host's keys, replacing the keys in `before`. Other hosts that have one of the old keys belong to the same
   * cluster and are updated too, because the client may not contact them until after a rotation.
   *
   * @returns the reason why the file could not be written, or null
   */
  save(host: string, keys: readonly KeyId[], before?: readonly KeyId[]): string | null;
};

const FINGERPRINT = /^SHA256:[A-Za-z0-9+/]{43}$/;
const REPLACED = /^# replaced (SHA256:\S{43}) by (SHA256:\S{43})/;
const LINES_MAX = 10_000;

/** Parses fingerprints separated by spaces or commas. Returns null if the text contains anything else. */
export function parseFingerprints(text: string): readonly KeyId[] | null {
  const words = text.split(/[\s,]+/).filter((word) => word !== "");
  return words.length > 0 && words.every((word) => FINGERPRINT.test(word)) ? (words as KeyId[]) : null;
}

export function knownClustersFile(environment: Environment): string | null {
  const directory = configDirectoryOf(environment);
  return directory === null ? null : join(directory, "known_clusters");
}

export function readKnownClusters(file: string | null): KnownClusters {
  const first = readLines(file);
  let { lines } = first;
  const learnt = new Map<string, readonly KeyId[]>(); // Keys learnt by this process, even if the file is not writable.
  const all = (): readonly (readonly KeyId[])[] => [...learnt.values(), ...lines.map(({ keys }) => keys)];
  const notes: string[] = []; // The `# replaced` lines that this process has added.
  const replaced = (): readonly (readonly KeyId[])[] =>
    [...notes, ...lines.map(({ text }) => text)].map(
      (text) => (REPLACED.exec(text)?.slice(1) ?? []) as KeyId[],
    );
  const linesOfHost = (host: string): readonly (readonly KeyId[])[] => {
    const [learntKeys, wanted] = [learnt.get(host), parseHost(host)];
    return learntKeys === undefined
      ? lines.filter((line) => matchesHost(line, wanted)).map(({ keys }) => keys)
      : [learntKeys];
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
    withSameCluster(keys) {
      const found = new Set(keys);
      for (let before = -1; before < found.size;) {
        before = found.size;
        for (const line of all())
          if (line.some((key) => found.has(key))) for (const key of line) found.add(key);
      }
      return found;
    },
    withSuccessors(keys) {
      const found = new Set(keys);
      for (const key of found)
        for (const line of [...all(), ...replaced()])
          if (line.includes(key)) for (const later of line.slice(line.indexOf(key))) found.add(later);
      return found;
    },
    isReplaced: (key) => replaced().some(([old]) => old === key),
    save(host, accepted, before = []) {
      const keys = [...new Set([...before.filter((key) => accepted.includes(key)), ...accepted])];
      // Retire only the saved keys that are older than the oldest key the server still accepts. If the server is
      // missing a newer key, it has just not received that key yet.
      const [next] = keys;
      const retired = next === undefined ? [] : before.slice(0, Math.max(0, before.indexOf(next)));
      const withNew = (known: readonly KeyId[]): readonly KeyId[] =>
        known.some((key) => before.includes(key))
          ? [...new Set([...known, ...keys])].filter((key) => !retired.includes(key))
          : known;
      const added = retired.map((key) => `# replaced ${key} by ${next}`);
      notes.push(...added);
      for (const [other, known] of learnt) learnt.set(other, withNew(known));
      learnt.set(host, keys);
      if (file === null) return "there is no home directory";
      const reread = readLines(file); // Another client may have changed the file meanwhile.
      ({ lines } = reread);
      if (reread.unreadable !== null) return reread.unreadable;
      const wanted = parseHost(host);
      const isOutdated = (line: KnownClustersLine): boolean =>
        matchesHost(line, wanted) && (before.length === 0 || line.keys.some((key) => before.includes(key)));
      const remaining = lines.filter((line) => !isOutdated(line) || isShared(line));
      const texts = remaining.map((line) => withKeys(line, isOutdated(line) ? keys : withNew(line.keys)));
      texts.push(...added.filter((note) => !texts.includes(note)));
      if (!remaining.some(isOutdated)) texts.push([host, ...keys].join(" "));
      return writeAtomically(file, texts.slice(-LINES_MAX));
    },
  };
}

/** A host in `known_clusters`. Port 0 matches every port. */
type HostPattern = { readonly name: string; readonly port: number };
type KnownClustersLine = {
  readonly text: string;
  /** The hosts on this line, each with its original spelling. */
  readonly hosts: readonly (HostPattern & { readonly word: string })[];
  readonly keys: readonly KeyId[];
  /** True if the line has a fingerprint but does not start with valid hosts. */
  readonly isMalformed: boolean;
};
type KnownClustersContent = {
  readonly lines: readonly KnownClustersLine[];
  /**
   * The error from reading `known_clusters`, or null if there was none. We must not overwrite a file that we could not
   * read.
   */
  readonly unreadable: string | null;
  readonly problem: ConfigProblem | null;
};

function readLines(file: string | null): KnownClustersContent {
  const found = file === null ? null : readTextFile(file);
  if (file === null || found?.kind !== "read")
    return { lines: [], unreadable: found?.kind === "wrong" ? found.what : null, problem: null };
  const encodingProblem = nonTextProblem(file, found.bytes);
  if (encodingProblem !== null)
    return { lines: [], unreadable: encodingProblem.what, problem: encodingProblem };
  const lines = linesOf(found.bytes.toString("utf8")).map(parseLine);
  const at = lines.findIndex(({ isMalformed }) => isMalformed);
  const what = `invalid host in this line: ${quoteForMessage(lines[at]?.text ?? "")}`;
  const remedy = "use HOST:PORT, a space and the fingerprint, or remove the line";
  const problem = at < 0 ? null : { file, line: at + 1, col: 1, what, remedy };
  return { lines: lines.filter(({ text }) => text !== ""), unreadable: null, problem };
}

const WORD_SEPARATOR = /[\s,;"'`\u200b\u2018\u2019\u201c\u201d]+/;
const LOOKS_LIKE_FINGERPRINT = /SHA-?256|^[A-Za-z0-9+/]{43}=?$/i;

function parseLine(text: string): KnownClustersLine {
  const bare = text.replace(/#.*/s, "").trim();
  const words = bare.split(WORD_SEPARATOR).filter((word) => word !== "");
  const end = words.findIndex(
    (word, at) => LOOKS_LIKE_FINGERPRINT.test(word) && (at > 0 || parseHost(word) === null),
  );
  const hosts = words.slice(0, end < 0 ? 1 : end).flatMap((word) => {
    const host = parseHost(word);
    return host === null ? [] : [{ ...host, word }];
  });
  const keys = words.filter((word) => FINGERPRINT.test(word)) as KeyId[];
  return { text, hosts, keys, isMalformed: end === 0 || hosts.length < end };
}

function parseHost(word: string): HostPattern | null {
  const { host, port } = splitHostPort(word.replace(/^[a-z]+:\/\/|\/$/gi, ""), 0);
  if (port > 65_535) return null;
  if (isIPv6(host)) return { name: normaliseHost(host), port };
  return /^\w[\w.-]*$/.test(host) && !isMalformedIPv4(host) ? { name: normaliseDnsName(host), port } : null;
}

function matchesHost({ hosts }: KnownClustersLine, host: HostPattern | null): boolean {
  return hosts.some(({ name, port }) => name === host?.name && (port === 0 || port === host.port));
}

/** Returns true if a line applies to more than one server. */
function isShared({ hosts }: KnownClustersLine): boolean {
  return hosts.length > 1 || hosts[0]?.port === 0;
}

/**
 * Formats a `known_clusters` line with an updated list of keys. If the keys are unchanged, returns the line's original
 * text.
 */
function withKeys(
  { text, hosts, keys: before, isMalformed }: KnownClustersLine,
  keys: readonly KeyId[],
): string {
  if (isMalformed || (keys.length === before.length && keys.every((key) => before.includes(key))))
    return text;
  return [hosts.map(({ word }) => word).join(","), ...keys, ...(/#.*/s.exec(text) ?? [])].join(" ");
}

/** Replaces the file atomically. Returns an error code, or null on success. */
function writeAtomically(file: string, lines: readonly string[]): string | null {
  const temporary = `${file}.${randomBytes(4).toString("hex")}.tmp`;
  try {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    writeUtf8(temporary, lines.map((line) => `${line}\n`).join(""), { mode: 0o600, flag: "wx" });
    chmodSync(temporary, 0o600);
    renameSync(temporary, file);
    return null;
  } catch (error) {
    removeQuietly(temporary);
    return errnoOf(error);
  }
}
