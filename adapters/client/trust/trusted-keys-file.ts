/**
 * Reads and updates `trusted_keys`, which lists the signers whose versions the user is willing to build on. Each line
 * has a cluster's hosts, a virtual directory, and a key in the format of `authorized_keys`.
 *
 *   node1.example.org,*.prod.example.org /site ssh-ed25519 AAAA... ci@build
 *
 * An invalid line grants no trust, and does not affect the other lines.
 */
import { mkdirSync, lstatSync } from "node:fs";
import { dirname, join } from "node:path";
import { keyOf, parseVPath, type VPath } from "../../../kernel/core/model/ids.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import { linesOf } from "../../../kernel/core/base/text.ts";
import {
  type ConfigProblem,
  formatConfigProblem,
  quoteForMessage,
  fileProblem,
} from "../../config/config-problem.ts";
import {
  markdownFenceProblem,
  skipDamagedLines,
  readTextFile,
  unusualWhitespaceProblem,
} from "../../config/text-file.ts";
import {
  joinedKeyWarnings,
  type PublicKeys,
  parsePublicKeys,
  printPublicKey,
} from "../../crypto/ssh-keys/public-keys.ts";
import { isIPv6, normaliseHost, normaliseDnsName } from "../../net/address.ts";
import { errnoOf, tryOr } from "../../process/io/os-error.ts";
import { writeUtf8 } from "../../process/io/utf8-file.ts";
import { type KnownClusters, knownClustersFile } from "../../net/tls/known-clusters.ts";

/** The cluster and virtual path for which a signing key is trusted, exactly as the user specified them. */
export type TrustScope = {
  readonly entryPoints: readonly string[];
  /** The default port for entry points that do not specify one. */
  readonly port: number;
  readonly path: VPath;
};
export type TrustedSigners = Pick<PublicKeys, "keys" | "ending" | "comments" | "problems">;

type HostPattern = { readonly name: string; readonly port: number | null };

const NO_SIGNERS: TrustedSigners = { keys: [], ending: [], comments: new Map(), problems: [] };
const FORMAT_REMEDY = "use the form HOSTS PATH KEY, such as web1 /site ssh-ed25519 AAAA...";
const FIELDS = /^[ \t]*([^ \t]+)[ \t]+([^ \t]+)(?=[ \t]+[^ \t])/;
const HOST = /^(?:\[([^\]]+)\]|([a-z0-9*._-]+))(?::([0-9]{1,5}))?$/;
const COMMENT_MAX = 100;

/** Returns the path of `trusted_keys`, or null if there is no home directory. */
export function trustedKeysFile(environment: Parameters<typeof knownClustersFile>[0]): string | null {
  const knownClusters = knownClustersFile(environment);
  return knownClusters === null ? null : join(dirname(knownClusters), "trusted_keys");
}

/**
 * Returns the keys that are trusted for `scope`. Hosts that share a cluster key in `known` are treated as equivalent.
 */
