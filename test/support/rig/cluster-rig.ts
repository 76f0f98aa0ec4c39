/** End-to-end test harness that runs real servers and clients, built from this checkout, on loopback addresses. */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { shellQuote } from "../../../adapters/client/report/text-formatting.ts";
import { findCommandName } from "../../../adapters/cli/command-list.ts";
import { createLoopbackNetwork } from "./test-network.ts";
import { type ProcessResult, collectOutput, type Environment, until } from "./child-processes.ts";
import { CLIENT_PROGRAM, type DirectoryOptions, serverCommand } from "./server-config.ts";
import { ServerProcesses } from "./server-processes.ts";

export type JsonRow = Readonly<Record<string, unknown>>;

export type ClientOptions = {
  readonly environment?: Environment;
  readonly stdin?: "ignore" | "pipe";
  /** Starts the client in a new session, without a controlling terminal. */
  readonly detached?: boolean;
};

export class ClusterRig extends ServerProcesses {
  #scripts = 0;

  /**
   * @param net The first three octets of the servers' addresses. Each test file needs its own, which
   *   `test/repo/conventions.test.ts` checks.
   */
  static async create(net: string): Promise<ClusterRig> {
    return new ClusterRig(await createLoopbackNetwork(net));
  }

  get keyFile(): string {
    return this.key.file;
  }
  get publicKey(): string {
    return this.key.publicLine;
  }

  /** Writes a server's configuration: a one-level `/site` directory, plus the given `directories`. */
  configure(
    server: number,
    peers: readonly number[],
    directories: Readonly<Record<string, DirectoryOptions>> = {},
  ): void {
    this.writeFiles(server, peers, { site: {}, ...directories });
  }

  /** Returns the command line that starts a configured server. */
  commandOf(server: number): readonly string[] {
    const [config, db, host] = [this.configOf(server), this.dbOf(server), this.addressOf(server)];
    return serverCommand({ config, db, host, port: this.port, number: server });
  }

  /** Starts a configured server and waits until it responds. */
  start(server: number, ...more: readonly string[]): Promise<void> {
    return this.startUnder([], server, ...more);
  }

  /** Starts a configured server under a wrapper command such as strace, and waits until it responds. */
  startUnder(wrapper: readonly string[], server: number, ...more: readonly string[]): Promise<void> {
    const shortRetention = ["--keep-replaced", "2s"]; // Use a short delay, because tests wait for replaced trees to be deleted.
    return this.run(server, [...wrapper, ...this.commandOf(server), ...shortRetention, ...more]);
  }

  async startAll(count: number): Promise<void> {
    const numbers = Array.from({ length: count }, (_, at) => at + 1);
    for (const each of numbers) if (!existsSync(this.configOf(each))) this.configure(each, numbers);
    await Promise.all(numbers.map((each) => this.start(each)));
  }

  /** Replaces a key file of a running server, and waits until the server has loaded it. */
  async changeKeys(server: number, name: string, content: string): Promise<void> {
    const countLoads = (): number => this.logOf(server).split('"keys_loaded"').length - 1;
    await until("the server has loaded its keys", () => countLoads() > 0);
    const before = countLoads();
    const file = join(this.configOf(server), name);
    writeFileSync(`${file}.new`, content);
    renameSync(`${file}.new`, file);
    await until("the server has loaded the new keys", () => countLoads() > before);
  }

  /** Returns the arguments for a client command that signs with the rig's upload key. */
  signed(command: string, ...more: readonly string[]): readonly string[] {
    return [command, "-i", this.keyFile, ...more];
  }

