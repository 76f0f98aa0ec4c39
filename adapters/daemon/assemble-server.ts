/**
 * Assembles a running server: connects the kernel's state machine to sockets, storage threads, timers and configuration
 * watchers.
 *
 *   UDP bound, datagrams dropped -> recovery -> listening -> stop requested -> stopped
 *                 `-> failed          `-> failed
 *
 * UDP is bound before anything on disk is touched, so that a port conflict is detected first. TCP is opened only after
 * recovery, so that clients and peers never reach a server that does not yet know its images.
 */
import { type Diagnostics, DIAGNOSTICS_ROUTE } from "../../kernel/boundary/status/diagnostics-page.ts";
import type { Event } from "../../kernel/boundary/event.ts";
import type { Features } from "../../kernel/core/features/feature.ts";
import type { Address, MachineId } from "../../kernel/core/model/ids.ts";
import type { LogFieldsOf } from "../../kernel/boundary/log-events.ts";
import type { PeerListUpdate } from "../../kernel/gossip/peer-list.ts";
import type { AuthProof } from "../../kernel/boundary/security-mode.ts";
import {
  type Health,
  type Metric,
  renderFilteredPage,
} from "../../kernel/server/monitoring/status/status.ts";
import { formatAddress, splitAddress } from "../net/address.ts";
import { createClock } from "../runtime/clock.ts";
import { hasherName } from "../crypto/primitives/blake2b.ts";
import { createDigester } from "../crypto/primitives/digester.ts";
import { createCompressor } from "../net/compression/brotli.ts";
import { createDriver } from "../runtime/driver.ts";
import { createStreamServer } from "../runtime/stream-server.ts";
import { createHookRunner } from "./hook-runner.ts";
import { type HttpServer, openHttpServer } from "../net/http/http-server.ts";
import type { RootName } from "../../kernel/storage/io/syscall-types.ts";
import type { Log } from "./monitoring/log.ts";
import { createHostResolver } from "../net/dns/host-lookup.ts";
import { type AccessOptions, clusterKeyHeaders } from "../net/http/access-control.ts";
import { createPageClient } from "../net/http/page-client.ts";
import type { Machine, HttpPort, Tracer } from "../runtime/ports.ts";
import { createProcessStats } from "../process/process-stats.ts";
import { openStorageThreadPool, type StorageThreadPoolOptions } from "../disk/storage-threads.ts";
import { createSealedDatagrams } from "../net/udp/encrypted-datagrams.ts";
import { openUdp } from "../net/udp/socket.ts";
import type { SavedChangeLog } from "./dashboard/change-log-file.ts";
import {
  createDashboardEndpoints,
  withDashboardEndpoints,
  type DashboardEndpointsOptions,
} from "./dashboard/endpoints.ts";
import { createPeerListingCache, LONG_PAGE_BYTES_MAX } from "./dashboard/peer-listing-cache.ts";
import { createRemoteAccessQuery, type RemoteAccessQuery } from "./dashboard/remote-read-access.ts";
import { createPeerPoller, OVERVIEW_BYTES_MAX, type PeerPollerOptions } from "./dashboard/peer-poller.ts";
import { createStatusRelay, type StatusRelayOptions } from "./dashboard/status-relay.ts";
import { createCertificateStore } from "../net/tls/stored-certificate.ts";
import { createKeyring, type Keyring } from "../crypto/auth/keyring.ts";
import { createPeerDialler } from "../net/tls/peer-dialler.ts";
import { createVerifier } from "../crypto/primitives/signature-verifier.ts";
import { createWebSocketLinks } from "../net/websocket/transport.ts";
import { createCantalWatch } from "./watchers/cantal-poller.ts";
import { createFileWatch } from "./watchers/file-watch.ts";
import { createMemoryRelease } from "./lifecycle/memory-release.ts";
import type { LiveConfig, ConfigChanges } from "./watchers/live-config.ts";
import { metricsPage, processMetrics } from "./monitoring/process-metrics.ts";
import { createRefusalReporter } from "./monitoring/refusal-reporter.ts";
import { securityMetrics } from "./monitoring/security-metrics.ts";
import type { ServiceNotifier } from "./lifecycle/systemd-notify.ts";
import { createSpaceWatch } from "./watchers/disk-space-poller.ts";
import { createPeerWatch } from "./watchers/peer-resolver.ts";

