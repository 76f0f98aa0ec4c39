/**
 * Runs real servers as child processes, each with an arbitrary command, in a temporary directory that is deleted on
 * `close`.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { newKeyPair } from "../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { type PageResponse, fetchSecurePage } from "./closed-mode.ts";
import type { TestNetwork } from "./test-network.ts";
import {
  pauseBeforePoll,
  type RunningProcess,
  spawnProcess,
  type ProcessOptions,
} from "./child-processes.ts";
import { type TestServerConfig, type DirectoryOptions, writeConfig } from "./server-config.ts";
import { WAIT_TIMEOUT_MS } from "../time-limits.ts";

const CRASH_EXIT_STATUS = 70; // The server's exit status after an internal error.
const PAGE_TIMEOUT_MS = 5_000;

export type UploadKeyPair = {
  /** Path of the private key file, in OpenSSH format. */
  readonly file: string;
  /** The public key, in `authorized_keys` format. */
  readonly publicLine: string;
  readonly privateText: string;
};

export class ServerProcesses {
  readonly directory: string;
  /** The upload key that every server's `master.key` contains. */
  readonly key: UploadKeyPair;
  protected readonly testNetwork: TestNetwork;
  readonly #running = new Map<number, RunningProcess>();
  /** Every process started for each server, including those that have exited. */
  readonly #starts = new Map<number, RunningProcess[]>();

  /** @param parent The directory in which to create the temporary directory. */
  constructor(testNetwork: TestNetwork, parent: string = tmpdir()) {
    this.testNetwork = testNetwork;
    this.directory = mkdtempSync(join(parent, "ciruela-rig-"));
    this.key = this.newKey("key");
  }

  get port(): number {
    return this.testNetwork.port;
  }
  path(...parts: readonly string[]): string {
    return join(this.directory, ...parts);
  }
  addressOf(server: number): string {
    return this.testNetwork.addressOf(server);
  }
  /** Returns the directory in which a server stores the images of a base directory. */
  rootOf(server: number, key = "site"): string {
    return this.path(`server-${server}`, key);
  }
  configOf(server: number): string {
    return this.path(`server-${server}`, "config");
  }
  dbOf(server: number): string {
    return this.path(`server-${server}`, "db");
  }

  newKey(name: string): UploadKeyPair {
    const { public: publicLine, private: privateText } = newKeyPair(name);
    const file = this.path(name);
    writeFileSync(file, privateText, { mode: 0o600 });
    return { file, publicLine, privateText };
  }

  /** Writes a server's configuration files and creates its database directory. */
  writeFiles(
    server: number,
    peers: readonly number[],
    directories: Readonly<Record<string, DirectoryOptions>>,
    keys: Pick<TestServerConfig, "masterKeys" | "namedKeys"> = { masterKeys: [this.key.publicLine] },
  ): void {
    mkdirSync(this.dbOf(server), { recursive: true });
    const withRoots = Object.entries(directories).map(
      ([name, options]) => [name, { ...options, directory: this.rootOf(server, name) }] as const,
    );
    writeConfig(this.configOf(server), {
      ...keys,
      peers: peers.map((each) => this.addressOf(each)),
      directories: Object.fromEntries(withRoots),
    });
  }

  /** Starts a server with the given command, and waits until its status page responds. */
  async run(
    server: number,
    command: readonly string[],
    options: ProcessOptions = {},
    startMs = WAIT_TIMEOUT_MS,
  ): Promise<void> {
    const running = spawnProcess([...this.testNetwork.commandPrefix(server), ...command], options);
    this.#starts.set(server, [...this.processesOf(server), running]);
    this.#running.set(server, running);
    const deadline = performance.now() + startMs;
    for (let polls = 0; (await this.#get(server, "/status/").catch(() => null)) === null; polls++) {
      const end = running.end();
      if (end !== null) this.fail(`${this.nameOf(server)} exited with ${end} during startup`, running.log());
      if (performance.now() > deadline)
        this.fail(`${this.nameOf(server)} did not respond within ${startMs} ms`, running.log());
      await pauseBeforePoll(polls);
    }
  }

  /** Stops a server. Returns its exit status, or null if the signal killed it. */
  async stop(server: number, signal: NodeJS.Signals = "SIGTERM"): Promise<number | null> {
    const running = this.#runningOf(server);
    this.#running.delete(server);
    return running.stop(signal);
  }

  /** The numbers of the servers that have been started and not stopped. */
  get started(): readonly number[] {
    return [...this.#running.keys()];
  }

  /** Throws if a server that should be running has exited. */
  assertAlive(): void {
    for (const [server, running] of this.#running) {
      const end = running.end();
      if (end !== null) this.fail(`${this.nameOf(server)} has exited with ${end}`);
    }
  }

  pidOf(server: number): number {
    const running = this.#runningOf(server);
    // Another process may have reused the ID of a server that has exited.
    if (running.end() !== null) this.fail(`${this.nameOf(server)} has exited`, running.log());
    return running.pid;
  }

  /** Returns a server's log output across all of its restarts. */
  logOf(server: number): string {
    return this.processesOf(server)
      .map((each) => each.log())
      .join("");
  }

  /** Returns every process that was started for a server, oldest first. */
  protected processesOf(server: number): readonly RunningProcess[] {
    return this.#starts.get(server) ?? [];
  }

  /** Fetches and parses a JSON status page. Throws unless the HTTP status is 200. */
  async page(server: number, path = "/status/"): Promise<unknown> {
    const { status, body } = await this.fetchPage(server, path);
    if (status !== 200) this.fail(`page ${path} of server ${server}: status ${status}`);
    try {
      return JSON.parse(body);
    } catch {
      return this.fail(`page ${path} of server ${server} is not JSON: ${body.slice(0, 200)}`);
    }
  }

  /**
   * Fetches a page and returns the response whatever its status. Retries once, because a request can fail on a busy
   * machine.
   */
  async fetchPage(server: number, path: string): Promise<PageResponse> {
    try {
      return await this.#get(server, path).catch(() => this.#get(server, path));
    } catch (error) {
      return this.fail(`page ${path} of server ${server}: ${String(error)}`);
    }
  }

  /**
   * Kills the servers and deletes their files. Throws with the log of any crashed server, since the test itself would
   * only see a timeout.
   */
  async close(): Promise<void> {
    const crashed = [...this.#running].find(([, running]) => running.end() === CRASH_EXIT_STATUS);
    await Promise.all(this.started.map((each) => this.stop(each, "SIGKILL")));
    this.testNetwork.close();
    rmSync(this.directory, { recursive: true, force: true });
    if (crashed !== undefined)
      this.fail(`${this.nameOf(crashed[0])} has crashed`, crashed[1].log().slice(-2_000));
  }

  protected nameOf(server: number): string {
    return `server ${server}`;
  }

  protected fail(message: string, log = ""): never {
    throw new Error(`${message}\n${log}`);
  }

  #runningOf(server: number): RunningProcess {
    return this.#running.get(server) ?? this.fail(`${this.nameOf(server)} is not running`);
  }

  async #get(server: number, path: string): Promise<PageResponse> {
    const url = `http://${this.addressOf(server)}:${this.port}${path}`;
    const response = await fetch(url, {
      signal: AbortSignal.timeout(PAGE_TIMEOUT_MS),
      headers: { connection: "close" },
    });
    const type = response.headers.get("content-type") ?? "";
    // Status 426 means that the server requires TLS.
    if (response.status === 426) return fetchSecurePage(this.addressOf(server), this.port, path);
    return { status: response.status, body: await response.text(), type };
  }
}
