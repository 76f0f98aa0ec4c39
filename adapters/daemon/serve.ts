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
import type { Event } from "../../kernel/event.ts";
import type { Features } from "../../kernel/features/feature.ts";
import type { Address, MachineId } from "../../kernel/ids.ts";
import type { FieldsOf } from "../../kernel/log-events.ts";
import type { PeerNews } from "../../kernel/peer-list.ts";
import type { Proof } from "../../kernel/security.ts";
import { type Health, type Metric, narrowedPage } from "../../kernel/status.ts";
import { formatAddress, splitAddress } from "../net/address.ts";
import { createClock } from "../clock.ts";
import { createDigester } from "../digester.ts";
import { createDriver } from "../driver.ts";
import { createHookRunner } from "../hooks/runner.ts";
import { type HttpServer, openHttpServer } from "../net/http-server.ts";
import type { RootName } from "../../kernel/storage/call.ts";
import type { Log } from "../log.ts";
import { createNames } from "../net/names.ts";
import { type AccessOptions, headersFor } from "../net/access.ts";
import { createPages } from "../net/pages.ts";
import type { Machine, Pages, Tracer } from "../port.ts";
import { createProcessStats } from "../process-stats.ts";
import type { ThreadStart } from "../disk/storage-message.ts";
import { openStorageThreads } from "../disk/storage-threads.ts";
import { createSealedDatagrams } from "../net/sealed-datagrams.ts";
import { openUdp } from "../net/udp.ts";
import type { SavedChangeLog } from "../page/change-log-file.ts";
import { createPeoplePages, withPeoplePages, type PeoplePagesOptions } from "../page/pages.ts";
import { createLongPages, LONG_PAGE_BYTES_MAX } from "../page/long-pages.ts";
import { createReadElsewhere, type ReadElsewhere } from "../page/read-elsewhere.ts";
import { createRelay, PAGE_BYTES_MAX, type RelayOptions } from "../page/relay.ts";
import { createStatusRelay, type StatusRelayOptions } from "../page/status-relay.ts";
import { keepCertificate } from "../trust/kept-certificate.ts";
import { createKeyring, type Keyring } from "../trust/keyring.ts";
import { createPeerDialler } from "../trust/peer-dialler.ts";
import { createVerifier } from "../verifier.ts";
import { createWebSocketLinks } from "../net/websocket.ts";
import { createCantalWatch } from "./cantal-watch.ts";
import { createFileWatch } from "./file-watch.ts";
import { createMemoryRelease } from "./memory-release.ts";
import type { LiveFolder, Look } from "./live-folder.ts";
import { metricsPage, processMetrics } from "./process-metrics.ts";
import { securityMetrics } from "./security-metrics.ts";
import type { TellManager } from "./service-manager.ts";
import { createSpaceWatch } from "./space-watch.ts";
import { createPeerWatch } from "./peer-watch.ts";

const lowerCase = (name: string): string => name.toLowerCase();

const STOP_MS = 4_000; // Shutdown timeout. Remaining work is abandoned and left to crash recovery.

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
  /** The protocol extensions that this server supports beyond 0.6.12. */
  readonly features: Features;
  readonly version: string;
  readonly machine: Machine;
  readonly storage: ThreadStart & { readonly threads: number };
  /** Returns the kernel's status page for a path, or null if there is none. */
  readonly page: (path: string) => unknown;
  readonly metrics: () => readonly Metric[];
  /** Returns the response of the health check endpoint at a path, or null if there is none. */
  readonly health: (path: string) => Health | null;
  /** Data sources for the dashboard. */
  readonly dashboard: Pick<PeoplePagesOptions, "overview" | "paths"> & Pick<RelayOptions, "run" | "lastHeard">;
  readonly changeLog: SavedChangeLog;
  /** Reports state changes to systemd. */
  readonly notifyServiceManager: TellManager;
  readonly db: RootName;
  readonly files: LiveFolder;
  /** If absent, the server runs in open mode, without TLS. */
  readonly keyring?: Keyring;
  /**
   * Authorisation rules for authenticated connections. If absent, cluster members may do everything and users nothing.
   */
  readonly access?: Pick<AccessOptions, "mayOpen" | "pageFor">;
  /** Returns the query that peers must answer before a user may see a status page, or null if none is needed. */
  readonly remoteQueryFor?: (proof: Proof, target: string) => Parameters<ReadElsewhere>[0] | null;
  /** If absent, the server does not relay status pages for clients. */
  readonly statusRelay?: Pick<StatusRelayOptions, "plan"> & { readonly machine: MachineId };
  /** Returns true if the server at an address is known to support TLS. */
  readonly speaksTls?: (address: Address) => boolean;
  readonly log: Log;
  /** Fields for the `listening` log event. */
  readonly logFields: Omit<FieldsOf<"listening">, "address">;
};

