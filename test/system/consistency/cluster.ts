/** A cluster of real servers, with the operations by which an operator changes its membership or its release. */
import { spawn } from "node:child_process";
import { cpSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { buildRelease } from "../../integration/interop/harness/build-old-release.ts";
import { COMPILED_ADAPTERS } from "../../support/ensure-built.ts";
import { collectOutput, pause, until } from "../../support/rig/child-processes.ts";
import { configureClosedMode, TEST_CLUSTER_KEY } from "../../support/rig/closed-mode.ts";
import { parseJsonRows, writeFileTree } from "../../support/rig/cluster-rig.ts";

export const PATH = "/site/current";
/** A release that has the feature `votes` but not `membership`, and derives its voters from `peers.txt`. */
const DERIVED_VOTERS_COMMIT = "e0cc90e8948f960756960e71c7a5aceeab70100c";
const TIMEOUT_MS = 90_000;

export async function buildOldPrograms() {
  const built = await buildRelease(DERIVED_VOTERS_COMMIT);
  if (!built.ok) throw new Error(built.why);
  return built.programs;
}

export class Cluster {
  #programs = new Map();
  #isClosed;
  #highest;

  constructor(rig, count, { isClosed = false, programs = COMPILED_ADAPTERS } = {}) {
    this.rig = rig;
    /** The servers in `peers.txt`, oldest first. */
    this.servers = Array.from({ length: count }, (_, at) => at + 1);
    this.#isClosed = isClosed;
    this.#highest = count;
    for (const server of this.servers) this.#configure(server, programs);
  }

  #configure(server, programs) {
    this.#programs.set(server, programs);
    this.rig.configure(server, this.servers);
    if (this.#isClosed) configureClosedMode(this.rig.configOf(server));
  }

  start(server) {
    const program = join(this.#programs.get(server), "daemon/main.js");
    return this.rig.run(server, [...this.rig.commandOf(server).with(1, program), "--keep-replaced", "2s"]);
  }

  async startAndDeploy() {
    await Promise.all(this.servers.map((server) => this.start(server)));
    const source = writeFileTree(this.rig.path("source"), { counter: "" });
    await this.succeed(1, [
      "sync",
      "--replace",
      `${source}:${PATH}`,
      "--confirm",
      String(this.servers.length),
    ]);
  }

  /** Runs a client command with `--json` against `hosts`. The status is null if the command hung. */
  client(hosts, words, { programs = COMPILED_ADAPTERS, skewMs = 0, gid } = {}) {
    const { rig } = this;
    const clock = `data:text/javascript,const now=Date.now;Date.now=()=>now()+${skewMs}`;
    const program = ["--import", clock, join(programs, "cli/main.js"), "--port", String(rig.port)];
    const options = [
      "--json",
      "-i",
      rig.keyFile,
      ...(this.#isClosed ? ["--cluster", TEST_CLUSTER_KEY.id] : []),
    ];
    return collectOutput(
      spawn(
        process.execPath,
        [...program, ...words, ...options, ...hosts.map((host) => rig.addressOf(host))],
        {
          stdio: ["ignore", "pipe", "pipe"],
          env: rig.environment({ HOME: rig.path(`home-${gid ?? "operator"}`) }),
          gid,
          timeout: TIMEOUT_MS,
          killSignal: "SIGKILL",
        },
      ),
    );
  }

  async succeed(server, words, options) {
    const { status, stdout, stderr } = await this.client([server], words, options);
    if (status !== 0) throw new Error(`${words.join(" ")} exited with status ${status}\n${stdout}${stderr}`);
    return { stdout };
  }

  changeVoters(action, ...servers) {
    const names = servers.map((server) => this.rig.addressOf(server));
    return this.succeed(this.servers[0], ["voters", action, "-d", "/site", ...names]);
  }

  async listVoters(server) {
    const rows = parseJsonRows(await this.client([server], ["voters", "list", "-d", "/site"]));
    return rows.find(({ type }) => type === "voters") ?? rows.at(-1);
  }

  /** Waits until `voters` are the list, all of them vote, and every server reports the same cluster ID. */
  async untilVotersAre(voters) {
    let lists = [];
    const isExpected = ({ cluster_id: cluster, voters: seats }) =>
      typeof cluster === "string" &&
      cluster === lists[0].cluster_id &&
      seats.length === voters.length &&
      seats.every(
        ({ machine_id: machine, state }) =>
          voters.includes(Number(machine)) && ["ready", "fetching"].includes(state),
      );
    const poll = async () => {
      await pause(1_000);
      lists = [];
      for (const server of this.servers) {
        lists.push(await this.listVoters(server));
        if (!isExpected(lists.at(-1))) return false;
      }
      return true;
    };
    await until(`the voters are ${voters.join(", ")}`, poll, TIMEOUT_MS).catch((cause) => {
      throw new Error(`the servers report ${JSON.stringify(lists)}`, { cause });
    });
    return lists[0];
  }

  #setPeers(servers) {
    this.servers = servers;
    const text = servers.map((server) => `${this.rig.addressOf(server)}\n`).join("");
    for (const server of servers) {
      writeFileSync(this.rig.path("peers.txt"), text);
      renameSync(this.rig.path("peers.txt"), join(this.rig.configOf(server), "peers.txt"));
      if (this.rig.started.includes(server)) process.kill(this.rig.pidOf(server), "SIGHUP");
    }
  }

  async addServer() {
    const server = ++this.#highest;
    this.#configure(server, COMPILED_ADAPTERS);
    await this.start(server);
    this.#setPeers([...this.servers, server]);
    return server;
  }

  async destroy(server) {
    await this.rig.stop(server, "SIGKILL");
    this.#setPeers(this.servers.filter((other) => other !== server));
  }

  /** Backs up a server, runs `meanwhile`, and then puts the outdated database and images back. */
  async restoreAfter(server, meanwhile) {
    const directories = [this.rig.dbOf(server), this.rig.rootOf(server)];
    await this.rig.stop(server);
    for (const each of directories)
      cpSync(each, `${each}.backup`, { recursive: true, preserveTimestamps: true });
    await this.start(server);
    await meanwhile();
    await this.rig.stop(server, "SIGKILL");
    for (const each of directories) {
      rmSync(each, { recursive: true });
      renameSync(`${each}.backup`, each);
    }
    await this.start(server);
  }

  async upgrade(server) {
    if (this.rig.started.includes(server)) await this.rig.stop(server);
    this.#programs.set(server, COMPILED_ADAPTERS);
    await this.start(server);
  }
}