export function readTrustedKeys(
  file: string | null,
  scope: TrustScope,
  known: () => KnownClusters,
): TrustedSigners {
  const read = file === null || isAbsent(file) ? null : readTextFile(file);
  if (file === null || read === null || read.kind === "missing") return NO_SIGNERS;
  if (read.kind === "wrong") return { ...NO_SIGNERS, problems: [fileProblem(file, read.what, read.remedy)] };
  const intact = skipDamagedLines(file, read.bytes);
  if ("what" in intact) return { ...NO_SIGNERS, problems: [intact] };
  const isOurs = clusterHostMatcher(scope, known());
  const problems: ConfigProblem[] = [...intact.skipped];
  // Blank out everything except the keys, so that parse errors keep their original line and column.
  const lines = linesOf(intact.bytes.toString("latin1").replace(/^\u00ef\u00bb\u00bf/, "")).map(
    (line, at) => {
      if (/^[ \t]*(#|$)/.test(line)) return "";
      const head = parseLinePrefix(line);
      if (typeof head !== "string") {
        const key = line.slice(head.length).padStart(line.length);
        if (isWithin(scope.path, head.directory) && head.hosts.some(isOurs)) return key;
        problems.push(...joinedKeyWarnings(file, at + 1, key)); // Two joined lines: the second may be meant for this cluster.
        return "";
      }
      const whitespaceProblem = unusualWhitespaceProblem(file, at + 1, 0, decodeLatin1AsUtf8(line));
      problems.push(
        markdownFenceProblem(file, at + 1, line) ??
          whitespaceProblem ?? { file, line: at + 1, col: 1, what: head, remedy: FORMAT_REMEDY },
      );
      return "";
    },
  );
  const found = parsePublicKeys(file, Buffer.from(lines.join("\n"), "latin1"));
  return { ...found, problems: [...problems, ...found.problems, ...found.warnings] };
}

/** Parses the hosts and the directory at the start of a line. Returns an error message if they are invalid. */
function parseLinePrefix(
  line: string,
): { readonly hosts: readonly HostPattern[]; readonly directory: string; readonly length: number } | string {
  const [whole = "", written = "", path = ""] = FIELDS.exec(line) ?? [];
  if (!path.startsWith("/")) return "the line does not start with hosts and a path";
  const directory = decodeLatin1AsUtf8(path).replace(/\/$/, "");
  if (directory !== "" && (parseVPath(directory) === null || directory.includes("*")))
    return `${quoteForMessage(decodeLatin1AsUtf8(path))} is not a valid path`;
  const hosts = written.split(",").map(parseHost);
  if (hosts.every((host) => host !== null)) return { hosts, directory, length: whole.length };
  return `${quoteForMessage(decodeLatin1AsUtf8(written))} is not a list of hosts`;
}

function decodeLatin1AsUtf8(bytes: string): string {
  return Buffer.from(bytes, "latin1").toString();
}

function isWithin(path: VPath, directory: string): boolean {
  return path === directory || path.startsWith(`${directory}/`);
}

function parseHost(text: string): HostPattern | null {
  if (isIPv6(text)) return { name: normaliseHost(text), port: null };
  const [, six, name, port] = HOST.exec(text.toLowerCase()) ?? [];
  const own = six === undefined ? name && normaliseDnsName(name) : normaliseHost(six);
  return own === undefined ? null : { name: own, port: port === undefined ? null : Number(port) };
}

function printHost({ name, port }: HostPattern, defaultPort: number): string {
  return `${name.includes(":") ? `[${name}]` : name}:${port ?? defaultPort}`;
}

function hostsOf({ entryPoints }: TrustScope): readonly HostPattern[] {
  return entryPoints.flatMap((text) => parseHost(text) ?? []);
}

/**
 * Returns a predicate that tests whether a host belongs to the cluster named in `scope`. A host without a port matches
 * every port.
 */
function clusterHostMatcher(scope: TrustScope, known: KnownClusters): (host: HostPattern) => boolean {
  const named = hostsOf(scope);
  const keysOf = (host: HostPattern) => known.keysOf(printHost(host, scope.port)) ?? [];
  const cluster = known.withSameCluster(named.flatMap(keysOf));
  const fits = (host: HostPattern, { name, port }: HostPattern): boolean =>
    (host.port === null || host.port === (port ?? scope.port)) && matches(host.name, name);
  return (host) =>
    named.some((each) => fits(host, each)) ||
    (cluster.size > 0 && keysOf(host).some((key) => cluster.has(key)));
}

/** Matches a host name against a pattern in which `*` stands for any characters, as in ssh_config. */
function matches(pattern: string, name: string): boolean {
  const [first = "", ...parts] = pattern.split("*");
  const last = parts.pop();
  if (last === undefined) return name === first;
  let at = first.length;
  for (const part of parts) {
    const found = name.indexOf(part, at);
    if (found < 0) return false;
    at = found + part.length;
  }
  return name.startsWith(first) && name.endsWith(last) && at <= name.length - last.length;
}

/**
 * Formats a line that trusts a key for a whole base directory such as `/site`, which is also how servers grant keys.
 */
function formatTrustedLine(scope: TrustScope, key: PublicKey): string {
  const hosts = hostsOf(scope).map((host) => printHost(host, scope.port));
  return `${hosts.join(",")} /${keyOf(scope.path)} ${printPublicKey(key)}`;
}

/**
 * Appends a trusted key. Returns the reason why the file could not be written, or null.
 *
 * @param comment  comes from a server, so it is sanitised to keep it from injecting another line
 */
export function addTrustedKey(
  file: string | null,
  scope: TrustScope,
  key: PublicKey,
  comment: string,
): string | null {
  if (file === null) return "there is no home directory";
  const read = readTextFile(file);
  if (read.kind === "wrong") return formatConfigProblem(fileProblem(file, read.what, read.remedy));
  const bytes = read.kind === "read" ? read.bytes : Buffer.alloc(0);
  const intact = skipDamagedLines(file, bytes);
  if ("what" in intact) return formatConfigProblem(intact);
  const gap = bytes.length === 0 || bytes.at(-1) === 0x0a ? "" : "\n";
  const plain = comment.slice(0, COMMENT_MAX).replace(/[\p{C}\p{Z}]+/gu, " ");
  try {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    writeUtf8(file, `${gap}${`${formatTrustedLine(scope, key)} ${plain}`.trim()}\n`, {
      flag: "a",
      mode: 0o600,
    });
    return null;
  } catch (error) {
    return `${file} cannot be written (${errnoOf(error)})`;
  }
}

/** Most users have no such file, and every call looks for it. This avoids the cost of an exception. */
function isAbsent(file: string): boolean {
  return tryOr(false, () => lstatSync(file, { throwIfNoEntry: false }) === undefined);
}
