/**
 * What a row has to itself: a folder, a key, a subnet, its servers and clients by the commands of their roles. It judges
 * nothing but what can be seen from outside: files, exit codes, pages and packets.
 */
import { join } from "node:path";
import { HAND, type Place } from "../../rig/place.ts";
import { type Ended, pause, type Running, start } from "../../rig/process.ts";
import { resultOf } from "../../rig/rig.ts";
import { closeServer } from "../../rig/closed.ts";
import { type DirectoryOptions, machineOf } from "../../rig/server.ts";
import { type Key, Servers } from "../../rig/servers.ts";
import { lacks } from "./disk.ts";
import { type Program, roleOf } from "./role.ts";
import { type Commands, clientCommand, fill, type Template } from "./template.ts";
import { type Tree, writeTree } from "./tree.ts";
import { wrong } from "./wrong.ts";

/** What a server is started with; a row, or its plant, changes it before that. */
export type Setup = {
  role: Program;
  hostname: string;
  machine: string;
  /** Numbers of servers. */
  peers: readonly number[];
  directories: Record<string, DirectoryOptions>;
  masterKeys: readonly Key[];
  namedKeys: Record<string, readonly Key[]>;
  /** At the end of its command. */
  options: readonly string[];
};

export const POLL_MS = 40;
export const WAIT_MS = 25_000; // 0.6.12 retries after one and two seconds, and asks for a listing again after a packet
const PLANTED_WAIT_MS = 6_000; // nothing of ours takes as long where no row says otherwise

/** Something that goes wrong at a point that a run passes. */
export type Fault = { readonly at: string; readonly act: (scene: Scene) => void | Promise<unknown> };

export type SceneOptions = {
  readonly commands: Commands;
  readonly place: Place;
  readonly cluster: string;
  /** Its servers have a key of their cluster, and speak in plain, too. */
  readonly mixed: boolean;
  /** Null: the run is not disturbed. */
  readonly plant: Fault | null;
};

export class Scene extends Servers {
  /** That no server has. */
  readonly stranger: Key;
  /** The plant has acted. */
  planted = false;
  readonly #options: SceneOptions;
  readonly #setups: Setup[];
  readonly #clients = new Map<Running, string>();
  readonly #closing: (() => void)[] = [];
  #trees = 0;
  #dead = false;
  #closed: Promise<void> | undefined;

