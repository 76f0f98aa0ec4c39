/** Servers as processes with empty disks, on 127.0.0.1, 127.0.0.2 and so on or on a network of their own, and the client that uploads to them. */
import { mkdirSync, writeFileSync } from "node:fs";
import { basename, join, relative } from "node:path";
import { freePort, type Place } from "../rig/place.ts";
import { pause } from "../rig/process.ts";
import { PROGRAMS } from "../adapters/built.ts";
import { closeServer, CLUSTER } from "../rig/closed.ts";
import { CLIENT, SERVER, serverCommand } from "../rig/server.ts";
import { Servers } from "../rig/servers.ts";
import {
  type Command,
  ENVIRONMENT,
  type Environment,
  mainThreadSecondsOf,
  memoryMiBOf,
  processorSecondsOf,
  run,
} from "./process.ts";
import { type Cost, sumOf } from "./row.ts";

const PEERS_MS_MAX = 60_000;
const IMAGES_MS_MAX = 600_000; // for a start with a hundred thousand images, or for some hundreds to arrive
const REST_MS = 300; // what servers finish after the client has ended counts, too
/** All servers are one cluster, and the client waits until each of them has the image. */
const WAIT = ["--multiple", "--early-timeout", "1h", "--deadline", "1h"];

/** Where programs run and listen. */
export type Network = {
  readonly addressOf: (server: number) => string;
  /** The command that starts a program there; empty on this machine's own network. */
  readonly under: (where: number | "client") => readonly string[];
};

const LOOPBACK: Network = { addressOf: (server) => `127.0.0.${server}`, under: () => [] };

type Setup = {
  readonly network: Network;
  readonly isClosed: boolean;
  /** Of the servers' command. */
  readonly options: readonly string[];
  /** Text of `server.yaml`. */
  readonly settings: string;
  /** How long after the end of the client the time of servers counts. */
  readonly restMs: number;
  /** Another built checkout, whose server and client run; null for this one. */
  readonly checkout: string | null;
};

const USUAL: Setup = {
  network: LOOPBACK,
  isClosed: false,
  options: [],
  settings: "",
  restMs: REST_MS,
  checkout: null,
};

export class Cluster extends Servers {
  readonly #setup: Setup;

  private constructor(place: Place, folder: string, setup: Setup) {
    super(place, folder);
    this.#setup = setup;
  }

