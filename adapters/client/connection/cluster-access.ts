/**
 * How a command, or one operation of the library, connects to servers: which cluster keys it trusts, which private keys
 * authenticate the user, and which proxy it uses. Every socket of the client is opened through such an object.
 */
import { setMaxListeners } from "node:events";
import { isIP } from "node:net";
import { setTimeout } from "node:timers/promises";
import type { NameQuery } from "../../../kernel/client/pool/state.ts";
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { KeyId } from "../../../kernel/boundary/security-mode.ts";
import { type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import { readTextFile, utf16Problem } from "../../config/text-file.ts";
import { discoverSigningKeys, findUnlockedKeys } from "../../crypto/ssh-keys/key-discovery.ts";
import { type KeySelection, KeysWrong, type SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { AgentWarning } from "../../crypto/ssh-keys/key-signer.ts";
import { splitAddress, normaliseAddress } from "../../net/address.ts";
import type { NameResolver } from "../../runtime/ports.ts";
import { createClientDialler } from "../../net/tls/client-dialler.ts";
import type { Dialler } from "../../net/tls/dialler.ts";
import {
  knownClustersFile,
  parseFingerprints,
  readKnownClusters,
  type KnownClusters,
} from "../../net/tls/known-clusters.ts";
import { parseProxyUrl, type Proxy } from "../../net/proxy/proxy-url.ts";
import { openTunnel, resolveAtProxy, type Tunnel, TUNNEL_TIMEOUT_MS } from "../../net/proxy/tunnel.ts";
import { isCiJob } from "../../process/platform.ts";
import { quoted } from "../report/text-formatting.ts";
import { type TlsNoticeMessage, formatTlsNotice } from "../report/notices/tls-notices.ts";
import { createHostResolver } from "../../net/dns/host-lookup.ts";
import { ClientPool } from "./client-pool.ts";
import { ConnectionDiagnostics } from "./diagnostics.ts";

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
  /** The content of `known_clusters`. By default, the file is read. */
  readonly known?: KnownClusters;
  /**
   * The user's private keys if they are already loaded. If null, they are loaded when a server first requires
   * authentication.
   */
  readonly keys: readonly SigningKey[] | null;
  readonly notify: (notice: TlsNoticeMessage) => void;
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

export class ClusterAccess {
  /** The start of the command or the call that owns this object, in Unix milliseconds. */
  readonly startedAt: number;
  readonly diagnostics = new ConnectionDiagnostics();
  readonly pool: ClientPool;
  /** Closes the sockets in use, and makes all running and later work fail with the signal's reason. */
  readonly signal: AbortSignal;
  /** The port for hosts that are given without one. */
  port: number;
  /** Opens TLS sessions and tunnels. It is absent until `configure` is called, and all connections then use plaintext. */
  dialler: Dialler | undefined;
  proxy: Proxy | null = null;
  /** Receives the fatal errors that occur while loading or using the user's keys. */
  onFailure: (error: unknown) => void = () => {};
  /** Reports an ssh-agent warning, unless the same warning was already reported. */
  warn: (warning: AgentWarning) => void = () => {};
  /** The host name that led to each address. */
  readonly #hosts = new Map<Address, string>();
  #resolver: NameResolver | null = null;
  #mayProxyPrompt = false;
  #promptEndedAt = 0;
  #promptFinished: Promise<unknown> = Promise.resolve();

  constructor(
    port: number,
    signal = new AbortController().signal,
    startedAt = Date.now(),
    pool = new ClientPool(),
  ) {
    this.pool = pool;
    this.startedAt = startedAt;
    this.port = port;
    this.signal = signal;
    setMaxListeners(0, signal); // Each socket adds a listener.
  }

  /** Looks up a host name, or leaves it to the proxy if there is one. Only the pool calls this. */
  lookUp({ name, port = this.port }: NameQuery, done: (addresses: readonly Address[]) => void): void {
    const endLookup = this.pool.beginLookup();
    const local = (this.#resolver ??= createHostResolver({ port: this.port }));
    const resolver = this.proxy === null ? local : resolveAtProxy(local, this.port);
    resolver.resolve(name, (addresses) => (endLookup(), done(addresses)), port);
  }

  /** Records the name by which the user or a server refers to these addresses, as `known_clusters` needs it. */
  recordHost(name: string, addresses: readonly Address[]): void {
    for (const address of addresses)
      if (!this.#hosts.has(address)) this.#hosts.set(address, hostOf(name, address));
  }

  /** Extends the time limit of a query by the time that a proxy, if there is one, may take to open its tunnels. */
  withTunnelTime(ms: number): number {
    return this.proxy === null ? ms : ms + SEQUENTIAL_TUNNELS_MAX * TUNNEL_TIMEOUT_MS;
  }

  /**
   * Returns true if a prompt may have made this process miss server responses since `since`, a `performance.now()`
   * time. If a prompt is still open, waits for the user first.
   */
  async wasBlockedByPrompt(since: number): Promise<boolean> {
    await this.#promptFinished;
    if (this.#promptEndedAt === 0 || this.#promptEndedAt + PROMPT_GRACE_MS <= since) return false;
    await setTimeout(RETRY_DELAY_MS);
    return true;
  }

  /** Sets up TLS and the proxy for all later connections. Fails if the cluster key or the proxy is invalid. */
  configure(options: ClusterAccessOptions, environment: Environment): Result<null, "usage"> {
    const { diagnostics, signal } = this;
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
    if (proxy === null) diagnostics.recordDirectAccess(environment);
    const { known = readKnownClusters(knownClustersFile(environment)) } = options;
    const keyCache = new Map<boolean, Promise<readonly SigningKey[]>>();
    const warnings = new Set<string>();
    this.port = options.port;
    this.proxy = proxy;
    this.warn = (warning) => {
      if (!warnings.has(warning.message)) options.warn(warning);
      warnings.add(warning.message);
    };
    this.dialler = createClientDialler({
      known,
      signal,
      named: pinnedKeys.value,
      trustsOnFirstUse: !isCiJob(environment),
      isNamedByProject: options.isClusterFromProject,
      tunnel: proxy === null ? undefined : (address) => this.#openTunnel(address, proxy),
      isOneCluster: options.isOneCluster,
      hostOf: (address) => this.#hosts.get(address) ?? address,
      keys: (mayPrompt) => {
        const found = keyCache.get(mayPrompt) ?? this.#loadKeys(options, environment, mayPrompt);
        keyCache.set(mayPrompt, found);
        return found;
      },
      notify: (notice) => {
        diagnostics.recordNotice(notice.host, notice);
        for (const [address, host] of this.#hosts)
          if (host === notice.host) diagnostics.recordNotice(address, notice);
        options.notify(formatTlsNotice(notice, known.file));
      },
      onAttempt: (address, failure) => diagnostics.recordAttempt(address, failure),
      warn: this.warn,
      failed: (error) => this.onFailure(error),
    });
    return okResult(null);
  }

  /** Lets an SSH proxy prompt the user, and logs in before any deadline runs. The first tunnel reports a failure. */
  async logInToProxy(): Promise<void> {
    const { proxy } = this;
    if (proxy?.kind !== "ssh") return;
    this.#mayProxyPrompt = true;
    const { CAN_SHARE_LOGIN, sharedLogin } = await import("../../net/proxy/ssh-login.ts");
    if (CAN_SHARE_LOGIN) await sharedLogin(proxy, true).catch(() => {});
  }

  async #loadKeys(
    options: ClusterAccessOptions,
    environment: Environment,
    mayPrompt: boolean,
  ): Promise<readonly SigningKey[]> {
    if (options.keys !== null) return options.keys;
    if (!mayPrompt) return findUnlockedKeys(options, environment);
    const startedAt = performance.now();
    const loading = discoverSigningKeys(options, environment);
    this.#promptFinished = loading.catch(() => {}); // The next TLS session reports the error.
    const { keys, problems } = await loading;
    if (performance.now() - startedAt > PROMPT_THRESHOLD_MS) this.#promptEndedAt = performance.now();
    if (problems.length > 0) throw new KeysWrong(problems.join("; "));
    return keys;
  }

  async #openTunnel(address: Address, proxy: Proxy): ReturnType<Tunnel> {
    this.diagnostics.recordTunnelStart(address, proxy.label);
    try {
      const socket = await openTunnel(address, proxy, this.signal, this.#mayProxyPrompt);
      this.diagnostics.recordTunnelAttempt(address, null);
      return socket;
    } catch (error) {
      this.diagnostics.recordTunnelAttempt(address, error instanceof Error ? error.message : String(error));
      throw error;
    }
  }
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
