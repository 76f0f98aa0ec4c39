/** Servers and clients of this checkout on loopback addresses. */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { shellWord } from "../../adapters/cli/output/text.ts";
import { commandIn } from "../../adapters/cli/command-list.ts";
import { loopback } from "./place.ts";
import { type Ended, endOf, type Environment } from "./process.ts";
import { CLIENT, type DirectoryOptions, serverCommand } from "./server.ts";
import { Servers } from "./servers.ts";

export type Row = Readonly<Record<string, unknown>>;

export type ClientOptions = {
  readonly environment?: Environment;
  readonly stdin?: "ignore" | "pipe";
  /** In a session of its own, which has no terminal. */
  readonly detached?: boolean;
};

export class Rig extends Servers {
  #scripts = 0;

  /** @param net  first three numbers of the servers' addresses, of this test file alone (`test/tidy.test.ts`) */
  static async create(net: string): Promise<Rig> {
    return new Rig(await loopback(net));
  }

  get keyFile(): string {
    return this.key.file;
  }
  get publicKey(): string {
    return this.key.publicLine;
  }

  /** Writes the files of a server: `/site` with one level, and the directories that are named. */
  configure(
    server: number,
    peers: readonly number[],
    directories: Readonly<Record<string, DirectoryOptions>> = {},
  ): void {
    this.writeFiles(server, peers, { site: {}, ...directories });
  }

  /** The command of a configured server. */
  commandOf(server: number): readonly string[] {
    const [config, db, host] = [this.configOf(server), this.dbOf(server), this.addressOf(server)];
    return serverCommand({ config, db, host, port: this.port, number: server });
  }

  /** Starts a configured server and waits until it answers. */
  start(server: number, ...more: readonly string[]): Promise<void> {
    return this.startUnder([], server, ...more);
  }

  /** The same under a command that runs it, such as strace. */
  startUnder(under: readonly string[], server: number, ...more: readonly string[]): Promise<void> {
    const soon = ["--keep-replaced", "2s"]; // tests wait until nothing is left over
    return this.run(server, [...under, ...this.commandOf(server), ...soon, ...more]);
  }

  async startAll(count: number): Promise<void> {
    const numbers = Array.from({ length: count }, (_, at) => at + 1);
    for (const each of numbers) if (!existsSync(this.configOf(each))) this.configure(each, numbers);
    await Promise.all(numbers.map((each) => this.start(each)));
  }

  /** Words of a command that signs with the key of this rig. */
  signed(command: string, ...more: readonly string[]): readonly string[] {
    return [command, "-i", this.keyFile, ...more];
  }

  /** Starts the client for the servers' port. */
  spawnClient(words: readonly string[], options: ClientOptions = {}): ChildProcess {
    const { environment = {}, stdin = "ignore", detached = false } = options;
    return spawn(process.execPath, this.#clientWords(words), {
      stdio: [stdin, "pipe", "pipe"],
      detached,
      env: this.environment(environment),
    });
  }

  /** Each run also checks that `--help` of the command lists the status with which it ended. */
  async client(words: readonly string[], environment: Environment = {}): Promise<Ended> {
    const ended = await endOf(this.spawnClient(words, { environment }));
    const name = commandIn(words);
    const { status } = ended;
    if (status !== null && !statusesOf(name).includes(status))
      throw new Error(
        `${name ?? "ciruela"} ended with ${status}, which its --help does not list: ${ended.stderr}`,
      );
    return ended;
  }

  /** Starts the client at a terminal of its own, which is its stdout. */
  spawnAtTerminal(words: readonly string[], environment: Environment = {}): ChildProcess {
    return spawn("script", ["-qec", this.commandLine(words), "/dev/null"], {
      stdio: ["pipe", "pipe", "inherit"],
      env: this.environment(environment),
    });
  }

  /** The client as a shell runs it. */
  commandLine(words: readonly string[]): string {
    return [process.execPath, ...this.#clientWords(words)].map(shellWord).join(" ");
  }

  /** Of a client: it has only the keys that it is given, and its temporary files are in the rig's folder. */
  environment(more: Environment = {}): Environment {
    const own = { HOME: this.path("home"), TMPDIR: this.path("tmp") };
    mkdirSync(own.TMPDIR, { recursive: true });
    return { PATH: process.env["PATH"], ...own, ...more };
  }

  /** A program that is a shell script. */
  script(text: string): string {
    const file = this.path(`script-${this.#scripts++}`);
    writeFileSync(file, `#!/bin/sh\n${text}\n`, { mode: 0o755 });
    return file;
  }

  #clientWords(words: readonly string[]): readonly string[] {
    return [CLIENT, "--port", String(this.port), ...words];
  }

  sync(...args: readonly string[]): Promise<Ended> {
    return this.client(this.signed("sync", ...args));
  }

  /** Payload bytes that a server has moved, by its status page. */
  async bytesOf(server: number, what: "fetched" | "reused" | "linked" | "served"): Promise<number> {
    const { transfer } = (await this.page(server)) as {
      transfer: Record<string, { bytes: number }>;
    };
    return transfer[what]?.bytes ?? Number.NaN;
  }
}

/** The output of `--json`: one object a line. */
export function rowsOf({ stdout }: Pick<Ended, "stdout">): readonly Row[] {
  if (!stdout.endsWith("\n")) throw new Error(`no whole lines: ${stdout}`);
  return stdout
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line) as Row);
}

/** The last of these rows. */
export function resultOf(ended: Pick<Ended, "stdout">): Row {
  const last = rowsOf(ended).at(-1);
  if (last?.["type"] !== "result") throw new Error(`no result: ${ended.stdout}`);
  return last;
}

/** Writes files of a tree, with the directories that they are in. */
export function plant(tree: string, files: Readonly<Record<string, string>>): string {
  for (const [name, content] of Object.entries(files)) {
    const path = join(tree, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, content);
  }
  return tree;
}

/** From the manual page, which has those of `--help`: to load the command would cost each test file a second. */
function statusesOf(name?: string): readonly number[] {
  const page = new URL(
    `../../packaging/man/ciruela${name === undefined ? "" : `-${name}`}.1`,
    import.meta.url,
  );
  const rows = readFileSync(page, "utf8").matchAll(/^\\fB([0-9, ]+)\\fR$/gm);
  return [...rows].flatMap(([, statuses = ""]) => statuses.split(", ").map(Number));
}