const lowerCase = (name: string): string => name.toLowerCase();

const SHUTDOWN_TIMEOUT_MS = 4_000; // Shutdown timeout. Remaining work is abandoned and left to crash recovery.

export type ServeOptions = {
  readonly host: string;
  readonly port: number;
  /** Returns the wall-clock time in milliseconds since the Unix epoch. */
  readonly wall: () => number;
  /** Returns the host names that HTTP requests may use, besides those in the peer list. A reload may change them. */
  readonly names: () => readonly string[];
  /** If true, peers come from the local cantal agent instead of `peers.txt`. */
  readonly cantal: boolean;
  /** If true, datagrams are accepted from addresses that are not in the peer list. */
  readonly acceptUnlisted: boolean;
  readonly connectionsMax: number;
  /** Must equal the kernel's limit of the same name. */
  readonly watchersMax: number;
  /** The protocol extensions that this server supports beyond 0.6.12. */
  readonly features: Features;
  readonly version: string;
  readonly machine: Machine;
  readonly storage: Omit<StorageThreadPoolOptions, "died">;
  /** Returns the kernel's status page for a path, or null if there is none. */
  readonly page: (path: string) => unknown;
  /** Returns the addresses of the peers that this server has seen. */
  readonly peerAddresses: () => readonly Address[];
  readonly metrics: () => readonly Metric[];
  /** Returns the response of the health check endpoint at a path, or null if there is none. */
  readonly health: (path: string) => Health | null;
  /** Data sources for the dashboard. */
  readonly dashboard: Pick<DashboardEndpointsOptions, "overview" | "paths"> &
    Pick<PeerPollerOptions, "run" | "lastHeard">;
  readonly changeLog: SavedChangeLog;
  /** Reports state changes to systemd. */
  readonly notifyServiceManager: ServiceNotifier;
  readonly db: RootName;
  readonly files: LiveConfig;
  /** If absent, the server runs in open mode, without TLS. */
  readonly keyring?: Keyring;
  /**
   * Authorisation rules for authenticated connections. If absent, cluster members may do everything and users nothing.
   */
  readonly access?: Pick<AccessOptions, "mayOpen" | "pageFor">;
  /**
   * Returns the request to send to peers to find out whether a user may see a status page, or null if this server can
   * decide alone.
   */
  readonly remoteQueryFor?: (proof: AuthProof, target: string) => Parameters<RemoteAccessQuery>[0] | null;
  /** If absent, the server does not relay status pages for clients. */
  readonly statusRelay?: Pick<StatusRelayOptions, "plan"> & { readonly machine: MachineId };
  /** Returns true if the server at an address is known to support TLS. */
  readonly speaksTls?: (address: Address) => boolean;
  readonly log: Log;
  /** Fields for the `listening` log event. */
  readonly logFields: Omit<LogFieldsOf<"listening">, "address">;
};

export type RunningServer = {
  /** Requests a clean shutdown. `ended` resolves when it is complete. */
  stop(): void;
  reload(): void;
  /** Resolves when the server has stopped or failed. A failure has already been logged. */
  readonly ended: Promise<ServerOutcome>;
};

export type ServerOutcome =
  { readonly kind: "stopped" } | { readonly kind: "failed"; readonly code: string; readonly detail: string };

