/**
 * TLS configuration of the client process: which cluster keys it trusts, and which private keys authenticate the user.
 *
 * A process runs a single command, so the configuration is a global that is set once, before the first connection.
 */
import { isIP } from "node:net";
import { setTimeout } from "node:timers/promises";
import type { Address } from "../../kernel/ids.ts";
import type { KeyId } from "../../kernel/security.ts";
import { type Result, accepted, refused } from "../../kernel/result.ts";
import { readTextFile, wideEncoding } from "../config/text-file.ts";
import { gatherKeys, usableKeys } from "../keys/gather.ts";
import { type KeyChoice, KeysWrong, type SigningKey } from "../keys/private.ts";
import type { AgentWarning } from "../keys/sign.ts";
import { splitAddress, writtenAddress } from "../net/address.ts";
import type { Names } from "../port.ts";
import { createClientDialler, type TrustNews } from "../trust/client-dialler.ts";
import type { Dialler } from "../trust/dialler.ts";
import { knownClustersFile, parseFingerprints, readKnownClusters } from "../trust/known-clusters.ts";
import { quoted } from "./output/text.ts";
import { noteRefusal, noteTry } from "./output/unreachable.ts";

export type Access = {
  readonly dialler: Dialler;
  /** Wraps a name resolver so that it records which host name led to each address. */
  readonly wrapResolver: (names: Names) => Names;
  /**
   * Returns true if a prompt may have made this process miss server responses since `since`, a `performance.now()`
   * time. If a prompt is still open, waits for the user first.
   */
  readonly wasBlockedByPrompt: (since: number) => Promise<boolean>;
  /** Returns true if a closed cluster has rejected all of the user's keys. */
  readonly isKeyRefused: () => boolean;
  /** Prints an ssh-agent warning, unless the same warning was already printed. */
  readonly warn: (warning: AgentWarning) => void;
  /** Registers the callback for fatal errors that occur while loading or using the user's keys. */
  readonly onFailure: (failed: (error: unknown) => void) => void;
};

export type AccessOptions = KeyChoice & {
  /** The value of the `--cluster` option: the expected cluster key fingerprints, or a file that contains them. */
  readonly cluster: string | null;
  readonly isOneCluster: boolean;
  /** The user's private keys if they are already loaded, or null to load them when a server requires authentication. */
  readonly keys: readonly SigningKey[] | null;
  readonly notify: (news: TrustNews, file: string | null) => void;
  readonly warn: (warning: AgentWarning) => void;
};

/**
 * How long after a prompt connections may still fail, because servers are closing those that the prompt kept waiting.
 */
const CLOSED_MS = 5_000;
const AGAIN_MS = 500;
/**
 * Loading keys normally takes a few milliseconds, so if it takes longer than this we assume that the user was prompted.
 */
const HELD_UP_MS = 300;

type Environment = Readonly<Record<string, string | undefined>>;

let access: Access | null = null;

/** Returns the TLS configuration of this process, or null if none was set up and all connections use plaintext. */
export function accessOfRun(): Access | null {
  return access;
}

/** Sets up TLS for all later connections of this process. Fails if `--cluster` or `CIRUELA_CLUSTER` is invalid. */
export function openAccess(options: AccessOptions, environment: Environment): Result<null, "usage"> {
  const [name, value] =
    options.cluster === null
      ? (["CIRUELA_CLUSTER", environment["CIRUELA_CLUSTER"] ?? ""] as const)
      : (["--cluster", options.cluster] as const);
  const named = value === "" && options.cluster === null ? accepted(null) : fingerprintsOf(name, value);
  if (!named.ok) return named;
  const file = knownClustersFile(environment);
  const hosts = new Map<Address, string>();
  const gathered = new Map<boolean, Promise<readonly SigningKey[]>>();
  const gather = async (mayAsk: boolean): Promise<readonly SigningKey[]> => {
    if (options.keys !== null) return options.keys;
    if (!mayAsk) return usableKeys(options, environment);
    const startedAt = performance.now();
    const gathering = gatherKeys(options, environment);
    answered = gathering.catch(() => {}); // The next TLS session reports the error.
    const { keys, problems } = await gathering;
    if (performance.now() - startedAt > HELD_UP_MS) heldUpTo = performance.now();
    if (problems.length > 0) throw new KeysWrong(problems.join("; "));
    return keys;
  };
  let failed: Parameters<Access["onFailure"]>[0] = () => {};
  let heldUpTo = 0;
  let answered: Promise<unknown> = Promise.resolve();
  let isKeyRefused = false;
  const warned = new Set<string>();
  const warn = (warning: AgentWarning): void => {
    if (!warned.has(warning.message)) options.warn(warning);
    warned.add(warning.message);
  };
  access = {
    warn,
    isKeyRefused: () => isKeyRefused,
    async wasBlockedByPrompt(since) {
      await answered;
      if (heldUpTo === 0 || heldUpTo + CLOSED_MS <= since) return false;
      await setTimeout(AGAIN_MS);
      return true;
    },
    onFailure(next) {
      failed = next;
    },
    wrapResolver: (names) => ({
      resolve(text, done, port) {
        const known = (addresses: readonly Address[]): void => {
          for (const address of addresses) if (!hosts.has(address)) hosts.set(address, hostOf(text, address));
          done(addresses);
        };
        names.resolve(text, known, port);
      },
    }),
    dialler: createClientDialler({
      known: readKnownClusters(file),
      named: named.value,
      isOneCluster: options.isOneCluster,
      hostOf: (address) => hosts.get(address) ?? address,
      keys(mayAsk) {
        const found = gathered.get(mayAsk) ?? gather(mayAsk);
        gathered.set(mayAsk, found);
        return found;
      },
      notify(news) {
        isKeyRefused ||= news.kind === "key_not_allowed";
        noteRefusal(news.host, news);
        for (const [address, host] of hosts) if (host === news.host) noteRefusal(address, news);
        options.notify(news, file);
      },
      onAttempt: noteTry,
      warn,
      failed: (error) => failed(error),
    }),
  };
  return accepted(null);
}

/**
 * Returns the host name as the user typed it, with the port of the resolved address. For an IP literal, returns the
 * address.
 */
function hostOf(text: string, address: Address): string {
  const name = isIP(text) === 0 ? text.replace(/:[0-9]+$/, "").toLowerCase() : text;
  if (name.startsWith("[") || isIP(name) !== 0) return address;
  return writtenAddress(name, splitAddress(address).port);
}

const IN_TEXT = /SHA256:[A-Za-z0-9+/]{43}/g;

/**
 * Parses `value` as a list of fingerprints, or else as the path of a file that contains some, such as the output of
 * `ciruela-server keygen`.
 */
function fingerprintsOf(name: string, value: string): Result<readonly KeyId[], "usage"> {
  const written = parseFingerprints(value);
  if (written !== null) return accepted(written);
  const advice = "give the fingerprint printed by `ciruela-server keygen`, or a file that contains it";
  if (value === "" || value.startsWith("SHA256:"))
    return refused("usage", `${name} ${quoted(value)} is not a fingerprint; ${advice}`);
  const read = readTextFile(value);
  const wrong =
    read.kind === "read"
      ? (wideEncoding(value, read.bytes)?.what ?? "contains no fingerprint")
      : read.kind === "wrong"
        ? read.what
        : "no such file";
  const found = read.kind === "read" ? read.bytes.toString("utf8").match(IN_TEXT) : null;
  if (found === null) return refused("usage", `${name} ${quoted(value)}: ${wrong}; ${advice}`);
  return accepted(found as readonly string[] as readonly KeyId[]);
}
