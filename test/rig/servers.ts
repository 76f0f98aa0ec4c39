/** Real servers as processes, each by any command, in one folder that goes away with them. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { newKeyPair } from "../../adapters/keys/pair.ts";
import { type Answer, securePage } from "./closed.ts";
import type { Place } from "./place.ts";
import { pause, type Running, start, type StartOptions } from "./process.ts";
import { type Config, type DirectoryOptions, writeConfig } from "./server.ts";

const START_MS_MAX = 55_000; // on a machine with twenty times as much to do as it has processors
const CRASHED = 70; // exit status after a bug
const LOOK_MS = 5;
const PAGE_MS_MAX = 5_000;

export type Key = {
  /** File of the private key, as OpenSSH writes it. */
  readonly file: string;
  /** A line of `authorized_keys`. */
  readonly publicLine: string;
  readonly privateText: string;
};

export class Servers {
  readonly folder: string;
  /** Of `master.key` on every server. */
  readonly key: Key;
  protected readonly place: Place;
  readonly #running = new Map<number, Running>();
  /** Every start of a server. */
  readonly #starts = new Map<number, Running[]>();

  /** @param parent  where its folder is made */
  constructor(place: Place, parent: string = tmpdir()) {
    this.place = place;
    this.folder = mkdtempSync(join(parent, "ciruela-rig-"));
    this.key = this.newKey("key");
  }

  get port(): number {
    return this.place.port;
  }
  path(...parts: readonly string[]): string {
    return join(this.folder, ...parts);
  }
  addressOf(server: number): string {
    return this.place.addressOf(server);
  }
  /** Where a server keeps the images of a base directory. */
  rootOf(server: number, key = "site"): string {
    return this.path(`server-${server}`, key);
  }
  configOf(server: number): string {
    return this.path(`server-${server}`, "config");
  }
  dbOf(server: number): string {
    return this.path(`server-${server}`, "db");
  }

  newKey(name: string): Key {
    const { public: publicLine, private: privateText } = newKeyPair(name);
    const file = this.path(name);
    writeFileSync(file, privateText, { mode: 0o600 });
    return { file, publicLine, privateText };
  }

  /** Writes the files of a server. */
  writeFiles(
    server: number,
    peers: readonly number[],
    directories: Readonly<Record<string, DirectoryOptions>>,
    keys: Pick<Config, "masterKeys" | "namedKeys"> = { masterKeys: [this.key.publicLine] },
  ): void {
    mkdirSync(this.dbOf(server), { recursive: true });
    const placed = Object.entries(directories).map(
      ([name, options]) => [name, { ...options, directory: this.rootOf(server, name) }] as const,
    );
    writeConfig(this.configOf(server), {
      ...keys,
      peers: peers.map((each) => this.addressOf(each)),
      directories: Object.fromEntries(placed),
    });
  }

  /** Starts a server by a command, and waits until it answers. */
  async run(
    server: number,
    command: readonly string[],
    options: StartOptions = {},
    startMs = START_MS_MAX,
  ): Promise<void> {
    const running = start([...this.place.under(server), ...command], options);
    this.#starts.set(server, [...(this.#starts.get(server) ?? []), running]);
    this.#running.set(server, running);
    const deadline = performance.now() + startMs;
    while ((await this.#get(server, "/status/").catch(() => null)) === null) {
      const end = running.end();
      if (end !== null) this.fail(`${this.nameOf(server)} ended with ${end} at its start`, running.log());
      if (performance.now() > deadline)
        this.fail(`${this.nameOf(server)} does not answer in ${startMs} ms`, running.log());
      await pause(LOOK_MS);
    }
  }

  /** Ends a server, and returns its exit status; null for a signal that it did not handle. */
  async stop(server: number, signal: NodeJS.Signals = "SIGTERM"): Promise<number | null> {
    const running = this.#runningOf(server);
    this.#running.delete(server);
    return running.stop(signal);
  }

  /** Servers that were started and not stopped. */
  get started(): readonly number[] {
    return [...this.#running.keys()];
  }

  /** Fails if a server that should run has ended. */
  alive(): void {
    for (const [server, running] of this.#running) {
      const end = running.end();
      if (end !== null) this.fail(`${this.nameOf(server)} has ended with ${end}`);
    }
  }

  pidOf(server: number): number {
    return this.#runningOf(server).pid;
  }

  /** All that a server has written since its first start. */
  logOf(server: number): string {
    return (this.#starts.get(server) ?? []).map((each) => each.log()).join("");
  }

  /** A page of JSON, which must be there. */
  async page(server: number, path = "/status/"): Promise<unknown> {
    const { status, body } = await this.answer(server, path);
    if (status !== 200) this.fail(`page ${path} of server ${server}: status ${status}`);
    try {
      return JSON.parse(body);
    } catch {
      return this.fail(`page ${path} of server ${server} is no JSON: ${body.slice(0, 200)}`);
    }
  }

  /** Any answer to a request for a page. On a busy machine a server may need a second request. */
  async answer(server: number, path: string): Promise<Answer> {
    try {
      return await this.#get(server, path).catch(() => this.#get(server, path));
    } catch (error) {
      return this.fail(`page ${path} of server ${server}: ${String(error)}`);
    }
  }

  /** Fails with the log of a server that has crashed unnoticed: a test only sees that others wait for it. */
  async close(): Promise<void> {
    const crashed = [...this.#running].find(([, running]) => running.end() === CRASHED);
    await Promise.all(this.started.map((each) => this.stop(each, "SIGKILL")));
    this.place.close();
    rmSync(this.folder, { recursive: true, force: true });
    if (crashed !== undefined)
      this.fail(`${this.nameOf(crashed[0])} has crashed`, crashed[1].log().slice(-2_000));
  }

  protected nameOf(server: number): string {
    return `server ${server}`;
  }

  protected fail(what: string, log = ""): never {
    throw new Error(`${what}\n${log}`);
  }

  #runningOf(server: number): Running {
    return this.#running.get(server) ?? this.fail(`${this.nameOf(server)} does not run`);
  }

  async #get(server: number, path: string): Promise<Answer> {
    const url = `http://${this.addressOf(server)}:${this.port}${path}`;
    const response = await fetch(url, {
      signal: AbortSignal.timeout(PAGE_MS_MAX),
      headers: { connection: "close" },
    });
    const type = response.headers.get("content-type") ?? "";
    // It speaks TLS alone.
    if (response.status === 426) return securePage(this.addressOf(server), this.port, path);
    return { status: response.status, body: await response.text(), type };
  }
}
