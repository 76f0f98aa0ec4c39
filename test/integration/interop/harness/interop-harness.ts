/**
 * The environment of one interop row: a directory, a key, a subnet, and servers and clients that run the commands of
 * their roles.
 *
 * The harness checks only externally visible behaviour (files, exit statuses, status pages and packets), so that it
 * works with any implementation.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { FIRST_TEST_HOST, type TestNetwork } from "../../../support/rig/test-network.ts";
import {
  type ProcessResult,
  pause,
  type RunningProcess,
  spawnProcess,
} from "../../../support/rig/child-processes.ts";
import { parseJsonResult } from "../../../support/rig/cluster-rig.ts";
import { configureClosedMode } from "../../../support/rig/closed-mode.ts";
import { type DirectoryOptions, machineOf } from "../../../support/rig/server-config.ts";
import { type UploadKeyPair, ServerProcesses } from "../../../support/rig/server-processes.ts";
import { findImageMismatch } from "../fixtures/database-files.ts";
import { type InteropParticipant, type ReleaseName, roleOf } from "./roles.ts";
import {
  type RoleCommands,
  clientCommand,
  expandTemplate,
  type CommandTemplate,
} from "./command-template.ts";
import { type FixtureTree, writeTree } from "../fixtures/file-tree.ts";
import { failRow } from "./assertions.ts";

/** A server's configuration. A row or its injected fault may change it before the server starts. */
export type InteropServerSetup = {
  role: InteropParticipant;
  hostname: string;
  machine: string;
  /** The numbers of the servers in this server's peer list. */
  peers: readonly number[];
  directories: Record<string, DirectoryOptions>;
  masterKeys: readonly UploadKeyPair[];
  namedKeys: Record<string, readonly UploadKeyPair[]>;
  /** Extra arguments, appended to the server's command. */
  options: readonly string[];
  isClosed: boolean;
  /** Lines of `server.yaml`. */
  settings: string;
};

export const POLL_MS = 40;
/** 0.6.12 retries after one and two seconds, and requests a listing again only after the next packet. */
export const WAIT_MS = 25_000;
/** Shorter timeout once a fault is injected. Our build never needs this long unless a row sets its own timeout. */
const FAULT_WAIT_MS = 6_000;

/** A fault that is injected when a row reaches the checkpoint named `at`. */
export type CheckpointFault = {
  readonly at: string;
  readonly act: (harness: InteropHarness) => void | Promise<unknown>;
};

export type InteropHarnessOptions = {
  readonly commands: RoleCommands;
  readonly place: TestNetwork;
  readonly cluster: string;
  /** If true, the servers run in mixed mode: they have a cluster key but also accept plaintext. */
  readonly mixed: boolean;
  /** The fault to inject, or null for a normal run. */
  readonly plant: CheckpointFault | null;
};

export class InteropHarness extends ServerProcesses {
  /** A key that no server accepts. */
  readonly unknownKey: UploadKeyPair;
  /** True once the fault has been injected. */
  faultInjected = false;
  readonly #options: InteropHarnessOptions;
  readonly #setups: InteropServerSetup[];
  readonly #clients = new Map<RunningProcess, string>();
  readonly #closing: (() => void)[] = [];
  #trees = 0;
  #dead = false;
  #closed: Promise<void> | undefined;

