/**
 * Fixture for the hostile-input tests: two real servers with a memory limit. After each attack, it checks that the
 * servers are healthy and that no file has changed. It prints a table of outcomes when it is closed.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { spawnSync } from "node:child_process";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { build } from "../../support/ensure-built.ts";
import { until } from "../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../support/rig/cluster-rig.ts";
import { type MemoryCgroup, createMemoryCgroup } from "./memory-cgroup.ts";

/** Memory limit for each server, which no attack may cause it to exceed. */
const MEMORY_MIB_MAX = 256;
const SERVERS = [1, 2] as const;
/** Number of a server that is listed in `peers.txt` but not running. The tests send from its address. */
export const LISTED_HOST = 3;
/** Number of a host that is not in any server's `peers.txt`. */
export const UNLISTED_HOST = 66;

export const INITIAL_FILES = { "data.json": '{"rate": 1}\n', "in/large": "large ".repeat(30_000) };

export class TargetServers {
  readonly rig: ClusterRig;
  readonly outside: string;
  #uploads = 0;
  #pids: readonly number[] = [];
  #before = "";
  /** Heading printed above the table of outcomes. */
  readonly #part: string;
  readonly #lines: string[] = [];
  /** Peak memory of both servers as of the last attack, formatted for printing. */
  #memory = "";
  /** One memory cgroup per server. Empty if cgroups are unavailable. */
  readonly #groups: readonly MemoryCgroup[];

  private constructor(rig: ClusterRig, heading: string) {
    this.rig = rig;
    this.#part = heading;
    const bytes = MEMORY_MIB_MAX * 1024 * 1024;
    this.#groups = SERVERS.flatMap(
      (each) => createMemoryCgroup(`ciruela-hostile-${process.pid}-${each}`, bytes) ?? [],
    );
    this.outside = mkdtempSync(join(tmpdir(), "ciruela-hostile-"));
    writeFileSync(join(this.outside, "secret"), "a secret of this machine\n".repeat(2_000));
  }

  /**
   * Starts both servers and uploads an initial image.
   *
   * @param net first three octets of the servers' addresses, unique to each test file
   * @param prepare modifies each server's configuration directory before it starts
   */
  static async create(
    net: string,
    heading: string,
    prepare: (config: string) => void = () => {},
  ): Promise<TargetServers> {
    await build();
    const targets = new TargetServers(await ClusterRig.create(net), heading);
    const { rig } = targets;
    for (const each of SERVERS) {
      rig.configure(each, [...SERVERS, LISTED_HOST]);
      prepare(rig.configOf(each));
    }
    await Promise.all(SERVERS.map((each, at) => rig.startUnder(targets.#groups[at]?.under ?? [], each)));
    targets.#before = targets.#look();
    await targets.upload("current", INITIAL_FILES);
    targets.#pids = SERVERS.map((each) => rig.pidOf(each));
    return targets;
  }

  /** Returns the first server's counters of rejected datagrams, from its status page. */
  async refused(): Promise<{ readonly unlisted: number; readonly undecodable: number }> {
    const page = (await this.rig.page(1)) as {
      datagrams_refused: { unlisted: number; undecodable: number };
    };
    return page.datagrams_refused;
  }

  tree(name: string, files: Readonly<Record<string, string>>): string {
    return writeFileTree(this.rig.path("trees", name), files);
  }

  /**
   * Performs a valid upload, checks that nothing else changed, and returns the milliseconds until both servers had it.
   */
  async upload(name: string, files: Readonly<Record<string, string>>): Promise<number> {
    const { rig } = this;
    const source = this.tree(name, files);
    const begin = performance.now();
    const ended = await rig.sync("--replace", `${source}:/site/${name}`, rig.addressOf(1));
    if (ended.status !== 0) throw new Error(`an honest upload fails: ${ended.stdout}${ended.stderr}`);
    await until("both servers have the image", () => SERVERS.every((each) => this.has(each, name, files)));
    const durationMs = performance.now() - begin;
    this.#expectSame(`the upload of ${name}`, name);
    this.#before = this.#look();
    return durationMs;
  }

  /** Adds an image that the test uploaded itself to the expected state, and checks that nothing else changed. */
  async expectUploaded(name: string): Promise<void> {
    await until("both servers have the image", () =>
      SERVERS.every((each) => existsSync(join(this.rig.rootOf(each), name))),
    );
    this.#expectSame(`the upload of ${name}`, name);
    this.#before = this.#look();
  }

  /**
   * Checks that the servers survived an attack with their files unchanged and still accept uploads, then records the
   * outcome.
   */
  async expectUnharmed(attack: string, outcome: string): Promise<void> {
    const { rig } = this;
    for (const [at, each] of SERVERS.entries()) {
      if (rig.pidOf(each) !== this.#pids[at]) throw new Error(`server ${each} has restarted`);
      const mib = peakMemoryMiB(rig.pidOf(each));
      if ((this.#groups[at]?.kills() ?? 0) > 0)
        throw new Error(`${attack}: server ${each} ran out of memory`);
      if (mib > MEMORY_MIB_MAX) throw new Error(`${attack}: server ${each} had ${mib} MiB`);
      const log = rig.logOf(each);
      if (/"crashed"|assert/i.test(log)) throw new Error(`${attack}: server ${each}: ${log.slice(-2_000)}`);
    }
    this.#expectSame(attack, null);
    const name = `honest-${++this.#uploads}`;
    await this.upload(name, { file: `${name} `.repeat(20_000) });
    this.#lines.push(`| ${attack} | ${outcome} |`);
    this.#memory = SERVERS.map((each) => peakMemoryMiB(rig.pidOf(each))).join(" and ");
  }

  async close(): Promise<void> {
    const table = ["| Attack | Outcome |", "| --- | --- |", ...this.#lines].join("\n");
    process.stdout.write(`${this.#part}\n${table}\nPeak memory of the two servers: ${this.#memory} MiB.\n`);
    await this.rig.close();
    for (const group of this.#groups) group.end();
    rmSync(this.outside, { recursive: true });
  }

  has(server: number, name: string, files: Readonly<Record<string, string>>): boolean {
    try {
      return Object.entries(files).every(
        ([file, content]) => readFileSync(join(this.rig.rootOf(server), name, file), "utf8") === content,
      );
    } catch {
      return false;
    }
  }

  #expectSame(when: string, except: string | null): void {
    const [expected, actual] = [this.#before, this.#look()].map((checksums) =>
      checksums
        .split("\n")
        .filter((line) => except === null || !line.includes(`/site/${except}/`))
        .join("\n"),
    );
    if (expected !== actual) throw new Error(`${when}: expected ${expected}, found ${actual}`);
  }

  /** Returns checksums of all synchronised files, and of the outside directory that servers must never touch. */
  #look(): string {
    const roots = [...SERVERS.map((each) => this.rig.rootOf(each)), this.outside];
    const script = 'find "$@" -type f -not -path "*/.tmp.*" -exec sha1sum {} + | sort -k2';
    return spawnSync("sh", ["-c", script, "sh", ...roots], { encoding: "utf8" }).stdout;
  }
}

/** Returns the peak resident memory of a process, in MiB. */
function peakMemoryMiB(pid: number): number {
  const kib = /^VmHWM:\s+(\d+) kB/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1];
  return Math.ceil(Number(kib) / 1024);
}