  constructor(options: SceneOptions) {
    super(options.place);
    this.#options = options;
    this.stranger = this.newKey("stranger");
    const all = Array.from(options.cluster, (_, at) => at + 1);
    this.#setups = all.map((node) => ({
      role: roleOf(options.cluster[node - 1] ?? "s"),
      hostname: `n${node}`,
      machine: machineOf(node),
      peers: all,
      directories: { site: {} },
      masterKeys: [this.key],
      namedKeys: {},
      options: [],
    }));
  }

  get all(): readonly number[] {
    return this.#setups.map((_, at) => at + 1);
  }
  /** An address from which the suite speaks by itself; a row lists it as a peer by this number. */
  hand(at = 0): number {
    return HAND + at;
  }
  hosts(...nodes: readonly number[]): readonly string[] {
    return nodes.map((node) => this.addressOf(node));
  }
  setup(node: number): Setup {
    return this.#setups[node - 1] ?? wrong(`there is no server ${node}`);
  }
  setupAll(change: (setup: Setup, node: number) => void): void {
    this.#setups.forEach((setup, at) => change(setup, at + 1));
  }
  /** No server knows of another. */
  apart(): void {
    this.setupAll((setup) => (setup.peers = []));
  }
  override rootOf(node: number, key = "site"): string {
    return this.path(`server-${node}`, "images", key);
  }
  /** Where an image is. */
  folderOf(node: number, path: string): string {
    const [key = "", ...rest] = path.split("/").slice(1);
    return join(this.rootOf(node, key), ...rest);
  }

  /** A source directory with a tree in it. */
  source(content: Tree): string {
    this.#trees += 1;
    return writeTree(this.path(`source-${this.#trees}`), content);
  }

  /** A point that the run passes; where the plant of the row belongs, it acts. */
  async at(point: string): Promise<void> {
    const { plant } = this.#options;
    if (plant === null || plant.at !== point || this.planted) return;
    this.planted = true;
    await plant.act(this);
  }

  /** Writes what a server is configured with. */
  writeConfig(node: number): void {
    const { directories, masterKeys, namedKeys, peers } = this.setup(node);
    const linesOf = (keys: readonly Key[]): readonly string[] => keys.map(({ publicLine }) => publicLine);
    const named = Object.entries(namedKeys).map(([name, keys]) => [name, linesOf(keys)] as const);
    const keys = { masterKeys: linesOf(masterKeys), namedKeys: Object.fromEntries(named) };
    this.writeFiles(node, peers, directories, keys);
    if (this.#options.mixed) closeServer(this.configOf(node), undefined, "mixed");
  }

  /** Starts a server by the command of its role, and waits until it answers. */
  async start(node: number): Promise<void> {
    const { role, hostname, machine, options } = this.setup(node);
    this.writeConfig(node);
    const words = fill(this.#commandOf(role).words, {
      config: this.configOf(node),
      db: this.dbOf(node),
      dir: this.path(`server-${node}`, "images"),
      ip: this.addressOf(node),
      port: String(this.port),
      machine_id: machine,
      hostname,
    });
    if (this.#dead) wrong("the row has ended");
    await this.run(node, [...words, ...options], { cwd: this.folder, group: true });
  }

  /** All of them, or those that are named. */
  async startAll(nodes: readonly number[] = this.all): Promise<void> {
    await this.at("configured");
    await Promise.all(nodes.map((node) => this.start(node)));
  }

  /** All of them, which have an image that was appended through one. */
  async startWith(path: string, content: Tree, entry = 1): Promise<void> {
    await this.startAll();
    await this.upload("append", content, path, this.hosts(entry));
    await this.haveAll(path, content);
  }

  override async stop(node: number, signal: NodeJS.Signals = "SIGKILL"): Promise<number | null> {
    return this.started.includes(node) ? super.stop(node, signal) : null;
  }

  /** A client by the command of its role. */
  client(
    command: string,
    options: readonly string[],
    hosts: readonly string[],
    more: {
      readonly key?: Key | null;
      readonly env?: Readonly<Record<string, string>>;
      readonly program?: "first-client";
    } = {},
  ): Running {
    const key = more.key === undefined ? this.key : more.key;
    const words = clientCommand(this.#commandOf(more.program ?? "client"), {
      command,
      options,
      hosts,
      key: key === null ? null : key.file,
      port: this.port,
      dir: this.folder,
    });
    // Keys and editors of the person who runs the suite are not for the client.
    const nothing = {
      CIRUELA_KEY: undefined,
      CIRUELA_EDITOR: undefined,
      VISUAL: undefined,
      EDITOR: undefined,
    };
    if (this.#dead) wrong("the row has ended");
    const env = { ...process.env, ...nothing, HOME: this.folder, ...more.env };
    const running = start(words, { env, cwd: this.folder, group: true });
    this.#clients.set(running, `client ${command} ${options.join(" ")}`);
    return running;
  }

  /** `sync` of one source; says how it ended. */
  sync(
    mode: "append" | "append-weak" | "replace",
    content: Tree,
    destination: string,
    hosts: readonly string[],
    more: {
      readonly options?: readonly string[];
      readonly key?: Key | null;
      readonly program?: "first-client";
    } = {},
  ): Promise<Ended> {
    const upload = [`--${mode}`, `${this.source(content)}:${destination}`];
    const several = hosts.length > 1 ? ["-m"] : [];
    return this.client("sync", [...several, ...upload, ...(more.options ?? [])], hosts, more).ended;
  }

  /** The same, which has to succeed. */
  async upload(...args: Parameters<Scene["sync"]>): Promise<void> {
    this.ends(await this.sync(...args), 0);
  }

  ends({ status, stderr }: Ended, expected: number): void {
    if (status !== expected)
      wrong(`the client ended with ${status}, not with ${expected}: ${stderr.trim().slice(-600)}`);
  }

  /** Waits until nothing is the matter any more: a sentence says what still is. */
  async until(
    what: string,
    matter: () => string | null | Promise<string | null>,
    waitMs?: number,
  ): Promise<void> {
    const patience = waitMs ?? (this.planted ? PLANTED_WAIT_MS : WAIT_MS);
    const deadline = performance.now() + patience;
    for (;;) {
      const left = await matter();
      if (left === null) return;
      this.alive();
      if (performance.now() > deadline) wrong(`not in ${patience} ms: ${what}: ${left}`);
      await pause(POLL_MS);
    }
  }

  /** Waits until these servers have the tree at the path, with state and index. */
  async haveAll(
    path: string,
    content: Tree,
    nodes: readonly number[] = this.all,
    waitMs?: number,
  ): Promise<void> {
    for (const node of nodes)
      await this.until(`server ${node} has ${path}`, () => this.lacks(node, path, content), waitMs);
  }

  lacks(node: number, path: string, content: Tree): string | null {
    const { masterKeys, namedKeys } = this.setup(node);
    const keys = [...masterKeys, ...Object.values(namedKeys).flat()];
    return lacks(this.dbOf(node), this.folderOf(node, path), path, content, keys);
  }

  /** Payload bytes that a server of ours has moved, by its status page. */
  async bytesOf(node: number, what: "fetched" | "served"): Promise<number> {
    const { transfer } = (await this.page(node)) as { transfer: Record<string, { bytes: number }> };
    return transfer[what]?.bytes ?? Number.NaN;
  }

  /** Ends when the row does, whatever it is. */
  onClose(act: () => void): void {
    this.#closing.push(act);
  }

  /** Whether the command of a role was given by an option. */
  isForeign(program: Program): boolean {
    return this.#commandOf(program).foreign;
  }

  #commandOf(program: Program): Template {
    return this.#options.commands[program] ?? wrong(`there is no command of ${program}`);
  }

  /** The ends of all logs, for the person who looks for the reason. */
  tails(lines: number): string {
    const clients = [...this.#clients].map(
      ([client, name]) => `${name}, status ${client.end()}:\n${client.log()}`,
    );
    const started = this.all.filter((node) => this.logOf(node) !== "");
    const servers = started.map((node) => `${this.nameOf(node)}:\n${this.logOf(node)}`);
    const cut = (text: string): string => {
      const [head = "", ...rest] = text.trimEnd().split("\n");
      return [head, ...rest.slice(-lines).map((line) => `    ${line.slice(0, 400)}`)].join("\n");
    };
    return [...clients, ...servers].map(cut).join("\n");
  }

  override close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    this.#dead = true;
    for (const act of this.#closing) act();
    await Promise.all([...this.#clients.keys()].map((client) => client.stop("SIGKILL")));
    await super.close();
  }

  protected override nameOf(node: number): string {
    return `server ${node} (${this.setup(node).role})`;
  }

  protected override fail(what: string): never {
    return wrong(what);
  }
}

/** The uploads in the result of our client with `--json`. */
export function uploadsOf(ended: Ended) {
  type Texts = Record<"cluster" | "path" | "reason", string> & Record<"accepted" | "received", string[]>;
  return resultOf(ended)["uploads"] as readonly (Texts & { ok: boolean })[];
}