export type Server = {
  /** Requests a clean shutdown. `ended` resolves when it is complete. */
  stop(): void;
  reload(): void;
  /** Resolves when the server has stopped or failed. A failure has already been logged. */
  readonly ended: Promise<Ending>;
};

export type Ending =
  | { readonly kind: "stopped" }
  | { readonly kind: "failed"; readonly code: string; readonly detail: string };

/** Starts the server. Rejects with the operating system's error if the address cannot be bound. */
export async function serve(options: ServeOptions): Promise<Server> {
  const { log, machine, host, keyring = createKeyring() } = options;
  let state: "starting" | "running" | "ending" = "starting";
  let http: HttpServer | null = null;
  let isStopping = false;
  let peerAddresses: ReadonlySet<Address> = new Set();
  let peerHosts: ReadonlySet<string> = new Set();
  const isPeer = (listed: string): boolean => peerHosts.has(listed);
  let end: ((ending: Ending) => void) | null = null;
  const ended = new Promise<Ending>((resolve) => {
    end = resolve;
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
  const storage = await openStorageThreads({
    ...options.storage,
    died(error) {
      throw error; // Crash, because that thread's requests would never complete.
    },
  });
  const clock = createClock(options.wall);
  const hooks = createHookRunner();
  const names = createNames({ port: options.port });
  const stats = createProcessStats();
  const memory = createMemoryRelease();
  const dialler = createPeerDialler(keyring);
  const verifier = createVerifier();
  const links = createWebSocketLinks({
    localHost: host,
    connectionsMax: options.connectionsMax,
    isPeer,
    features: options.features,
    dialler,
    headersFor: (proof) => headersFor(proof, keyring),
    events: {
      open: (conn, address, side, offer, proof) =>
        feed({ kind: "conn_open", conn, address, side, offer, ...(proof === null ? {} : { proof }) }),
      frame: (conn, bytes) => feed({ kind: "frame", conn, bytes }),
      closed: (conn, why) => feed({ kind: "conn_closed", conn, why }),
    },
  });
  const driver = createDriver(machine, {
    clock,
    datagrams,
    links,
    storage,
    digester: await createDigester(),
    hooks,
    verifier,
    names,
    pages: createPages({ localHost: host, dialler }),
    tracer: traceTo([options.changeLog, log]),
    ready: () => void listen(),
    settleMode: (mode) => tell({ events: options.files.adoptMode(mode, log), peers: null }),
    measureSpace: () => space.measure(),
    failed: (code, detail) => void close({ kind: "failed", code, detail }),
    stopped: () => void close({ kind: "stopped" }),
  });
  /**
   * Wraps an HTTP client to use TLS for peers that support it. The kernel makes this choice itself for its own
   * requests.
   */
  const securely = (pages: Pages): Pages => ({
    get: (address, path, done) => pages.get(address, path, done, options.speaksTls?.(address)),
  });
  const relay = createRelay({
    pages: securely(createPages({ localHost: host, bytesMax: PAGE_BYTES_MAX, keepAlive: true, dialler })),
    wall: options.wall,
    mono: () => performance.now(),
    run: options.dashboard.run,
    lastHeard: options.dashboard.lastHeard,
  });
  const longPages = createLongPages({
    pages: securely(createPages({ localHost: host, bytesMax: LONG_PAGE_BYTES_MAX, dialler })),
    isListed: (address) => relay.isListed(address),
    mono: () => performance.now(),
  });
  const askOthers = createReadElsewhere(
    createPages({ localHost: host, bytesMax: PAGE_BYTES_MAX, dialler }),
    () => performance.now(),
  );
  const readElsewhere: NonNullable<AccessOptions["readElsewhere"]> = (proof, target, done) => {
    const question = options.remoteQueryFor?.(proof, target) ?? null;
    if (question === null) done([]);
    else askOthers(question, done);
  };
  const people = createPeoplePages({
    ...options.dashboard,
    changeLog: options.changeLog,
    relay,
    longPages,
    version: options.version,
  });
  const cantal = !options.cantal
    ? null
    : createCantalWatch({
        pages: createPages({ localHost: "0.0.0.0" }),
        port: options.port,
        mono: () => performance.now(),
        resolved: listed,
      });
  const peers = options.cantal
    ? null
    : createPeerWatch({
        names,
        port: options.port,
        mono: () => performance.now(),
        resolved: listed,
      });
  const space = createSpaceWatch({
    db: options.db,
    roots: options.files.roots,
    onMeasured: (places) => feed({ kind: "space", places }),
  });
  let files = createFileWatch(options.files.watchedDirectories(), look);
  let reloadAsked = false;
  let listedNames: readonly string[] = [];
  let ownNames: ReadonlySet<string> = new Set();
  const certificate = keepCertificate(options.db, options.wall);

  function feed(event: Event): void {
    if (state !== "ending") driver.feed(event); // Once shutdown has begun, the adapters are closed.
  }

  function look(): void {
    if (state !== "ending") tell(options.files.poll(log));
  }

  function tell({ events, peers: entries }: Look): void {
    for (const event of events) feed(event);
    // Measure free space now, because uploads to a new directory are not limited until it is known.
    if (events.some(({ kind }) => kind === "config_changed")) space.measure();
    if (entries !== null) {
      peers?.replace(entries);
      listedNames = entries.map(({ host: name }) => name);
    }
    ownNames = new Set([...options.names(), ...listedNames].map(lowerCase));
  }

  function listed(news: PeerNews): void {
    peerAddresses = new Set(news.peers.map(({ address }) => address));
    peerHosts = new Set(Array.from(peerAddresses, (address) => splitAddress(address).host));
    relay.replace(news.peers);
    feed({ kind: "peers_resolved", ...news });
  }

  /**
   * Reloads the configuration. A reload that is requested during start-up is deferred until the server is listening.
   */
  function reload(): void {
    reloadAsked = state === "starting";
    if (state !== "running") return;
    options.notifyServiceManager("reloading");
    tell(options.files.reload(log));
    files.close();
    files = createFileWatch(options.files.watchedDirectories(), look);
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
        page: (target) => narrowedPage(target, (path) => people.page(path) ?? pageWithStats(path)),
        health: options.health,
        document: (target, accept) => people.document(target, accept),
        pageFailed: (path, error) => log.trace("page_failed", { path, error: String(error) }),
        upgrade: (request, socket, head, heard, proof) => links.upgrade(request, socket, head, heard, proof),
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
      if (reloadAsked) reload();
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
      anonymous: createPages(limits),
      // Always use TLS: a delegated request must not fall back to plaintext if the key is removed meanwhile.
      authenticated: createPages({ ...limits, dialler: { ...dialler, wantsTls: () => true } }),
      ownAddress: () => http?.address ?? formatAddress(host, options.port),
    });
    return { machine: id, forward };
  }

  function pageWithStats(path: string): unknown {
    if (path === "/metrics") {
      const ofTls = securityMetrics(keyring.now(), certificate.currentPem());
      return metricsPage([...options.metrics(), ...ofTls, ...processMetrics(options.version)]);
    }
    const page = options.page(path);
    if (path === "/") return withPeoplePages(page);
    if (path !== "/status/" || typeof page !== "object" || page === null) return page;
    return { ...page, version: options.version, process: stats.process(), threads: stats.threads() };
  }

  async function close(ending: Ending): Promise<void> {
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
    end?.(ending);
  }

  look();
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
      const youngMs = links.closeGraceMs();
      if (youngMs === 0) stopMachine();
      else setTimeout(stopMachine, youngMs);
    },
  };

  /**
   * Stops the kernel, closing all connections. The caller first waits out `closeGraceMs`, because a 0.6.12 client crashes on
   * an early close.
   */
  function stopMachine(): void {
    const cut = setTimeout(() => {
      log.trace("stop_cut", { after_ms: STOP_MS });
      void close({ kind: "stopped" });
    }, STOP_MS);
    cut.unref();
    feed({ kind: "stop" });
  }
}

function traceTo(tracers: readonly Tracer[]): Tracer {
  return {
    trace(mark, fields) {
      for (const each of tracers) each.trace(mark, fields);
    },
  };
}