/** Starts the server. Rejects with the operating system's error if the address cannot be bound. */
export async function serve(options: ServeOptions): Promise<RunningServer> {
  const { log, machine, host, keyring = createKeyring() } = options;
  let state: "starting" | "running" | "ending" = "starting";
  let http: HttpServer | null = null;
  let isStopping = false;
  let peerAddresses: ReadonlySet<Address> = new Set();
  let peerHosts: ReadonlySet<string> = new Set();
  const isPeer = (peerHost: string): boolean => peerHosts.has(peerHost);
  let resolveEnded: ((outcome: ServerOutcome) => void) | null = null;
  const ended = new Promise<ServerOutcome>((resolve) => {
    resolveEnded = resolve;
  });

  const udp = await openUdp({
    host,
    port: options.port,
    peers: options.acceptUnlisted ? undefined : () => peerAddresses,
    receive(from, bytes) {
      const event = state === "running" ? datagrams.receive(from, bytes) : null;
      if (event !== null) feed(event);
    },
  });
  const datagrams = createSealedDatagrams(keyring, {
    send(to, bytes) {
      if (state !== "ending") udp.send(to, bytes);
    },
  });
  const storage = await openStorageThreadPool({
    ...options.storage,
    died(error) {
      throw error; // Crash, because that thread's requests would never complete.
    },
  });
  const clock = createClock(options.wall);
  const hooks = createHookRunner(`${options.db}/hook-runs`);
  const names = createHostResolver({ port: options.port });
  const stats = createProcessStats();
  const memory = createMemoryRelease();
  const mono = (): number => performance.now();
  const dialler = createPeerDialler(keyring);
  const verifier = createVerifier();
  const reportRefusal = createRefusalReporter(feed, mono);
  const links = createWebSocketLinks({
    localHost: host,
    connectionsMax: options.connectionsMax,
    watchersMax: options.watchersMax,
    isPeer,
    features: options.features,
    dialler,
    headersFor: (proof) => clusterKeyHeaders(proof, keyring),
    events: {
      arriving: (conn) => streams.receive({ kind: "arriving", conn }),
      open: (conn, address, side, offer, proof) =>
        streams.receive({
          kind: "conn_open",
          conn,
          address,
          side,
          offer,
          ...(proof === null ? {} : { proof }),
        }),
      frame(conn, bytes) {
        memory.onFrame(bytes.length);
        streams.receive({ kind: "frame", conn, bytes });
      },
      closed: (conn, why) => streams.receive({ kind: "conn_closed", conn, why }),
      refused: (refusal) => reportRefusal("websocket", refusal),
    },
  });
  const streams = createStreamServer(options.features, {
    sockets: links,
    feed,
    peers: options.peerAddresses,
    reserveStreams: (conn, count) => links.reserveStreams(conn, count),
    getPage(conn, ...request) {
      const socket = links.socketOf(conn);
      if (socket !== null) http?.getStreamPage(socket, ...request);
    },
  });
  keyring.onChange(() => streams.announceKeys(keyring.now().keys.map(({ id }) => id)));
  const hasher = await hasherName();
  const driver = createDriver(machine, {
    clock,
    datagrams,
    links: streams.links,
    storage,
    digester: await createDigester(),
    compressor: createCompressor(),
    hooks,
    verifier,
    names,
    pages: createPageClient({ localHost: host, dialler }),
    tracer: traceTo([options.changeLog, log]),
    ready: () => void listen(),
    measureSpace: () => space.measure(),
    failed: (code, detail) => void close({ kind: "failed", code, detail }),
    stopped: () => void close({ kind: "stopped" }),
  });
  /**
   * Wraps an HTTP client to use TLS for peers that support it. The kernel makes this choice itself for its own
   * requests.
   */
  const withTlsChoice = (pages: HttpPort): HttpPort => ({
    get: (address, path, done) => pages.get(address, path, done, options.speaksTls?.(address)),
  });
  const relay = createPeerPoller({
    pages: withTlsChoice(
      createPageClient({ localHost: host, bytesMax: OVERVIEW_BYTES_MAX, keepAlive: true, dialler }),
    ),
    wall: options.wall,
    mono,
    run: options.dashboard.run,
    lastHeard: options.dashboard.lastHeard,
  });
  const longPages = createPeerListingCache({
    pages: withTlsChoice(createPageClient({ localHost: host, bytesMax: LONG_PAGE_BYTES_MAX, dialler })),
    isListed: (address) => relay.isListed(address),
    mono,
  });
  const queryPeers = createRemoteAccessQuery(
    createPageClient({ localHost: host, bytesMax: OVERVIEW_BYTES_MAX, dialler }),
    mono,
  );
  const readElsewhere: NonNullable<AccessOptions["readElsewhere"]> = (proof, target, done) => {
    const query = options.remoteQueryFor?.(proof, target) ?? null;
    if (query === null) done([]);
    else queryPeers(query, done);
  };
  const dashboard = createDashboardEndpoints({
    ...options.dashboard,
    changeLog: options.changeLog,
    relay,
    longPages,
    version: options.version,
  });
  const watchOptions = { port: options.port, mono, resolved: onPeersResolved };
  const cantal = options.cantal
    ? createCantalWatch({ ...watchOptions, pages: createPageClient({ localHost: "0.0.0.0" }) })
    : null;
  const peers = options.cantal ? null : createPeerWatch({ ...watchOptions, names });
  const space = createSpaceWatch({
    db: options.db,
    roots: options.files.roots,
    versionsRootOf: options.files.versionsRootOf,
    onMeasured: (volumes) => feed({ kind: "space", places: volumes }),
  });
  let files = createFileWatch(options.files.watchedDirectories(), pollConfig);
  let reloadRequested = false;
  let listedNames: readonly string[] = [];
  let ownNames: ReadonlySet<string> = new Set();
  const certificate = createCertificateStore(options.db, options.wall);

  function feed(event: Event): void {
    if (state !== "ending") driver.feed(event); // Once shutdown has begun, the adapters are closed.
  }

  function pollConfig(): void {
    if (state !== "ending") applyConfigChanges(options.files.poll(log));
  }

  function applyConfigChanges({ events, peers: entries }: ConfigChanges): void {
    for (const event of events) feed(event);
    // Measure free disk space now, because uploads to a newly configured directory have no space limit until the first
    // measurement.
    if (events.some(({ kind }) => kind === "config_changed")) space.measure();
    if (entries !== null) {
      peers?.replace(entries);
      listedNames = entries.map(({ host: name }) => name);
    }
    ownNames = new Set([...options.names(), ...listedNames].map(lowerCase));
  }

  function onPeersResolved(update: PeerListUpdate): void {
    peerAddresses = new Set(update.peers.map(({ address }) => address));
    peerHosts = new Set(Array.from(peerAddresses, (address) => splitAddress(address).host));
    relay.replace(update.peers);
    feed({ kind: "peers_resolved", ...update });
  }

  /**
   * Reloads the configuration. A reload that is requested during start-up is deferred until the server is listening.
   */
  function reload(): void {
    reloadRequested = state === "starting";
    if (state !== "running") return;
    options.notifyServiceManager("reloading");
    applyConfigChanges(options.files.reload(log));
    files.close();
    files = createFileWatch(options.files.watchedDirectories(), pollConfig);
    options.notifyServiceManager("ready");
  }

  async function listen(): Promise<void> {
    options.files.onDatabaseLocked();
    try {
      const opened = await openHttpServer({
        host,
        port: options.port,
        version: options.version,
        wall: options.wall,
        isPeer,
        ownNames: () => ownNames,
        page: (target) => renderFilteredPage(target, (path) => dashboard.page(path) ?? pageWithStats(path)),
        health: options.health,
        document: (target, accept) => dashboard.document(target, accept),
        pageFailed: (path, error) => log.trace("page_failed", { path, error: String(error) }),
        upgrade: (request, socket, head, slot, proof) => links.upgrade(request, socket, head, slot, proof),
        refused: (refusal) => reportRefusal("tcp", refusal),
        access: { keyring, verifier, readElsewhere, ...options.access },
        certificate,
        ...(options.statusRelay === undefined ? {} : { relay: relayForClients(options.statusRelay) }),
      });
      if (state === "ending" || isStopping) {
        await opened.close();
        return;
      }
      http = opened;
      state = "running";
      log.trace("listening", { address: opened.address, ...options.logFields });
      options.notifyServiceManager("ready");
      if (reloadRequested) reload();
    } catch (error) {
      const detail = error instanceof Error ? error.message : String(error);
      log.trace("start_failed", { code: "listen", detail });
      await close({ kind: "failed", code: "listen", detail });
    }
  }

  function relayForClients({ machine: id, plan }: NonNullable<ServeOptions["statusRelay"]>) {
    const limits = { localHost: host, bytesMax: LONG_PAGE_BYTES_MAX };
    const forward = createStatusRelay({
      plan,
      anonymous: createPageClient(limits),
      // Always use TLS for a request made on a user's behalf. It must not fall back to plaintext if the cluster key is
      // removed in the meantime.
      authenticated: createPageClient({ ...limits, dialler: { ...dialler, wantsTls: () => true } }),
      ownAddress: () => http?.address ?? formatAddress(host, options.port),
    });
    return { machine: id, forward };
  }

  function pageWithStats(path: string): unknown {
    if (path === "/metrics") {
      const tlsMetrics = securityMetrics(keyring.now(), certificate.currentPem());
      return metricsPage([...options.metrics(), ...tlsMetrics, ...processMetrics(options.version)]);
    }
    const page = options.page(path);
    if (path === "/") return withDashboardEndpoints(page);
    if (typeof page !== "object" || page === null) return page;
    if (path === DIAGNOSTICS_ROUTE) {
      const directories = Object.entries((page as Diagnostics).directories).map(([key, each]) => {
        const faults = options.files.hookErrors(key);
        return [key, { ...each, hook_errors: faults.map(({ what }) => what), hook_faults: faults }] as const;
      });
      return { ...page, directories: Object.fromEntries(directories), version: options.version, hasher };
    }
    if (path !== "/status/") return page;
    return { ...page, version: options.version, process: stats.process(), threads: stats.threads() };
  }

  async function close(outcome: ServerOutcome): Promise<void> {
    if (state === "ending") return;
    state = "ending";
    files.close();
    peers?.close();
    cantal?.close();
    space.close();
    hooks.close();
    stats.close();
    relay.close();
    memory.close();
    links.closeAll();
    await Promise.all([http?.close(), udp.close(), storage.close(), options.changeLog.save()]);
    clock.close();
    resolveEnded?.(outcome);
  }

  pollConfig();
  feed({ kind: "wake" });

  return {
    ended,
    reload,
    stop() {
      if (state === "ending" || isStopping) return;
      isStopping = true;
      log.trace("stopping", {});
      options.notifyServiceManager("stopping");
      http?.stopListening();
      const graceMs = links.closeGraceMs();
      if (graceMs === 0) stopMachine();
      else setTimeout(stopMachine, graceMs);
    },
  };

  /**
   * Stops the kernel, closing all connections. The caller first waits out `closeGraceMs`, because a 0.6.12 client crashes on
   * an early close.
   */
  function stopMachine(): void {
    const shutdownTimer = setTimeout(() => {
      log.trace("stop_cut", { after_ms: SHUTDOWN_TIMEOUT_MS });
      void close({ kind: "stopped" });
    }, SHUTDOWN_TIMEOUT_MS);
    shutdownTimer.unref();
    feed({ kind: "stop" });
  }
}

function traceTo(tracers: readonly Tracer[]): Tracer {
  return {
    trace(traceEvent, fields) {
      for (const each of tracers) each.trace(traceEvent, fields);
    },
  };
}
