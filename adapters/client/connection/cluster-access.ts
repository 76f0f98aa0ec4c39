/**
 * Connection settings of the client process: which cluster keys it trusts, which private keys authenticate the user,
 * and which proxy it connects through.
 *
 * A process runs a single command, so the configuration is a global that is set once, before the first connection.
 */
import { isIP } from "node:net";
import { setTimeout } from "node:timers/promises";
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { KeyId } from "../../../kernel/boundary/security-mode.ts";
import { type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import { readTextFile, utf16Problem } from "../../config/text-file.ts";
import { discoverSigningKeys, findUnlockedKeys } from "../../crypto/ssh-keys/key-discovery.ts";
import { type KeySelection, KeysWrong, type SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { AgentWarning } from "../../crypto/ssh-keys/key-signer.ts";
import { splitAddress, normaliseAddress } from "../../net/address.ts";
import type { NameResolver } from "../../runtime/ports.ts";
import { createClientDialler, type TrustNotice } from "../../net/tls/client-dialler.ts";
import type { Dialler } from "../../net/tls/dialler.ts";
import { knownClustersFile, parseFingerprints, readKnownClusters } from "../../net/tls/known-clusters.ts";
import { parseProxyUrl, type Proxy } from "../../net/proxy/proxy-url.ts";
import { openTunnel, resolveAtProxy, type Tunnel, TUNNEL_TIMEOUT_MS } from "../../net/proxy/tunnel.ts";
import {
  recordDirectAccess,
  recordTunnelAttempt,
  recordTunnelStart,
} from "../../cli/output/notices/proxy-advice.ts";
import { quoted } from "../report/text-formatting.ts";
import { recordAuthFailure, recordConnectionAttempt } from "./auth-failures.ts";

export type ClusterAccess = {
  readonly dialler: Dialler;
  readonly proxy: Proxy | null;
  /** Wraps a name resolver so that it records which host name led to each address, and leaves names to a proxy. */
  readonly wrapResolver: (names: NameResolver) => NameResolver;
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
  readonly onFailure: (failureHandler: (error: unknown) => void) => void;
};

export type ClusterAccessOptions = KeySelection & {
  /** The value of the `--cluster` option: the expected cluster key fingerprints, or a file that contains them. */
  readonly cluster: string | null;
  /** True if `cluster` comes from the project file, and therefore cannot override `known_clusters`. */
  readonly isClusterFromProject: boolean;
  /** The URL from `--proxy` or the project file. An empty string overrides `CIRUELA_PROXY`. */
  readonly proxy: string | undefined;
  /** The port for hosts that are given without one. */
  readonly port: number;
  readonly isOneCluster: boolean;
  /**
   * The user's private keys if they are already loaded. If null, they are loaded when a server first requires
   * authentication.
   */
  readonly keys: readonly SigningKey[] | null;
  readonly notify: (notice: TrustNotice, file: string | null) => void;
  readonly warn: (warning: AgentWarning) => void;
};

/**
 * How long after a prompt connections may still fail, because servers are closing those that the prompt kept waiting.
 */
const PROMPT_GRACE_MS = 5_000;
const RETRY_DELAY_MS = 500;
/**
 * Loading keys normally takes a few milliseconds, so if it takes longer than this we assume that the user was prompted.
 */
const PROMPT_THRESHOLD_MS = 300;
/** A query may need one tunnel after another: in plaintext, with TLS, and to the servers that it discovers. */
const SEQUENTIAL_TUNNELS_MAX = 4;

type Environment = Readonly<Record<string, string | undefined>>;

let access: ClusterAccess | null = null;

/** Returns the TLS configuration of this process, or null if none was set up and all connections use plaintext. */
export function currentClusterAccess(): ClusterAccess | null {
  return access;
}

/** Extends the time limit of a query by the time that a proxy, if there is one, may take to open its tunnels. */
export function withTunnelTime(ms: number): number {
  return (access?.proxy ?? null) === null ? ms : ms + SEQUENTIAL_TUNNELS_MAX * TUNNEL_TIMEOUT_MS;
}

/** Sets up TLS for all later connections of this process. Fails if `--cluster` or `CIRUELA_CLUSTER` is invalid. */
export function openClusterAccess(
  options: ClusterAccessOptions,
  environment: Environment,
): Result<null, "usage"> {
  const [name, value] =
    options.cluster === null
      ? (["CIRUELA_CLUSTER", environment["CIRUELA_CLUSTER"] ?? ""] as const)
      : (["--cluster", options.cluster] as const);
  const pinnedKeys =
    value === "" && options.cluster === null ? okResult(null) : loadFingerprints(name, value);
  if (!pinnedKeys.ok) return pinnedKeys;
  const proxyUrl = options.proxy ?? environment["CIRUELA_PROXY"] ?? "";
  const parsedProxy = proxyUrl === "" ? okResult(null) : parseProxyUrl(proxyUrl);
  if (!parsedProxy.ok) return errorResult("usage", `the proxy ${parsedProxy.detail}`);
  const proxy = parsedProxy.value;
  if (proxy === null) recordDirectAccess(environment);
  const file = knownClustersFile(environment);
  const hosts = new Map<Address, string>();
  const keyCache = new Map<boolean, Promise<readonly SigningKey[]>>();
  const loadKeys = async (mayPrompt: boolean): Promise<readonly SigningKey[]> => {
    if (options.keys !== null) return options.keys;
    if (!mayPrompt) return findUnlockedKeys(options, environment);
    const startedAt = performance.now();
    const loading = discoverSigningKeys(options, environment);
    promptFinished = loading.catch(() => {}); // The next TLS session reports the error.
    const { keys, problems } = await loading;
    if (performance.now() - startedAt > PROMPT_THRESHOLD_MS) promptEndedAt = performance.now();
    if (problems.length > 0) throw new KeysWrong(problems.join("; "));
    return keys;
  };
  let failureHandler: Parameters<ClusterAccess["onFailure"]>[0] = () => {};
  let promptEndedAt = 0;
  let promptFinished: Promise<unknown> = Promise.resolve();
  let isKeyRefused = false;
  const printedWarnings = new Set<string>();
  const warn = (warning: AgentWarning): void => {
    if (!printedWarnings.has(warning.message)) options.warn(warning);
    printedWarnings.add(warning.message);
  };
  access = {
    proxy,
    warn,
    isKeyRefused: () => isKeyRefused,
    async wasBlockedByPrompt(since) {
      await promptFinished;
      if (promptEndedAt === 0 || promptEndedAt + PROMPT_GRACE_MS <= since) return false;
      await setTimeout(RETRY_DELAY_MS);
      return true;
    },
    onFailure(next) {
      failureHandler = next;
    },
    wrapResolver: (names) => ({
      resolve(text, done, port) {
        const recordHosts = (addresses: readonly Address[]): void => {
          for (const address of addresses) if (!hosts.has(address)) hosts.set(address, hostOf(text, address));
          done(addresses);
        };
        (proxy === null ? names : resolveAtProxy(names, options.port)).resolve(text, recordHosts, port);
      },
    }),
    dialler: createClientDialler({
      known: readKnownClusters(file),
      named: pinnedKeys.value,
      isNamedByProject: options.isClusterFromProject,
      tunnel: proxy === null ? undefined : createRecordingTunnel(proxy),
      isOneCluster: options.isOneCluster,
      hostOf: (address) => hosts.get(address) ?? address,
      keys(mayPrompt) {
        const found = keyCache.get(mayPrompt) ?? loadKeys(mayPrompt);
        keyCache.set(mayPrompt, found);
        return found;
      },
      notify(notice) {
        isKeyRefused ||= notice.kind === "key_not_allowed";
        recordAuthFailure(notice.host, notice);
        for (const [address, host] of hosts) if (host === notice.host) recordAuthFailure(address, notice);
        options.notify(notice, file);
      },
      onAttempt: recordConnectionAttempt,
      warn,
      failed: (error) => failureHandler(error),
    }),
  };
  return okResult(null);
}

/** The state machines learn only that a connection failed, so record the proxy's reason for the error message. */
function createRecordingTunnel(proxy: Proxy): Tunnel {
  return async (address) => {
    recordTunnelStart(address, proxy.label);
    try {
      const socket = await openTunnel(address, proxy);
      recordTunnelAttempt(address, null);
      return socket;
    } catch (error) {
      recordTunnelAttempt(address, error instanceof Error ? error.message : String(error));
      throw error;
    }
  };
}

/**
 * Returns the host name as the user typed it, with the port of the resolved address. For an IP literal, returns the
 * address.
 */
function hostOf(text: string, address: Address): string {
  const name = isIP(text) === 0 ? text.replace(/:[0-9]+$/, "").toLowerCase() : text;
  if (name.startsWith("[") || isIP(name) !== 0) return address;
  return normaliseAddress(name, splitAddress(address).port);
}

const FINGERPRINT_PATTERN = /SHA256:[A-Za-z0-9+/]{43}/g;

/**
 * Parses `value` as a list of fingerprints, or else as the path of a file that contains some, such as the output of
 * `ciruela-server keygen`.
 */
export function loadFingerprints(name: string, value: string): Result<readonly KeyId[], "usage"> {
  const fingerprints = parseFingerprints(value);
  if (fingerprints !== null) return okResult(fingerprints);
  const advice = "give the fingerprint printed by `ciruela-server keygen`, or a file that contains it";
  if (value === "" || value.startsWith("SHA256:"))
    return errorResult("usage", `${name} ${quoted(value)} is not a fingerprint; ${advice}`);
  const read = readTextFile(value);
  const problem =
    read.kind === "read"
      ? (utf16Problem(value, read.bytes)?.what ?? "contains no fingerprint")
      : read.kind === "wrong"
        ? read.what
        : "no such file";
  const found = read.kind === "read" ? read.bytes.toString("utf8").match(FINGERPRINT_PATTERN) : null;
  if (found === null) return errorResult("usage", `${name} ${quoted(value)}: ${problem}; ${advice}`);
  return okResult(found as readonly string[] as readonly KeyId[]);
}
