/**
 * One path of the operator: the commands that change it, the versions that its servers have served, and a model of its
 * history.
 *
 * A server has served a version if a poll found it on the disk, or if the `after` hook has started for it. The hook also
 * reveals versions that were live only between two polls.
 */
import { keyedPrng, type Prng } from "../../../../kernel/core/base/prng.ts";
import type { RunningProcess } from "../../../support/rig/child-processes.ts";
import type { DeploymentCluster } from "../cluster.ts";
import { pick } from "../random.ts";
import { writeTree } from "../tree.ts";
import type { HookedBase, Hooks } from "./hooks.ts";
import { findFalseClaim } from "./last-line.ts";
import { createRelease, formatRelease, type Release } from "./release.ts";

export type Command = {
  readonly text: string;
  readonly client: RunningProcess;
  /** Resolves with the version that each server served when the client exited. */
  readonly servedAtExit: Promise<ReadonlyMap<number, Release | null>>;
};

const FORMATS = [[], [], ["--concise"], ["--concise"], ["--json"]] as const;
const RECENT_STEPS = 8;

export class Site {
  readonly cluster: DeploymentCluster;
  readonly hooks: Hooks;
  readonly base: HookedBase;
  readonly path: string;
  prng: Prng;
  /** The version that every server must serve between operations. */
  live: Release;
  /** The versions that `rollback` may restore. There are several only if a race has decided whether one was verified. */
  previous: readonly Release[] = [];
  readonly #releases = new Map<string, Release>();
  readonly #seenOn = new Map<Release, Set<number>>();
  /** The only servers that may serve each broken version. */
  readonly #canaries = new Map<Release, readonly number[]>();
  readonly #steps: { readonly text: string; readonly client?: RunningProcess }[] = [];

  constructor(cluster: DeploymentCluster, hooks: Hooks, base: HookedBase, name: string) {
    this.cluster = cluster;
    this.hooks = hooks;
    this.base = base;
    this.path = `/${base}/${name}`;
    this.prng = keyedPrng(name);
    this.live = this.newRelease();
  }

  newRelease(): Release {
    const release = createRelease(`${this.path.split("/")[2]}-v${this.#releases.size + 1}`);
    this.#releases.set(release.id, release);
    this.#seenOn.set(release, new Set());
    writeTree(this.cluster.path("releases", release.id), new Map(), release.tree);
    return release;
  }

  /** Fails the test if any other server ever serves the version. */
  confine(release: Release, canaries: readonly number[]): void {
    this.#canaries.set(release, canaries);
  }

  sync(release: Release, options: readonly string[] = []): Command {
    const target = `${this.cluster.path("releases", release.id)}:${this.path}`;
    return this.#start(`sync ${formatRelease(release)}`, ["sync", "--replace", target], options);
  }

  rollback(): Command {
    return this.#start("rollback", ["rollback", "-d", this.path], []);
  }

  /** Deploys a good version to every running server. */
  async deploy(release: Release = this.newRelease(), options: readonly string[] = []): Promise<void> {
    const command = this.sync(release, options);
    await this.expectExit(command, [0]);
    await this.expectLastLine(command, release);
    await this.expectLive(release);
  }

  async expectExit({ text, client }: Command, statuses: readonly number[]): Promise<void> {
    await this.waitFor(`\`${text}\` has stalled`, () => client.end() !== null);
    const { status } = await client.ended;
    if (status === null || !statuses.includes(status))
      this.fail(`\`${text}\` exited with status ${status} instead of ${statuses.join(" or ")}`);
  }

  /**
   * Compares a command's last line with the disks, as they were when it exited or as they are now.
   *
   * @param racing  versions that a server may have replaced between the client's last request and its exit, with null
   *   for a damaged tree
   * @param successor  the version of a later command that overlapped this one
   */
  async expectLastLine(
    command: Command,
    release: Release,
    racing: readonly (Release | null)[] = [],
    successor: Release | null = null,
  ): Promise<void> {
    const { cluster, hooks, path } = this;
    const [{ status }, atExit] = await Promise.all([command.client.ended, command.servedAtExit]);
    const servers = cluster.servers.map((server) => {
      const raced = racing.filter((each) => each === null || this.serversOf(each).includes(server));
      return {
        names: [`n${server}`, cluster.addressOf(server)],
        settled: this.servedBy(server)?.image ?? null,
        transient: [atExit.get(server), ...raced].map((each) => each?.image ?? null),
        failedHooks: (["check", "after"] as const).filter((event) =>
          hooks.failedOn(release.image, event).includes(server),
        ),
      };
    });
    const facts = { path, image: release.image, successor: successor?.image ?? null, status, servers };
    const claim = findFalseClaim(lastLineOf(command.client), facts);
    if (claim !== null) this.fail(`the last line of \`${command.text}\` is false: ${claim}`);
  }

