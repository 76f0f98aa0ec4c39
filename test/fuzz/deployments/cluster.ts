/** Real servers and clients, and the checks that hold after every deployment. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import {
  pause,
  type ProcessResult,
  type RunningProcess,
  spawnProcess,
  until,
} from "../../support/rig/child-processes.ts";
import { parseJsonResult } from "../../support/rig/cluster-rig.ts";
import { serverCommand } from "../../support/rig/server-config.ts";
import { ServerProcesses } from "../../support/rig/server-processes.ts";
import type { TestNetwork } from "../../support/rig/test-network.ts";
import { compareTree, type Tree } from "./tree.ts";

/** Every version has this file with its own ID, which shows when a server has switched to that version. */
export const VERSION_FILE = "version.txt";
export type Version = { readonly id: string; readonly tree: Tree };

/** A deployment that takes longer has stalled. Even on a loaded machine, one takes a few seconds. */
const STALL_MS = 120_000;
/** Long enough for a server to respond to the messages that arrived while it was suspended. */
const TURN_MS = 40;
/** Log events that are expected only for a path that the test has damaged. */
const DAMAGE_EVENTS = ["image_damaged", "image_missing"];
/** Log events that no healthy disk, network or peer causes. Any line at the level `error` fails the test too. */
const UNEXPECTED_EVENTS = [...DAMAGE_EVENTS, "disk_failed", "frame_refused", "index_refused", "page_failed"];

export class DeploymentCluster extends ServerProcesses {
  readonly servers: readonly number[];
  /** The paths that the test has ever changed by hand. */
  readonly damagedPaths = new Set<string>();
  readonly #checkout: string;
  readonly #clients = new Set<RunningProcess>();
  readonly #checkedBytes = new Map<RunningProcess, number>();

  /** @param checkout  a built checkout, whose programs are tested */
  constructor(network: TestNetwork, count: number, checkout: string, bases: readonly string[]) {
    super(network);
    this.#checkout = checkout;
    this.servers = Array.from({ length: count }, (_, at) => at + 1);
    const directories = Object.fromEntries(bases.map((base) => [base, {}]));
    for (const server of this.servers) this.writeFiles(server, this.servers, directories);
  }

