/**
 * Runs the server as a process: creates the kernel node, connects it to the I/O adapters (`assemble-server.ts`), handles signals
 * and crashes, and chooses the exit status.
 */
import { randomBytes } from "node:crypto";
import { availableParallelism, hostname } from "node:os";
import { join } from "node:path";
import type { Config } from "../../kernel/boundary/config.ts";
import {
  createNode,
  mayConnect,
  authorisePageRequest,
  requiresTls,
  step,
  wakeAt,
} from "../../kernel/server/dispatch/step.ts";
import {
  lastSeenWallTime,
  overviewOf,
  pathsAfter,
} from "../../kernel/server/monitoring/status/dashboard-data.ts";
import { describeOsError, errnoOf, osErrorName } from "../process/io/os-error.ts";
import { probeHealth } from "./monitoring/health-probes.ts";
import { openKnownKeys } from "./monitoring/known-keys.ts";
import { withVersionSigners } from "./monitoring/version-signers.ts";
import {
  formatHealthSummary,
  keysAcceptedFromPeers,
  metricsOf,
  peerAddressesOf,
  planRelay,
  authorisationQueryFor,
  statusPage,
} from "../../kernel/server/monitoring/status/status.ts";
import { now } from "../runtime/clock.ts";
import { createLineSink } from "../process/io/line-sink.ts";
import { limitServerHeapGrowth } from "../process/v8-flags.ts";
import { createLog, logLevel } from "./monitoring/log.ts";
import { openChangeLog } from "./dashboard/change-log-file.ts";
import { type Recording, openRecording } from "./recording/triggers.ts";
import type { Keyring } from "../crypto/auth/keyring.ts";
import { isThreadRefused } from "../disk/storage-threads.ts";
import { type RunningServer, serve, type ServeOptions, type ServerOutcome } from "./assemble-server.ts";
import { restrictLockFile } from "./lifecycle/database-directory.ts";
import { createServiceNotifier } from "./lifecycle/systemd-notify.ts";
import type { OnHangup } from "./lifecycle/signals.ts";

/** Exit statuses from sysexits(3). `docs/reference/cli.md` has the full table. */
export const EXIT = { ok: 0, usage: 64, software: 70, io: 74, tryAgain: 75, config: 78 } as const;

const STDERR = 2;
const UMASK = 0o022; // Deployed files must be readable by other users.
const THREADS_MIN = 2; // One thread for short requests and one for long ones.

/** The settings that are passed on to `serve` unchanged. */
type ServeSettings = Pick<
  ServeOptions,
  "host" | "db" | "connectionsMax" | "cantal" | "wall" | "version" | "files"
>;

export type DaemonSettings = ServeSettings & {
  readonly config: Config;
  readonly concurrentFlushes: number;
  /** Maximum number of storage threads. A machine with few CPUs uses fewer. */
  readonly diskThreads: number;
  readonly logMachineId: boolean;
  /** Non-fatal configuration warnings to log at start-up. */
  readonly warnings: readonly string[];
  /** The current cluster keys and certificate, updated when their files change. */
  readonly keyring: Keyring;
  /** Returns `page-names` from the most recently loaded `server.yaml`. */
  readonly pageNames: () => readonly string[];
  readonly onHangup: OnHangup;
  /** Path of a file in which to record every event of this process, or null. */
  readonly recordFile: string | null;
};

