/**
 * A closed cluster behind one host name, with the configuration that `ciruela-server init` and `ciruela init` write.
 * It runs in private network and mount namespaces, whose `/etc/hosts` stands in for DNS.
 */
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { newKeyPair } from "../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import {
  type ProcessResult,
  type RunningProcess,
  spawnProcess,
  until,
  waitUntilListening,
} from "../../support/rig/child-processes.ts";
import { CLIENT_PROGRAM, machineOf, SERVER_PROGRAM } from "../../support/rig/server-config.ts";

export const FLEET_NAME = "fleet.test";
/** The bind-mounted file is overwritten in place at a constant size, so that no lookup finds it truncated. */
const HOSTS_BYTES = 1_024;

export class NamedFleet {
  readonly home = mkdtempSync(join(tmpdir(), "ciruela-fleet-"));
  readonly #key = newKeyPair("deploy@ci");
  readonly #namespaces = spawnProcess([
    "unshare",
    "--net",
    "--mount",
    "sh",
    "-c",
    "echo ready; exec sleep 3600",
  ]);
  readonly #processes: RunningProcess[] = [];
  /** Every process that each server has had, oldest first. */
  readonly #servers = new Map<number, readonly RunningProcess[]>();

  async initialise(): Promise<void> {
    await until("the namespaces exist", () => this.#namespaces.log() === "ready\n");
    writeFileSync(join(this.home, "key.pub"), `${this.#key.public.trim()}\n`);
    const setup = "ip link set lo up; mkdir build; touch hosts; mount --bind hosts /etc/hosts";
    requireSuccess(await this.#spawn(["sh", "-ec", setup]).ended);
    const options = ["-c", "config", "--deploy-key", "key.pub", "--directory", "site0", FLEET_NAME];
    const { stdout } = requireSuccess(
      await this.#spawn([process.execPath, SERVER_PROGRAM, "init", ...options]).ended,
    );
    const [fingerprint = ""] = /SHA256:\S+/.exec(stdout) ?? [];
    requireSuccess(await this.client("init", "-s", "build", "--cluster", fingerprint, FLEET_NAME));
  }

  /** Starts a server at an address that it has not had before. A restarted server keeps its machine ID and disks. */
  async start(server: number): Promise<void> {
    const earlier = this.#servers.get(server) ?? [];
    if (earlier.length === 0) this.#provision(server);
    const files = ["-c", `config${server}`, "--db-dir", `db${server}`];
    const identity = ["--override-hostname", `web${server}`, "--override-machine-id", machineOf(server)];
    const address = addressAt(server, earlier.length + 1);
    const running = this.#spawn([process.execPath, SERVER_PROGRAM, ...files, ...identity, "--host", address]);
    this.#servers.set(server, [...earlier, running]);
    if (!(await waitUntilListening(running, 60_000))) throw new Error(running.log());
  }

  async stop(server: number): Promise<void> {
    await this.#servers.get(server)?.at(-1)?.stop("SIGTERM");
  }

  /** Makes the name resolve to the current addresses of these servers. They notice at their next lookup. */
  publish(servers: readonly number[]): void {
    const lines = servers.map((server) => `${this.addressOf(server)} ${FLEET_NAME}\n`);
    writeFileSync(join(this.home, "hosts"), lines.join("").padEnd(HOSTS_BYTES, "\n"), { flag: "r+" });
  }

  addressOf(server: number): string {
    return addressAt(server, this.#servers.get(server)?.length ?? 1);
  }

  rootOf(server: number): string {
    return join(this.home, `site${server}`);
  }

  logs(): string {
    return [...this.#servers]
      .flatMap(([server, runs]) => runs.map((each) => `web${server}:\n${each.log()}`))
      .join("");
  }

  /** Runs a client command with `--json` in the project's directory. */
  client(...words: readonly string[]): Promise<ProcessResult> {
    return this.#spawn([process.execPath, CLIENT_PROGRAM, ...words, "--json"]).ended;
  }

  async close(): Promise<void> {
    await Promise.all([...this.#processes, this.#namespaces].map((each) => each.stop("SIGKILL")));
    rmSync(this.home, { recursive: true });
  }

  #provision(server: number): void {
    const config = join(this.home, `config${server}`);
    cpSync(join(this.home, "config"), config, { recursive: true });
    const site = join(config, "configs/site.yaml");
    writeFileSync(site, readFileSync(site, "utf8").replace("site0", `site${server}`));
    for (const directory of [this.rootOf(server), join(this.home, `db${server}`)]) mkdirSync(directory);
  }

  #spawn(command: readonly string[]): RunningProcess {
    const inside = ["nsenter", "-t", `${this.#namespaces.pid}`, "--net", "--mount", `--wd=${this.home}`];
    const env = { PATH: process.env["PATH"], HOME: this.home, CIRUELA_KEY: this.#key.private };
    const running = spawnProcess([...inside, ...command], { env });
    this.#processes.push(running);
    return running;
  }
}

function addressAt(server: number, starts: number): string {
  return `127.1.${starts}.${server}`;
}

export function requireSuccess(result: ProcessResult): ProcessResult {
  if (result.status === 0) return result;
  throw new Error(`the command exited with status ${result.status}\n${result.stdout}${result.stderr}`);
}