  /** @param folder  is made for this cluster alone, with the client's caches */
  static async open(folder: string, servers: number, given: Partial<Setup> = {}): Promise<Cluster> {
    const setup = { ...USUAL, ...given };
    const { network, isClosed, settings } = setup;
    mkdirSync(folder, { recursive: true });
    const place = { ...network, port: await freePort("0.0.0.0"), close: () => undefined };
    const cluster = new Cluster(place, folder, setup);
    mkdirSync(cluster.path("home"));
    const numbers = Array.from({ length: servers }, (_, at) => at + 1);
    for (const each of numbers) {
      cluster.writeFiles(each, numbers, { site: {} });
      if (settings !== "") writeFileSync(join(cluster.configOf(each), "server.yaml"), settings);
      if (isClosed) closeServer(cluster.configOf(each));
    }
    try {
      await Promise.all(numbers.map((each) => cluster.start(each)));
      await Promise.all(numbers.map((each) => cluster.#knowsPeers(each, servers - 1)));
      // The first start of a client on a machine may take longer than all others.
      await cluster.#client(["status", "-i", cluster.key.file, network.addressOf(1)]);
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  /** Where a server keeps an image of `/site`. */
  imageOf(server: number, name: string): string {
    return join(this.rootOf(server), name);
  }

  /** Uploads a directory to `/site/NAME` of all servers. */
  replace(source: string, name: string, hosts?: readonly string[]): Promise<Cost> {
    return this.#measured(
      ["sync", "-i", this.key.file, ...WAIT, "--replace", `${source}:/site/${name}`],
      hosts,
    );
  }

  /** Uploads directories, each to its own name, by one command. */
  replaceAll(sources: readonly string[], ...options: readonly string[]): Promise<Cost> {
    const uploads = sources.flatMap((source) => ["--replace", `${source}:/site/${basename(source)}`]);
    return this.#measured(["sync", "-i", this.key.file, ...WAIT, ...options, ...uploads]);
  }

  /** The same by one command for each: what all cost together. */
  async replaceEach(sources: readonly string[]): Promise<Cost> {
    const costs: Cost[] = [];
    for (const source of sources) costs.push(await this.replaceAll([source]));
    return sumOf(costs);
  }

  /** Waits until a server has so many images; the seconds that this took. */
  async hasImages(server: number, count: number): Promise<number> {
    const begin = performance.now();
    while (((await this.page(server)) as { images: number }).images < count) {
      if (performance.now() - begin > IMAGES_MS_MAX) throw new Error(`server ${server} lacks images`);
      await pause(250);
    }
    return (performance.now() - begin) / 1_000;
  }

  /** Reads `/site/NAME` of the first server into a new folder. */
  get(name: string, into: string): Promise<Cost> {
    return this.#measured(["get", "-d", `/site/${name}`, "-o", into], [this.addressOf(1)]);
  }

  putFile(source: string, name: string, file: string, hosts?: readonly string[]): Promise<Cost> {
    const words = ["-i", this.key.file, ...WAIT, "-d", `/site/${name}`, "-s", source, "-f", file];
    return this.#measured(["put-file", ...words], hosts);
  }

  /** Starts a server; seconds until it has answered the first request. */
  async start(server: number): Promise<number> {
    const [config, db, host] = [this.configOf(server), this.dbOf(server), this.addressOf(server)];
    const command = serverCommand({ config, db, host, port: this.port, number: server }).map((word) =>
      word === SERVER ? this.#program(word) : word,
    );
    const begin = performance.now();
    await this.run(
      server,
      [...command, ...this.#setup.options],
      {
        env: { ...ENVIRONMENT, ...this.#home },
        group: true,
      },
      IMAGES_MS_MAX,
    );
    return (performance.now() - begin) / 1_000;
  }

  memoryMiBOf(server: number, what: "VmHWM" | "VmRSS"): number {
    return memoryMiBOf(this.pidOf(server), what);
  }

  /** Of all servers together, so far. */
  processorSeconds(): number {
    return this.started.reduce((sum, each) => sum + processorSecondsOf(this.pidOf(each)), 0);
  }

  /** The same of their main threads. */
  mainThreadSeconds(): number {
    return this.started.reduce((sum, each) => sum + mainThreadSecondsOf(this.pidOf(each)), 0);
  }

  /** Content that each server has fetched so far. */
  fetchedBytes(): Promise<readonly number[]> {
    return Promise.all(
      this.started.map(async (each) => {
        const page = (await this.page(each)) as { transfer: { fetched: { bytes: number } } };
        return page.transfer.fetched.bytes;
      }),
    );
  }

  async #measured(
    words: readonly string[],
    hosts: readonly string[] = this.started.map((each) => this.addressOf(each)),
  ): Promise<Cost> {
    const pids = this.started.map((each) => this.pidOf(each));
    const before = this.processorSeconds();
    const used = await this.#client([...words, ...hosts]);
    await pause(this.#setup.restMs);
    const servers = {
      processorSeconds: this.processorSeconds() - before,
      peakMiB: Math.max(...pids.map((each) => memoryMiBOf(each, "VmHWM"))),
    };
    return { ...used, durableSeconds: used.seconds, servers };
  }

  /** A command of the client for the first server, with its environment. */
  client(...words: readonly string[]): readonly [Command, Environment] {
    return this.#commandOf([...words, this.addressOf(1)]);
  }

  #client(words: readonly string[]): ReturnType<typeof run> {
    return run(...this.#commandOf(words));
  }

  #commandOf(words: readonly string[]): readonly [Command, Environment] {
    const command = [process.execPath, this.#program(CLIENT), "--port", String(this.port), ...words] as const;
    return [commandOf(this.#setup.network.under("client"), command), this.#home];
  }

  #program(own: string): string {
    const { checkout } = this.#setup;
    return checkout === null ? own : join(checkout, "dist/adapters", relative(PROGRAMS, own));
  }

  /** What programs keep between their runs is this cluster's alone. */
  get #home(): Environment {
    const home = this.path("home");
    return { HOME: home, TMPDIR: home, ...(this.#setup.isClosed ? { CIRUELA_CLUSTER: CLUSTER.id } : {}) };
  }

  async #knowsPeers(server: number, count: number): Promise<void> {
    const deadline = performance.now() + PEERS_MS_MAX;
    for (;;) {
      const page = (await this.page(server)) as { peers?: { known?: number } };
      if ((page.peers?.known ?? 0) >= count) return;
      if (performance.now() > deadline) throw new Error(`server ${server} does not know its peers`);
      await pause(50);
    }
  }
}

export function commandOf(under: readonly string[], command: Command): Command {
  const [program, ...words] = under;
  return program === undefined ? command : [program, ...words, ...command];
}