/** Runs the server until it stops, and returns the exit status. An uncaught exception exits the process directly. */
export async function runDaemon(settings: DaemonSettings): Promise<number> {
  const { config, version, wall } = settings;
  process.umask(UMASK);
  limitServerHeapGrowth();
  const sink = createLineSink(STDERR);
  const log = createLog({
    level: logLevel(process.env),
    machine: settings.logMachineId ? config.machine : null,
    write: (line) => sink.write(line),
    mono: () => performance.now(),
  });
  let recording: Recording | null = null;
  process.on("uncaughtException", (error) => {
    const at = crashLocationOf(error);
    log.trace("crashed", { error: error.message, at, ...recording?.crashed({ error: error.message, at }) });
    process.exit(EXIT.software);
  });
  // Remember a stop signal that arrives before the server exists, and apply it afterwards.
  let stopRequested = false;
  let server: RunningServer | null = null;
  for (const signal of ["SIGTERM", "SIGINT"] as const) {
    process.on(signal, () => {
      if (stopRequested) process.exit(EXIT.ok); // A second signal exits at once; crash recovery makes that safe.
      stopRequested = true;
      server?.stop();
    });
  }

  const node = createNode(config, randomBytes(16).toString("hex"), now(wall));
  const rememberKeys = openKnownKeys(settings.db);
  recording = openRecording({
    machine: {
      step(event, at) {
        if (event.kind === "keys_changed") rememberKeys(event.keys);
        return step(node, event, at);
      },
      wakeAt: () => wakeAt(node),
    },
    node,
    directory: join(settings.db, "recordings"),
    file: settings.recordFile,
    version,
    log,
  });
  process.on("SIGUSR2", recording.save);
  const notifyServiceManager = createServiceNotifier({
    environment: process.env,
    statusText: () => formatHealthSummary(node),
  });
  log.trace("starting", { version, machine_id: config.machine, pid: process.pid, node: process.version });
  for (const warning of settings.warnings) log.trace("config_warning", { warning });
  restrictLockFile(settings.db);
  try {
    server = await serve({
      ...settings,
      watchersMax: config.limits.watchersMax,
      port: config.port,
      names: () => [config.hostname, hostname(), ...settings.pageNames()],
      acceptUnlisted: config.acceptUnlisted,
      features: config.features,
      machine: recording.machine,
      storage: {
        threads: storageThreadCount(settings.diskThreads),
        concurrentFlushes: settings.concurrentFlushes,
        context: { db: settings.db },
      },
      page: withVersionSigners(
        (path) => statusPage(node, path),
        () => rememberKeys(node.auth.keys),
        (path, signedAt) => keysAcceptedFromPeers(node, path, signedAt),
      ),
      peerAddresses: () => peerAddressesOf(node),
      metrics: () => metricsOf(node),
      health: (path) => probeHealth(node, path),
      dashboard: {
        overview: (paths) => overviewOf(node, paths),
        paths: (after) => pathsAfter(node, after),
        run: node.membership.incarnationId,
        lastHeard: (address) => lastSeenWallTime(node, address),
      },
      changeLog: openChangeLog(settings.db, wall),
      notifyServiceManager,
      access: {
        mayOpen: (proof) => mayConnect(node, proof),
        pageFor: (proof, target, elsewhere) => authorisePageRequest(node, proof, target, elsewhere),
      },
      remoteQueryFor: (proof, target) => authorisationQueryFor(node, proof, target),
      statusRelay: { machine: config.machine, plan: (userKeys, url) => planRelay(node, userKeys, url) },
      speaksTls: (address) => requiresTls(node, address),
      log,
      logFields: {
        machine_id: config.machine,
        hostname: config.hostname,
        version,
        directories: config.directories.length,
      },
    });
  } catch (error) {
    const code = osErrorName(error) ?? (isThreadRefused(error) ? errnoOf(error) : null);
    if (code === null) throw error;
    const detail =
      (error as NodeJS.ErrnoException).syscall === "bind" || code === "ENOTFOUND"
        ? `${settings.host}:${config.port}: ${listenErrorAdvice(code)}`
        : `${describeOsError(error) ?? "cannot start a storage thread"}: check this machine's disks and resource limits`;
    log.trace("start_failed", { code, detail });
    return EXIT.io;
  }
  settings.onHangup(() => server?.reload());
  if (stopRequested) server.stop();
  const outcome = await server.ended;
  if (outcome.kind === "stopped") log.trace("stopped", {});
  return exitCodeOf(outcome);
}

function exitCodeOf(outcome: ServerOutcome): number {
  if (outcome.kind === "stopped") return EXIT.ok;
  if (outcome.code === "locked") return EXIT.tryAgain;
  return outcome.code === "exchange_unsupported" ? EXIT.config : EXIT.io;
}

function storageThreadCount(max: number): number {
  // Block hashing is CPU-bound, so more threads than CPUs would only wait for each other.
  return Math.min(max, Math.max(THREADS_MIN, availableParallelism()));
}

function listenErrorAdvice(errno: string): string {
  switch (errno) {
    case "EADDRINUSE":
      return "the address is in use: stop the other server, or choose another --host or --port";
    case "EADDRNOTAVAIL":
      return "the address does not belong to this machine: choose another --host";
    case "EACCES":
      return "the port requires privileges: choose a --port above 1023";
    default:
      return `cannot listen on the address (${errno}): choose another --host or --port`;
  }
}

/** Returns the topmost stack frame that refers to a source file, without the installation path. */
function crashLocationOf(error: Error): string {
  const line = error.stack?.split("\n").find((each) => /\((file|\/)|at (file|\/)/.test(each)) ?? "";
  return line
    .trim()
    .replace(/^at /, "")
    .replaceAll(/\(?(file:\/\/)?\/[^ ]*\/(dist|node_modules)\//g, "");
}
