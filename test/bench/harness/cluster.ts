/**
 * A benchmark cluster: real server processes with empty disks, and the client that uploads to them. Servers listen on
 * 127.0.0.1, 127.0.0.2 and so on, unless the caller supplies a network.
 */
import { appendFileSync, mkdirSync } from "node:fs";
import { basename, join, relative } from "node:path";
import { freePort, type TestNetwork } from "../../support/rig/test-network.ts";
import { pause } from "../../support/rig/child-processes.ts";
import { COMPILED_ADAPTERS } from "../../support/ensure-built.ts";
import { configureClosedMode, TEST_CLUSTER_KEY } from "../../support/rig/closed-mode.ts";
import { CLIENT_PROGRAM, SERVER_PROGRAM, serverCommand } from "../../support/rig/server-config.ts";
import { ServerProcesses } from "../../support/rig/server-processes.ts";
import {
  type CommandLine,
  BASE_ENVIRONMENT,
  type ProcessEnvironment,
  mainThreadSecondsOf,
  memoryMiBOf,
  processorSecondsOf,
  runMeasured,
} from "./process-usage.ts";
import { slowDiskPrefix } from "./slow-disk.ts";
import { type RunCost, sumCosts } from "../results.ts";

const PEER_DISCOVERY_TIMEOUT_MS = 120_000;
const IMAGES_TIMEOUT_MS = 600_000; // Long enough to start with 100,000 images, or to download several hundred.
const SETTLE_MS = 300; // Wait this long after the client exits, so that the servers' remaining work is measured too.
/** Client flags that treat all servers as one cluster and wait until every server has the image. */
const WAIT_FOR_ALL_FLAGS = ["--multiple", "--early-timeout", "1h", "--deadline", "1h"];

/** The network in which the servers and the client run. */
export type BenchNetwork = {
  readonly addressOf: (server: number) => string;
  /** Returns the command prefix that runs a process on the given host. It is empty for the loopback network. */
  readonly commandPrefix: (where: number | "client") => readonly string[];
};

const LOOPBACK: BenchNetwork = { addressOf: (server) => `127.0.0.${server}`, commandPrefix: () => [] };

type ClusterSetup = {
  readonly network: BenchNetwork;
  readonly isClosed: boolean;
  readonly appendOnly: boolean;
  /** Extra command-line options for the servers. */
  readonly options: readonly string[];
  /** Contents of `server.yaml`. */
  readonly settings: string;
  /** How long to keep measuring the servers' CPU time after the client exits. */
  readonly settleMs: number;
  /** Path of another built checkout whose server and client to run, or null for this checkout. */
  readonly checkout: string | null;
  /** Delay of each of the servers' flushes. */
  readonly flushMs: number;
  /** If true, the servers stay in our Linux session, so that the scheduler gives them no more CPU time than our other children. */
  readonly sharesScheduling: boolean;
};

const DEFAULT_SETUP: ClusterSetup = {
  network: LOOPBACK,
  isClosed: false,
  appendOnly: false,
  options: [],
  settings: "",
  settleMs: SETTLE_MS,
  checkout: null,
  flushMs: 0,
  sharesScheduling: false,
};

export class BenchCluster extends ServerProcesses {
  readonly #setup: ClusterSetup;

  private constructor(endpoints: TestNetwork, directory: string, setup: ClusterSetup) {
    super(endpoints, directory);
    this.#setup = setup;
  }