  /** Waits until every running server has the version, and records it in the model. */
  async expectLive(release: Release): Promise<void> {
    await this.waitFor(`the servers never converged on ${formatRelease(release)}`, () =>
      this.isLive(release),
    );
    for (const server of this.cluster.running) this.cluster.expectVersion(server, this.path, release);
    if (release !== this.live) [this.previous, this.live] = [[this.live], release];
  }

  isLive(release: Release): boolean {
    return this.cluster.running.every((server) => this.servedBy(server) === release);
  }

  servedBy(server: number): Release | null {
    const release = this.#releases.get(this.cluster.versionAt(server, this.path) ?? "") ?? null;
    if (release !== null) this.#seenOn.get(release)?.add(server);
    return release;
  }

  /** Returns the servers that have ever served the version. */
  serversOf(release: Release): readonly number[] {
    return [
      ...new Set([...(this.#seenOn.get(release) ?? []), ...this.hooks.startedOn(release.image, "after")]),
    ];
  }

  /** Polls the disks, and throws if a broken version has ever been live outside its canary steps. */
  expectConfinement(): void {
    for (const server of this.cluster.servers) this.servedBy(server);
    for (const [release, canaries] of this.#canaries)
      for (const server of this.serversOf(release))
        if (!canaries.includes(server))
          this.fail(
            `n${server} served the broken version ${formatRelease(release)}, which may go live on ${formatServers(canaries)}`,
          );
  }

  waitFor(failure: string, condition: () => boolean, timeoutMs?: number): Promise<void> {
    return this.cluster.waitFor(
      () => this.#explain(failure),
      () => {
        this.expectConfinement();
        return condition();
      },
      timeoutMs,
    );
  }

  note(text: string): void {
    this.#steps.push({ text });
  }

  transcript(): string {
    return this.#steps.map(({ text, client }) => `${this.path}: ${text}\n${client?.log() ?? ""}`).join("");
  }

  fail(message: string): never {
    throw new Error(this.#explain(message));
  }

  #explain(message: string): string {
    const steps = this.#steps
      .slice(-RECENT_STEPS)
      .map(({ text, client }) =>
        client === undefined
          ? text
          : `${text}\n    [${client.end() ?? "running"}] ${abridge(lastLineOf(client))}`,
      );
    const served = this.cluster.servers.map(
      (server) => `${this.servedBy(server)?.id ?? "nothing"} on n${server}`,
    );
    return [`${this.path}: ${message}`, ...steps, `now serving ${served.join(", ")}`].join("\n  ");
  }

  #start(label: string, args: readonly string[], given: readonly string[]): Command {
    const { cluster } = this;
    const [options, entryPoint] = [[...given, ...pick(this, FORMATS)], pick(this, cluster.running)];
    const client = cluster.startClient([...args, ...options], entryPoint);
    const text = [label, ...options, `n${entryPoint}`].join(" ");
    this.#steps.push({ text, client });
    const servedAtExit = client.ended.then(
      () => new Map(cluster.servers.map((server) => [server, this.servedBy(server)])),
    );
    return { text, client, servedAtExit };
  }
}

export function formatServers(servers: readonly number[]): string {
  return servers.map((server) => `n${server}`).join(", ") || "no server";
}

function abridge(line: string): string {
  return line.startsWith("{") ? (/"summary":"[^"]*"/.exec(line)?.[0] ?? `${line.slice(0, 240)}...`) : line;
}

function lastLineOf(client: RunningProcess): string {
  return client.log().trimEnd().split("\n").at(-1) ?? "";
}
