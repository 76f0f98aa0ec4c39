/** The servers of one sequence, which has its own because it stops a server, adds one and revokes a key. */
import { existsSync, readdirSync, readFileSync, renameSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isInManifest } from "../../../../kernel/core/index/retain-manifest.ts";
import type { ClusterConditions, Files } from "../../../../sim/model/commands/path-model.ts";
import type { Signer } from "../../../../sim/model/commands/sequence-driver.ts";
import type { PageResponse } from "../../../support/rig/closed-mode.ts";
import type { UploadKeyPair } from "../../../support/rig/server-processes.ts";
import type { TestNetwork } from "../../../support/rig/test-network.ts";
import { DeploymentCluster } from "../cluster.ts";
import { PATHS } from "./command-line.ts";
import { ControlledHooks } from "./controlled-hooks.ts";

const PAGE_RETRIES = 10;

type DirectoryDiagnostics = { deploy_keys: string[]; voters: { is_voting: boolean } | null };
type Download = { stalled: boolean; is_checked: boolean; waits_for: unknown[] };
type History = { keep_versions: number; head: { signatures: unknown } | null; download: Download | null };

export class SequenceCluster extends DeploymentCluster {
  readonly hooks = new ControlledHooks(this.path("hooks"));
  readonly keys: Readonly<Record<Signer, UploadKeyPair>> = {
    owner: this.key,
    colleague: this.newKey("colleague"),
    approver: this.newKey("approver"),
  };

  /** The last of `servers` is the one that joins. */
  constructor(network: TestNetwork, checkout: string, { servers, needsApproval }: ClusterConditions) {
    super(network, servers + 1, checkout, ["site"]);
    const policy = needsApproval && { "required-signatures": 2, "allow-delete": true };
    for (const server of this.servers) {
      const settings = { "keep-versions": 20, ...this.hooks.settingsOf(server), ...policy };
      writeFileSync(join(this.configOf(server), "server.yaml"), JSON.stringify(settings));
    }
    this.setPeers(this.servers.slice(0, -1));
    this.setSigners(["owner", "colleague", "approver"]);
  }

  setPeers(servers: readonly number[]): void {
    this.#reconfigure(
      "peers.txt",
      servers.map((server) => this.addressOf(server)),
    );
  }

  setSigners(signers: readonly Signer[]): void {
    this.#reconfigure(
      "master.key",
      signers.map((signer) => this.keys[signer].publicLine.trim()),
    );
  }

  setKeepVersions(count: number): void {
    for (const server of this.servers) {
      const file = join(this.configOf(server), "server.yaml");
      const settings = JSON.parse(readFileSync(file, "utf8")) as object;
      writeFileSync(this.path("server.yaml"), JSON.stringify({ ...settings, "keep-versions": count }));
      renameSync(this.path("server.yaml"), file);
    }
    for (const server of this.running) this.processesOf(server).at(-1)?.signal("SIGHUP");
  }

  async keepsVersions(count: number): Promise<boolean> {
    return (await this.#pages<History>(`/history${PATHS.site}`)).every(
      (page) => page.keep_versions === count,
    );
  }

  /** Returns the site's files without the manifest, or null if the server does not have the path. */
  readSite(server: number): Files | null {
    const root = this.directoryOf(server, PATHS.site);
    while (existsSync(root)) {
      try {
        const names = readdirSync(root, { recursive: true, encoding: "utf8" }).filter(
          (name) => !isInManifest(`/${name}`) && statSync(join(root, name)).isFile(),
        );
        return Object.fromEntries(names.map((name) => [name, readFileSync(join(root, name), "utf8")]));
      } catch (error) {
        // A file is missing if the server has switched to another version meanwhile.
        if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      }
    }
    return null;
  }

  async isConnected(): Promise<boolean> {
    const pages = await this.#pages<{ peers: { silent_ms: number | null }[] }>("/diagnostics/");
    return pages.every(
      ({ peers }) => peers.filter((peer) => peer.silent_ms !== null).length === pages.length - 1,
    );
  }

  async hasVoters(): Promise<boolean> {
    return (await this.#directories()).every(({ voters }) => voters?.is_voting === true);
  }

  async hasKeyCount(count: number): Promise<boolean> {
    return (await this.#directories()).every((directory) => directory.deploy_keys.length === count);
  }

  /** Returns true once the server has its peers' versions, or names a path that it cannot get. */
  async hasCaughtUp(server: number): Promise<boolean> {
    const { status, body } = await this.fetchPage(server, "/caught-up");
    return status === 200 || body.trimEnd().includes("\n");
  }

  /** Returns true if no hook is running or queued, and no download of the site can make progress. */
  async isIdle(): Promise<boolean> {
    const isWaiting = ({ download }: History): boolean =>
      download === null || (!download.is_checked && (download.stalled || download.waits_for.length > 0));
    // Downloads come first, because the end of one queues an `after` hook.
    if (!(await this.#pages<History>(`/history${PATHS.site}`)).every(isWaiting)) return false;
    return (await this.#pages<{ after_pending: unknown[] }>("/status/")).every(
      (status) => status.after_pending.length === 0,
    );
  }

  /** Returns true if all running servers have accepted the same signature for the path, even if it is not yet live. */
  async agreesOn(path: string): Promise<boolean> {
    const pages = await this.#pages<History>(`/history${path}`);
    return new Set(pages.map(({ head }) => JSON.stringify(head?.signatures))).size === 1;
  }

  /** Counts the versions and records that servers have accepted. A client does not print every one that it signs. */
  countAcceptedChanges(): number {
    return this.running.flatMap((server) => this.logOf(server).match(/(upload|record)_accepted/g) ?? [])
      .length;
  }

  /** Retries for longer, because on a loaded machine the rounds can block this process beyond the timeout of a request. */
  override async fetchPage(server: number, route: string, retries = PAGE_RETRIES): Promise<PageResponse> {
    try {
      return await super.fetchPage(server, route);
    } catch (error) {
      this.expectHealthy();
      if (retries === 0) throw error;
      return this.fetchPage(server, route, retries - 1);
    }
  }

  async #directories(): Promise<readonly DirectoryDiagnostics[]> {
    const pages = await this.#pages<{ directories: Record<string, DirectoryDiagnostics> }>("/diagnostics/");
    return pages.flatMap(({ directories }) => Object.values(directories));
  }

  #pages<Page>(route: string): Promise<readonly Page[]> {
    return Promise.all(this.running.map((server) => this.page(server, route) as Promise<Page>));
  }

  /** Replaces a file atomically on every server, and reloads those that are running. */
  #reconfigure(name: string, lines: readonly string[]): void {
    for (const server of this.servers) {
      writeFileSync(this.path(name), `${lines.join("\n")}\n`);
      renameSync(this.path(name), join(this.configOf(server), name));
    }
    for (const server of this.running) this.processesOf(server).at(-1)?.signal("SIGHUP");
  }
}