  start(server: number): Promise<void> {
    const [config, db, host] = [this.configOf(server), this.dbOf(server), this.addressOf(server)];
    const command = serverCommand({ config, db, host, port: this.port, number: server });
    return this.run(server, command.with(1, join(this.#checkout, "dist/adapters/daemon/main.js")));
  }

  async shutDown(server: number, signal: "SIGKILL" | "SIGTERM"): Promise<void> {
    this.expectHealthy();
    const status = await this.stop(server, signal);
    if (signal === "SIGTERM" && status !== 0)
      this.fail(`server ${server} exited with status ${status} at SIGTERM`);
  }

  /** The running servers, in an order that does not depend on timing. */
  get running(): readonly number[] {
    return this.servers.filter((server) => this.started.includes(server));
  }

  /** Starts `ciruela` with the deploy key. */
  startClient(args: readonly string[], entryPoint: number): RunningProcess {
    const common = ["--port", String(this.port), "-i", this.key.file, this.addressOf(entryPoint)];
    return this.spawnClient([...args, ...common]);
  }

  /** Starts `ciruela` with exactly these arguments. */
  spawnClient(args: readonly string[], cwd = process.cwd()): RunningProcess {
    const program = [process.execPath, join(this.#checkout, "dist/adapters/cli/main.js")];
    // One pipe for both streams preserves the order of their lines, as the log of a CI job does.
    const client = spawnProcess(["/bin/sh", "-c", 'exec "$@" 2>&1', "sh", ...program, ...args], {
      cwd,
      env: { HOME: this.path("home") },
    });
    this.#clients.add(client);
    void client.ended.then(() => this.#clients.delete(client));
    return client;
  }

  /**
   * Runs one server at a time until all have the client's index. Each server then finds the requests of all its peers
   * waiting, and handles them in one batch, which otherwise happens only by chance.
   */
  async takeTurns(client: RunningProcess): Promise<void> {
    const stalledAt = performance.now() + STALL_MS;
    const isOver = (): boolean => {
      const image = /"image":"(\w+)"/.exec(client.log())?.[1];
      const hasIndex = (server: number): boolean =>
        image !== undefined &&
        existsSync(join(this.dbOf(server), "indexes", image.slice(0, 2), `${image}.ds1`));
      return this.started.every(hasIndex) || client.end() !== null || performance.now() > stalledAt;
    };
    try {
      for (let turn = 0; !isOver(); turn++) {
        this.expectHealthy();
        const next = this.started[turn % this.started.length];
        for (const server of this.started) this.#signal(server, server === next ? "SIGCONT" : "SIGSTOP");
        await pause(TURN_MS);
      }
    } finally {
      for (const server of this.started) this.#signal(server, "SIGCONT");
    }
  }

  /** Waits for a client, and returns the servers that it reports as having the version, or null if it failed. */
  async outcomeOf(
    client: RunningProcess,
  ): Promise<{ result: ProcessResult; holders: readonly number[] | null }> {
    await this.waitFor(
      () => `sync has stalled:\n${client.log().slice(-2_000)}`,
      () => client.end() !== null,
    );
    const result = await client.ended;
    if (result.status !== 0) return { result, holders: null };
    const [{ received }] = parseJsonResult(result)["uploads"] as [{ received: string[] }];
    const isHolder = (server: number) =>
      received.includes(this.addressOf(server)) || received.includes(`n${server}`);
    return { result, holders: this.servers.filter(isHolder) };
  }

  directoryOf(server: number, path: string): string {
    return this.rootOf(server, path.slice(1));
  }

  /** Returns the ID of the version that a server has, or null. */
  versionAt(server: number, path: string): string | null {
    try {
      return readFileSync(join(this.directoryOf(server, path), VERSION_FILE), "utf8");
    } catch {
      return null;
    }
  }

  expectVersion(server: number, path: string, { id, tree }: Version): void {
    const found = this.versionAt(server, path);
    if (found !== id) this.fail(`server ${server} has version ${found} of ${path} instead of ${id}`);
    const differences = compareTree(this.directoryOf(server, path), tree);
    if (differences.length > 0)
      this.fail(
        `server ${server} differs from version ${id} of ${path}:`,
        differences.slice(0, 10).join("\n"),
      );
  }

  /** Waits until every running server has the version. The switch is atomic, so each is compared only once. */
  async expectConvergence(path: string, version: Version, compared: readonly number[] = []): Promise<void> {
    const behind = () => this.started.filter((server) => this.versionAt(server, path) !== version.id);
    const describe = () => `servers ${behind().join(", ")} never got version ${version.id} of ${path}`;
    await this.waitFor(describe, () => behind().length === 0);
    for (const server of this.started)
      if (!compared.includes(server)) this.expectVersion(server, path, version);
  }

  /** Throws if a server has exited, or has logged an unexpected line since the last call. */
  expectHealthy(): void {
    for (const server of this.servers)
      for (const process of this.processesOf(server)) {
        const log = process.log();
        const checked = this.#checkedBytes.get(process) ?? 0;
        if (checked === log.length) continue;
        const lines = log.slice(checked).split("\n");
        this.#checkedBytes.set(process, log.length - (lines.pop() ?? "").length);
        const unexpected = lines.find((line) => isUnexpected(line, this.damagedPaths));
        if (unexpected !== undefined) this.fail(`server ${server} logged:`, unexpected);
      }
    this.assertAlive();
  }

  override async close(): Promise<void> {
    await Promise.all([...this.#clients].map((client) => client.stop("SIGKILL")));
    await Promise.all(this.started.map((server) => this.stop(server, "SIGKILL")));
    await super.close();
  }

  #signal(server: number, signal: "SIGCONT" | "SIGSTOP"): void {
    const child = this.processesOf(server).at(-1);
    if (child?.end() === null) child.signal(signal);
  }

  async waitFor(describe: () => string, condition: () => boolean, timeoutMs = STALL_MS): Promise<void> {
    const stalledAt = performance.now() + timeoutMs;
    const isOver = (): boolean => {
      this.expectHealthy();
      return condition() || (performance.now() > stalledAt && this.fail(describe()));
    };
    await until("a deployment", isOver, Infinity);
  }
}

function isUnexpected(line: string, damagedPaths: ReadonlySet<string>): boolean {
  if (!line.startsWith("{")) return true; // A stack trace, or a warning from Node.js.
  const { level = "", event = "", path = "", what, code } = JSON.parse(line) as Record<string, string>;
  // A server that replaces a deleted tree before it has noticed the deletion logs that it cannot keep that version.
  const isAboutDamage =
    DAMAGE_EVENTS.includes(event) || (what === "keep_version" && code === "stage_incomplete");
  if (isAboutDamage && damagedPaths.has(path)) return false;
  return level === "error" || UNEXPECTED_EVENTS.includes(event);
}