  constructor(options: InteropHarnessOptions) {
    super(options.place);
    this.#options = options;
    this.unknownKey = this.newKey("unknown");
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
      isClosed: false,
      settings: "",
    }));
  }

  get all(): readonly number[] {
    return this.#setups.map((_, at) => at + 1);
  }
  /** Returns the host number of a scripted peer, which a row can add to the servers' peer lists. */
  scriptedPeerNumber(at = 0): number {
    return FIRST_TEST_HOST + at;
  }
  hosts(...nodes: readonly number[]): readonly string[] {
    return nodes.map((node) => this.addressOf(node));
  }
  setup(node: number): InteropServerSetup {
    return this.#setups[node - 1] ?? failRow(`there is no server ${node}`);
  }
  setupAll(change: (setup: InteropServerSetup, node: number) => void): void {
    this.#setups.forEach((setup, at) => change(setup, at + 1));
  }
  /** Empties every peer list, so that the servers are isolated from each other. */
  isolateServers(): void {
    this.setupAll((setup) => (setup.peers = []));
  }
  override rootOf(node: number, key = "site"): string {
    return this.path(`server-${node}`, "images", key);
  }
  /** Returns the directory in which a server stores the image at `path`. */
  imageDirectoryOf(node: number, path: string): string {
    const [key = "", ...rest] = path.split("/").slice(1);
    return join(this.rootOf(node, key), ...rest);
  }

  /** Writes a tree to a new source directory and returns its path. */
  source(content: FixtureTree): string {
    this.#trees += 1;
    return writeTree(this.path(`source-${this.#trees}`), content);
  }

  /** Marks a named checkpoint in a row, and injects the fault if it is scheduled for this checkpoint. */
  async checkpoint(point: string): Promise<void> {
    const { plant } = this.#options;
    if (plant === null || plant.at !== point || this.faultInjected) return;
    this.faultInjected = true;
    await plant.act(this);
  }

  /** Writes a server's configuration files. */
  writeConfig(node: number): void {
    const { directories, masterKeys, namedKeys, peers, isClosed, settings } = this.setup(node);
    const linesOf = (keys: readonly UploadKeyPair[]): readonly string[] =>
      keys.map(({ publicLine }) => publicLine);
    const named = Object.entries(namedKeys).map(([name, keys]) => [name, linesOf(keys)] as const);
    const keys = { masterKeys: linesOf(masterKeys), namedKeys: Object.fromEntries(named) };
    this.writeFiles(node, peers, directories, keys);
    const config = this.configOf(node);
    if (isClosed || this.#options.mixed)
      configureClosedMode(config, undefined, isClosed ? "closed" : "mixed");
    // `configureClosedMode` has just rewritten the file. Without it, the file may be that of an earlier start.
    const flag = isClosed || this.#options.mixed ? "a" : "w";
    if (settings !== "") writeFileSync(join(config, "server.yaml"), settings, { flag });
  }

  /** Starts a server with the command of its role, and waits until it responds. */
  async start(node: number): Promise<void> {
    const { role, hostname, machine, options } = this.setup(node);
    this.writeConfig(node);
    const argv = expandTemplate(this.#commandOf(role).words, {
      config: this.configOf(node),
      db: this.dbOf(node),
      dir: this.path(`server-${node}`, "images"),
      ip: this.addressOf(node),
      port: String(this.port),
      machine_id: machine,
      hostname,
    });
    if (this.#dead) failRow("the row has ended");
    await this.run(node, [...argv, ...options], { cwd: this.directory, group: true });
  }

  /** Starts the given servers, or all servers by default. */
  async startAll(nodes: readonly number[] = this.all): Promise<void> {
    await this.checkpoint("configured");
    await Promise.all(nodes.map((node) => this.start(node)));
  }

  /** Starts all servers, appends an image through `entry`, and waits until every server has it. */
  async startWithImage(path: string, content: FixtureTree, entry = 1): Promise<void> {
    await this.startAll();
    await this.upload("append", content, path, this.hosts(entry));
    await this.waitForImage(path, content);
  }

  override async stop(node: number, signal: NodeJS.Signals = "SIGKILL"): Promise<number | null> {
    return this.started.includes(node) ? super.stop(node, signal) : null;
  }

  /** Starts a client with the command of its role. */
  client(
    command: string,
    options: readonly string[],
    hosts: readonly string[],
    more: {
      readonly key?: UploadKeyPair | null;
      readonly env?: Readonly<Record<string, string>>;
      readonly program?: `${ReleaseName}-client`;
    } = {},
  ): RunningProcess {
    const key = more.key === undefined ? this.key : more.key;
    const argv = clientCommand(this.#commandOf(more.program ?? "client"), {
      command,
      options,
      hosts,
      key: key === null ? null : key.file,
      port: this.port,
      dir: this.directory,
    });
    // Hide the developer's own key and editor settings from the client.
    const unsetVariables = {
      CIRUELA_KEY: undefined,
      CIRUELA_EDITOR: undefined,
      VISUAL: undefined,
      EDITOR: undefined,
    };
    if (this.#dead) failRow("the row has ended");
    const env = { ...process.env, ...unsetVariables, HOME: this.directory, ...more.env };
    const running = spawnProcess(argv, { env, cwd: this.directory, group: true });
    this.#clients.set(running, `client ${command} ${options.join(" ")}`);
    return running;
  }

  /** Runs `sync` for one source, and returns its exit status and output. */
  sync(
    mode: "append" | "append-weak" | "replace",
    content: FixtureTree,
    destination: string,
    hosts: readonly string[],
    more: {
      readonly options?: readonly string[];
      readonly key?: UploadKeyPair | null;
      readonly program?: `${ReleaseName}-client`;
    } = {},
  ): Promise<ProcessResult> {
    const upload = [`--${mode}`, `${this.source(content)}:${destination}`];
    const several = hosts.length > 1 ? ["-m"] : [];
    return this.client("sync", [...several, ...upload, ...(more.options ?? [])], hosts, more).ended;
  }

  /** Like `sync`, but fails the row unless the client exits with status 0. */
  async upload(...args: Parameters<InteropHarness["sync"]>): Promise<void> {
    this.expectStatus(await this.sync(...args), 0);
  }

  expectStatus({ status, stderr }: ProcessResult, expected: number): void {
    if (status !== expected)
      failRow(`the client exited with status ${status}, expected ${expected}: ${stderr.trim().slice(-600)}`);
  }

  /**
   * Polls until `check` returns null. Any other result describes the unmet condition, and is reported on a timeout.
   */
  async until(
    what: string,
    check: () => string | null | Promise<string | null>,
    waitMs?: number,
  ): Promise<void> {
    const timeoutMs = waitMs ?? (this.faultInjected ? FAULT_WAIT_MS : WAIT_MS);
    const deadline = performance.now() + timeoutMs;
    for (;;) {
      const unmet = await check();
      if (unmet === null) return;
      this.assertAlive();
      if (performance.now() > deadline) failRow(`timed out after ${timeoutMs} ms: ${what}: ${unmet}`);
      await pause(POLL_MS);
    }
  }

  /** Waits until these servers have the tree at `path`, with its state file and index. */
  async waitForImage(
    path: string,
    content: FixtureTree,
    nodes: readonly number[] = this.all,
    waitMs?: number,
  ): Promise<void> {
    for (const node of nodes)
      await this.until(`server ${node} has ${path}`, () => this.findMismatch(node, path, content), waitMs);
  }

  findMismatch(node: number, path: string, content: FixtureTree): string | null {
    const { masterKeys, namedKeys } = this.setup(node);
    const keys = [...masterKeys, ...Object.values(namedKeys).flat()];
    return findImageMismatch(this.dbOf(node), this.imageDirectoryOf(node, path), path, content, keys);
  }

  /** Reads from the status page how many payload bytes a server has fetched or served. Only our build reports this. */
  async bytesOf(node: number, what: "fetched" | "served"): Promise<number> {
    const { transfer } = (await this.page(node)) as { transfer: Record<string, { bytes: number }> };
    return transfer[what]?.bytes ?? Number.NaN;
  }

  /** Registers a cleanup function that runs when the row finishes, whatever its outcome. */
  onClose(act: () => void): void {
    this.#closing.push(act);
  }

  /** Returns true if an external command, not our build, plays this role. */
  isForeign(program: InteropParticipant): boolean {
    return this.#commandOf(program).foreign;
  }

  #commandOf(program: InteropParticipant): CommandTemplate {
    return this.#options.commands[program] ?? failRow(`no command is configured for ${program}`);
  }

  /** Returns the last lines of every client and server log, for diagnosing a failure. */
  logTails(lines: number): string {
    const clients = [...this.#clients].map(
      ([client, name]) => `${name}, status ${client.end()}:\n${client.log()}`,
    );
    const started = this.all.filter((node) => this.logOf(node) !== "");
    const servers = started.map((node) => `${this.nameOf(node)}:\n${this.logOf(node)}`);
    const tail = (text: string): string => {
      const [head = "", ...rest] = text.trimEnd().split("\n");
      return [head, ...rest.slice(-lines).map((line) => `    ${line.slice(0, 400)}`)].join("\n");
    };
    return [...clients, ...servers].map(tail).join("\n");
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
    return failRow(what);
  }
}

/** Returns the uploads from the `--json` result of our client. */
export function uploadsOf(ended: ProcessResult) {
  type Texts = Record<"cluster" | "path" | "reason", string> & Record<"accepted" | "received", string[]>;
  return parseJsonResult(ended)["uploads"] as readonly (Texts & { ok: boolean })[];
}
