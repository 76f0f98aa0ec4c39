/**
 * Checks deletions, expiries, approvals and retained files against a real build of each release that has records: in the
 * data that one build leaves to the other, and in a cluster of both. Requires git, the full history and a package registry.
 */
import { spawn } from "node:child_process";
import { existsSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { buildRelease, RELEASES } from "../integration/interop/harness/build-old-release.ts";
import { build, COMPILED_ADAPTERS } from "../support/ensure-built.ts";
import { collectOutput } from "../support/rig/child-processes.ts";
import { ClusterRig, type JsonRow, parseJsonRows, writeFileTree } from "../support/rig/cluster-rig.ts";
import { SERVER_PROGRAM } from "../support/rig/server-config.ts";

const RELEASES_WITH_RECORDS = RELEASES.slice(RELEASES.findIndex((commit) => commit.startsWith("5b655ecd")));
const EXIT_REJECTED = 3;
/** Long enough to stop one build and start the other on a busy machine. */
const EXPIRES_LATER = "--expires 20s";
const RETAIN = "--retain /assets/";
const POLL = { timeout: 60_000 };

/** Servers whose `check` hook rejects a page that starts with `bad`, and whose `/prod` needs two keys. */
class RecordCluster {
  readonly rig: ClusterRig;
  /** The program directory of the client. */
  client = COMPILED_ADAPTERS;

  static async create(servers: readonly number[]): Promise<RecordCluster> {
    const rig = await ClusterRig.create("127.0.246");
    onTestFinished(() => rig.close());
    const masterKeys = [rig.publicKey, rig.newKey("approver").publicLine];
    const settings = [
      "keep-versions: 5",
      `check: [${rig.script(`test -e ${rig.path("lenient")} || ! grep -q ^bad page`)}]`,
      `after: [${rig.script("! grep -q ^unhealthy page")}]`,
      "directories:",
      "  prod: { required-signatures: 2, environment: production }",
    ];
    for (const server of servers) {
      rig.writeFiles(server, servers, { site: {}, prod: {} }, { masterKeys });
      writeFileSync(join(rig.configOf(server), "server.yaml"), `${settings.join("\n")}\n`);
    }
    return new RecordCluster(rig);
  }

  constructor(rig: ClusterRig) {
    this.rig = rig;
  }

  start(server: number, programs: string): Promise<void> {
    const program = join(programs, "daemon/main.js");
    return this.rig.run(
      server,
      this.rig.commandOf(server).map((word) => (word === SERVER_PROGRAM ? program : word)),
    );
  }

  /** Replaces the client and the only server with another build. */
  async switchTo(programs: string): Promise<void> {
    if (this.rig.started.length > 0) await this.rig.stop(1);
    this.client = programs;
    await this.start(1, programs);
  }

  /** Runs a client command through the first server, and checks its exit status. */
  async run(line: string, status = 0): Promise<readonly JsonRow[]> {
    const { rig } = this;
    const words = [
      line,
      `-i ${line.startsWith("approve") ? "approver" : "key"} --json`,
      ...(/^(?!history).*\/prod\//.test(line) ? ["--environment production"] : []),
      ...(/^(?:sync|rollback|release)/.test(line) ? ["--confirm all -t 60s"] : []),
    ].flatMap((part) => part.split(" "));
    const args = [join(this.client, "cli/main.js"), "--port", `${rig.port}`, ...words, rig.addressOf(1)];
    const result = await collectOutput(
      spawn(process.execPath, args, { cwd: rig.directory, env: rig.environment() }),
    );
    expect(result.status, `${line}\n${result.stdout}${result.stderr}`).toBe(status);
    return parseJsonRows(result);
  }

  sync(path: string, page: string, options = "", status = 0): Promise<readonly JsonRow[]> {
    writeFileTree(this.rig.path(`source-${page}`), { page, [`assets/${page}.js`]: page });
    return this.run(`sync --replace source-${page}:${path} --message ${page} ${options}`.trim(), status);
  }

  /** Deploys a version that the policy first rejects, with an approval that is valid for `period`. */
  async syncApproved(path: string, page: string, period = "1h"): Promise<void> {
    const rows = await this.sync(path, page, "", EXIT_REJECTED);
    const command = rows.find(({ type }) => type === "rejected")?.["command"];
    await this.run(`approve -d ${path} ${/--version \w+/.exec(String(command))?.[0]} --valid-for ${period}`);
    await this.sync(path, page);
  }

  read(file: string, server = 1): string | null {
    const local = this.rig.rootOf(server, file);
    return existsSync(local) ? readFileSync(local, "utf8") : null;
  }

  /** Waits until every running server has this page at the path, or none if `page` is null. */
  async expectPage(path: string, page: string | null): Promise<void> {
    const { started } = this.rig;
    await expect
      .poll(() => started.map((server) => this.read(`${path}/page`, server)), { ...POLL, message: path })
      .toEqual(started.map(() => page));
  }

  /** Returns the live file, the history and the verified log of each path. */
  async snapshot(paths: readonly string[]): Promise<JsonRow> {
    const snapshot: Record<string, unknown> = {};
    for (const path of paths) {
      // A release lists a record of a later kind as an event, as its manual says.
      const log = (await this.run(`history -d ${path} --all --verify`)).filter(
        ({ type, action }) => type === "event" && (action !== "confirm" || this.client === COMPILED_ADAPTERS),
      );
      expect(new Set(log.map(({ signature }) => signature)), path).toEqual(new Set(["valid"]));
      const { versions } = (await this.rig.page(1, `/history${path}/`)) as JsonRow;
      const inode = statSync(this.rig.rootOf(1, `${path}/page`), { throwIfNoEntry: false })?.ino ?? null;
      snapshot[path] = { page: this.read(`${path}/page`), inode, versions, log };
    }
    return snapshot;
  }
}

describe.each(RELEASES_WITH_RECORDS)("records of release %s", { timeout: 600_000 }, (commit) => {
  const programs = { released: "", current: COMPILED_ADAPTERS };
  beforeAll(async () => {
    const [built] = await Promise.all([buildRelease(commit), build()]);
    if (!built.ok) throw new Error(built.why);
    programs.released = built.programs;
  }, 600_000);

  /** Stores every kind of record with one build, and uses them with the other. `name` prefixes the paths. */
  async function handOver(
    cluster: RecordCluster,
    name: string,
    to: keyof typeof programs,
  ): Promise<readonly string[]> {
    const [deleted, expired, expiring, retained] = ["deleted", "expired", "expiring", "retained"].map(
      (kind) => `/site/${name}-${kind}`,
    ) as [string, string, string, string];
    const approved = `/prod/${name}`;
    await cluster.sync(expired, "first", "--expires 5s");
    await cluster.syncApproved(approved, "first", "15s");
    await cluster.syncApproved(approved, "second");
    for (const page of ["first", "second"]) {
      await cluster.sync(deleted, page);
      await cluster.sync(retained, page, RETAIN);
    }
    await cluster.run(`delete -d ${deleted} --message Moved`);
    await cluster.expectPage(expired, null);
    const paths = [deleted, expired, retained, approved];
    const before = await cluster.snapshot(paths);
    await cluster.sync(expiring, "first", EXPIRES_LATER);

    await cluster.switchTo(programs[to]);
    expect(cluster.read(`${expiring}/page`)).toBe("first");
    const after = await cluster.snapshot(paths);
    // The current build may report additional fields.
    const [released, current] = to === "current" ? [before, after] : [after, before];
    expect(current).toMatchObject(released);
    expect(await cluster.rig.page(1)).toMatchObject({ problems: [] });
    await cluster.run(`rollback -d ${deleted}`);
    await cluster.expectPage(deleted, "second");
    await cluster.sync(retained, "third", RETAIN);
    await cluster.run(`rollback -d ${retained}`);
    await cluster.expectPage(retained, "second");
    for (const page of ["first", "second", "third"])
      expect(cluster.read(`${retained}/assets/${page}.js`)).toBe(page);
    await cluster.expectPage(expiring, null);
    // The approval of the first version has run out by now.
    await cluster.run(`rollback -d ${approved}`);
    await cluster.expectPage(approved, "first");
    await cluster.sync(approved, "third", "", EXIT_REJECTED);
    return [...paths, expiring];
  }

  test("survive an upgrade, and a downgrade after further changes", async () => {
    const cluster = await RecordCluster.create([1]);
    await cluster.switchTo(programs.released);
    const upgraded = await handOver(cluster, "old", "current");
    const current = await cluster.snapshot(upgraded);
    await handOver(cluster, "new", "released");
    expect(current).toMatchObject(await cluster.snapshot(upgraded));
  });

  test("remove nothing after an upgrade if the expiring version was rejected", async () => {
    const cluster = await RecordCluster.create([1]);
    await cluster.switchTo(programs.released);
    const paths = ["/site/once", "/site/twice", "/site/later"];
    for (const path of paths) await cluster.sync(path, "permanent");
    for (const path of [...paths, "/site/twice"])
      await cluster.sync(path, "bad", EXPIRES_LATER, EXIT_REJECTED);
    // This path expires last, so its removal shows that the server has passed the other expiries.
    await cluster.sync("/site/witness", "first", EXPIRES_LATER);
    await cluster.switchTo(programs.current);
    await cluster.sync("/site/later", "bad-again", "", EXIT_REJECTED);
    await cluster.expectPage("/site/witness", null);
    for (const path of paths) expect.soft(cluster.read(`${path}/page`), path).toBe("permanent");
  });

  test.each([
    ["current", "released", "current"],
    ["current", "current", "released"],
    ["released", "released", "current"],
    ["released", "current", "released"],
  ] as const)("converge with a %s client, a %s entry point and a %s peer", async (client, entry, peer) => {
    const cluster = await RecordCluster.create([1, 2, 3]);
    const { rig } = cluster;
    cluster.client = programs[client];
    await Promise.all([entry, entry, peer].map((each, at) => cluster.start(at + 1, programs[each])));
    await cluster.sync("/site/preview", "first", "--expires 15s");

    for (const page of ["first", "second"]) await cluster.sync("/site/a", page);
    await cluster.run("rollback -d /site/a");
    await cluster.expectPage("/site/a", "first");
    await cluster.run("delete -d /site/a");
    await cluster.expectPage("/site/a", null);
    await cluster.run("rollback -d /site/a");
    await cluster.expectPage("/site/a", "first");

    for (const page of ["first", "second"]) await cluster.syncApproved("/prod/a", page);
    await cluster.run("rollback -d /prod/a");
    await cluster.expectPage("/prod/a", "first");

    await cluster.sync("/site/a", "bad", "", EXIT_REJECTED);
    await cluster.expectPage("/site/a", "first");
    writeFileSync(rig.path("lenient"), "");
    await cluster.run("release retry -d /site/a");
    await cluster.expectPage("/site/a", "bad");

    for (const canary of ["n1", "n3"]) {
      await cluster.sync("/site/a", canary, `--canary ${canary},all`);
      await cluster.sync("/site/a", `unhealthy-${canary}`, `--canary ${canary},all`, EXIT_REJECTED);
      await cluster.expectPage("/site/a", canary);
    }
    await cluster.expectPage("/site/preview", null);

    // A returning server receives the records only from the other build.
    await rig.stop(3);
    await cluster.run("approve -d /prod/a --delete");
    await cluster.run("delete -d /prod/a");
    await cluster.start(3, programs[peer]);
    await cluster.expectPage("/prod/a", null);
    for (const server of rig.started)
      await expect.poll(() => rig.fetchPage(server, "/caught-up"), POLL).toMatchObject({ status: 200 });
    await cluster.expectPage("/site/a", "n3");
  });
});