  /**
   * Starts a cluster and waits until all servers know each other.
   *
   * @param directory directory to create for this cluster; it also holds the client's caches
   */
  static async open(
    directory: string,
    servers: number,
    overrides: Partial<ClusterSetup> = {},
  ): Promise<BenchCluster> {
    const setup = { ...DEFAULT_SETUP, ...overrides };
    const { network, isClosed, appendOnly, settings } = setup;
    mkdirSync(directory, { recursive: true });
    const endpoints = { ...network, port: await freePort("0.0.0.0"), close: () => undefined };
    const cluster = new BenchCluster(endpoints, directory, setup);
    mkdirSync(cluster.path("home"));
    const numbers = Array.from({ length: servers }, (_, at) => at + 1);
    for (const each of numbers) {
      cluster.writeFiles(each, numbers, { site: { appendOnly } });
      if (isClosed) configureClosedMode(cluster.configOf(each));
      if (settings !== "") appendFileSync(join(cluster.configOf(each), "server.yaml"), settings);
    }
    try {
      await Promise.all(numbers.map((each) => cluster.start(each)));
      await Promise.all(numbers.map((each) => cluster.#knowsPeers(each, servers - 1)));
      // Warm up the client, because its first start on a machine can be slower than later ones.
      await cluster.#client(["status", "-i", cluster.key.file, network.addressOf(1)]);
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  /** Returns the path of the image `/site/NAME` on a server's disk. */
  imageOf(server: number, name: string): string {
    return join(this.rootOf(server), name);
  }

  /** Uploads a directory to `/site/NAME` on all servers. */
  replace(source: string, name: string, hosts?: readonly string[]): Promise<RunCost> {
    return this.#measured(
      ["sync", "-i", this.key.file, ...WAIT_FOR_ALL_FLAGS, "--replace", `${source}:/site/${name}`],
      hosts,
    );
  }

  /** Like `replace`, for a path that does not exist yet. */
  append(source: string, name: string): Promise<RunCost> {
    return this.#measured([
      "sync",
      "-i",
      this.key.file,
      ...WAIT_FOR_ALL_FLAGS,
      "--append",
      `${source}:/site/${name}`,
    ]);
  }

  /** Uploads several directories with one client command, each to `/site/` plus its base name. */
  replaceAll(sources: readonly string[], ...options: readonly string[]): Promise<RunCost> {
    const uploads = sources.flatMap((source) => ["--replace", `${source}:/site/${basename(source)}`]);
    return this.#measured(["sync", "-i", this.key.file, ...WAIT_FOR_ALL_FLAGS, ...options, ...uploads]);
  }

  /** Uploads several directories with one client command each, and returns the total cost. */
  async replaceEach(sources: readonly string[]): Promise<RunCost> {
    const costs: RunCost[] = [];
    for (const source of sources) costs.push(await this.replaceAll([source]));
    return sumCosts(costs);
  }

  /** Waits until a server has at least `count` images, and returns the seconds elapsed. */
  async waitForImages(server: number, count: number): Promise<number> {
    const begin = performance.now();
    while (((await this.page(server)) as { images: number }).images < count) {
      if (performance.now() - begin > IMAGES_TIMEOUT_MS)
        throw new Error(`server ${server} is missing images`);
      await pause(250);
    }
    return (performance.now() - begin) / 1_000;
  }

  /** Downloads `/site/NAME` from the first server into a new directory. */
  get(name: string, destination: string): Promise<RunCost> {
    return this.#measured(["get", "-d", `/site/${name}`, "-o", destination], [this.addressOf(1)]);
  }

  putFile(source: string, name: string, file: string, hosts?: readonly string[]): Promise<RunCost> {
    const args = [
      "-i",
      this.key.file,
      ...WAIT_FOR_ALL_FLAGS,
      "-d",
      `/site/${name}`,
      "-s",
      source,
      "-f",
      file,
    ];
    return this.#measured(["put-file", ...args], hosts);
  }

  /** Starts a server and returns the seconds until it responds to its first request. */
  async start(
    server: number,
    checkout = this.#setup.checkout,
    flushMs = this.#setup.flushMs,
  ): Promise<number> {
    const [config, db, host] = [this.configOf(server), this.dbOf(server), this.addressOf(server)];
    const command = serverCommand({ config, db, host, port: this.port, number: server }).map((word) =>
      word === SERVER_PROGRAM ? this.#program(word, checkout) : word,
    );
    const prefix = slowDiskPrefix(flushMs);
    const begin = performance.now();
    await this.run(
      server,
      [...prefix, ...command, ...this.#setup.options],
      {
        env: { ...BASE_ENVIRONMENT, ...this.#home },
        group: !this.#setup.sharesScheduling,
      },
      IMAGES_TIMEOUT_MS,
    );
    return (performance.now() - begin) / 1_000;
  }

  memoryMiBOf(server: number, field: "VmHWM" | "VmRSS"): number {
    return memoryMiBOf(this.pidOf(server), field);
  }

  /** Returns the total CPU time that all servers have used so far. */
  processorSeconds(): number {
    return this.started.reduce((sum, each) => sum + processorSecondsOf(this.pidOf(each)), 0);
  }

  /** Returns the total CPU time that the servers' main threads have used so far. */
  mainThreadSeconds(): number {
    return this.started.reduce((sum, each) => sum + mainThreadSecondsOf(this.pidOf(each)), 0);
  }

  /** Returns the number of content bytes that each server has downloaded so far. */
  fetchedBytes(): Promise<readonly number[]> {
    return Promise.all(
      this.started.map(async (each) => {
        const page = (await this.page(each)) as { transfer: { fetched: { bytes: number } } };
        return page.transfer.fetched.bytes;
      }),
    );
  }

  async #measured(
    args: readonly string[],
    hosts: readonly string[] = this.started.map((each) => this.addressOf(each)),
  ): Promise<RunCost> {
    const pids = this.started.map((each) => this.pidOf(each));
    const before = this.processorSeconds();
    const usage = await this.#client([...args, ...hosts]);
    await pause(this.#setup.settleMs);
    const servers = {
      processorSeconds: this.processorSeconds() - before,
      peakMiB: Math.max(...pids.map((each) => memoryMiBOf(each, "VmHWM"))),
    };
    return { ...usage, durableSeconds: usage.seconds, servers };
  }

  /** Returns the command line and environment that run the client against the first server. */
  client(...args: readonly string[]): readonly [CommandLine, ProcessEnvironment] {
    return this.#commandOf([...args, this.addressOf(1)]);
  }

  #client(args: readonly string[]): ReturnType<typeof runMeasured> {
    return runMeasured(...this.#commandOf(args));
  }

  #commandOf(args: readonly string[]): readonly [CommandLine, ProcessEnvironment] {
    const command = [
      process.execPath,
      this.#program(CLIENT_PROGRAM),
      "--port",
      String(this.port),
      ...args,
    ] as const;
    return [prefixCommand(this.#setup.network.commandPrefix("client"), command), this.#home];
  }

  #program(programPath: string, checkout = this.#setup.checkout): string {
    return checkout === null
      ? programPath
      : join(checkout, "dist/adapters", relative(COMPILED_ADAPTERS, programPath));
  }

  /** Environment variables that give this cluster its own home directory, so that clusters share no caches. */
  get #home(): ProcessEnvironment {
    const home = this.path("home");
    return {
      HOME: home,
      TMPDIR: home,
      ...(this.#setup.isClosed ? { CIRUELA_CLUSTER: TEST_CLUSTER_KEY.id } : {}),
    };
  }

  async #knowsPeers(server: number, count: number): Promise<void> {
    const deadline = performance.now() + PEER_DISCOVERY_TIMEOUT_MS;
    for (;;) {
      const page = (await this.page(server)) as { peers?: { known?: number } };
      if ((page.peers?.known ?? 0) >= count) return;
      if (performance.now() > deadline) throw new Error(`server ${server} has not discovered its peers`);
      await pause(Math.max(50, 10 * count)); // All servers are polled at once.
    }
  }
}

export function prefixCommand(prefix: readonly string[], command: CommandLine): CommandLine {
  const [program, ...args] = prefix;
  return program === undefined ? command : [program, ...args, ...command];
}