  /** Spawns the client with `--port` set to the servers' port. */
  spawnClient(words: readonly string[], options: ClientOptions = {}): ChildProcess {
    const { environment = {}, stdin = "ignore", detached = false } = options;
    return spawn(process.execPath, this.#clientWords(words), {
      stdio: [stdin, "pipe", "pipe"],
      detached,
      env: this.environment(environment),
    });
  }

  /**
   * Runs the client to completion, and also checks that its exit status is one that the command's `--help` documents.
   */
  async client(words: readonly string[], environment: Environment = {}): Promise<ProcessResult> {
    const result = await collectOutput(this.spawnClient(words, { environment }));
    const name = findCommandName(words);
    const { status } = result;
    if (status !== null && !documentedStatusesOf(name).includes(status))
      throw new Error(
        `${name ?? "ciruela"} exited with status ${status}, which its --help does not list: ${result.stderr}`,
      );
    return result;
  }

  /** Spawns the client with its stdout attached to a pseudo-terminal. */
  spawnAtTerminal(words: readonly string[], environment: Environment = {}): ChildProcess {
    return spawn("script", ["-qec", this.commandLine(words), "/dev/null"], {
      stdio: ["pipe", "pipe", "inherit"],
      env: this.environment(environment),
    });
  }

  /** Returns the client's command line, quoted for a shell. */
  commandLine(words: readonly string[]): string {
    return [process.execPath, ...this.#clientWords(words)].map(shellQuote).join(" ");
  }

  /**
   * Returns an isolated client environment: `HOME` and `TMPDIR` are inside the rig's directory, so the user's own keys
   * are not found.
   */
  environment(more: Environment = {}): Environment {
    const isolated = { HOME: this.path("home"), TMPDIR: this.path("tmp") };
    mkdirSync(isolated.TMPDIR, { recursive: true });
    return { PATH: process.env["PATH"], ...isolated, ...more };
  }

  /** Writes an executable shell script and returns its path. As a hook, it runs among the deployed files. */
  script(text: string): string {
    const file = this.path(`script-${this.#scripts++}`);
    writeFileSync(file, `#!/bin/sh\ncd "\${CIRUELA_DIR:-.}" || exit\n${text}\n`, { mode: 0o755 });
    return file;
  }

  #clientWords(words: readonly string[]): readonly string[] {
    return [CLIENT_PROGRAM, ...(words.includes("--port") ? [] : ["--port", String(this.port)]), ...words];
  }

  sync(...args: readonly string[]): Promise<ProcessResult> {
    return this.client(this.signed("sync", ...args));
  }

  /** Returns one of the payload byte counters from a server's status page. */
  async bytesOf(server: number, counter: "fetched" | "reused" | "linked" | "served"): Promise<number> {
    const { transfer } = (await this.page(server)) as {
      transfer: Record<string, { bytes: number }>;
    };
    return transfer[counter]?.bytes ?? Number.NaN;
  }
}

/** Parses `--json` output, which has one JSON object per line. */
export function parseJsonRows({ stdout }: Pick<ProcessResult, "stdout">): readonly JsonRow[] {
  if (!stdout.endsWith("\n")) throw new Error(`incomplete last line: ${stdout}`);
  return stdout
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line) as JsonRow);
}

/** Returns the final `result` object of `--json` output. */
export function parseJsonResult(result: Pick<ProcessResult, "stdout">): JsonRow {
  const last = parseJsonRows(result).at(-1);
  if (last?.["type"] !== "result") throw new Error(`no result: ${result.stdout}`);
  return last;
}

/** Writes `files` under the directory `tree`, creating parent directories as needed. */
export function writeFileTree(tree: string, files: Readonly<Record<string, string>>): string {
  for (const [name, content] of Object.entries(files)) {
    const path = join(tree, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, content);
  }
  return tree;
}

/**
 * Reads a command's documented exit statuses from its man page. Loading the command for its `--help` would cost each
 * test file a second.
 */
function documentedStatusesOf(name?: string): readonly number[] {
  const page = new URL(
    `../../../packaging/man/ciruela${name === undefined ? "" : `-${name}`}.1`,
    import.meta.url,
  );
  const rows = readFileSync(page, "utf8").matchAll(/^\\fB([0-9, ]+)\\fR$/gm);
  return [...rows].flatMap(([, statuses = ""]) => statuses.split(", ").map(Number));
}
