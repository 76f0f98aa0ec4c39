/**
 * Schedules the operator's work over a pool of paths.
 *
 * A server needs most of a minute to notice a damaged path, so no operation waits for that. The path leaves the pool for a
 * fixed number of operations instead, which also keeps the choices of a seed independent of timing.
 */
import { chance, keyedPrng, type Prng } from "../../../../kernel/core/base/prng.ts";
import type { DeploymentCluster } from "../cluster.ts";
import { createDeck, namesOf, pick } from "../random.ts";
import { DAMAGE, hasSurvived, type OwnFile } from "./damage.ts";
import { HOOKED_BASES, type HookedBase, Hooks } from "./hooks.ts";
import { planRollout, rollBack, ROLLOUTS } from "./rollouts.ts";
import { formatServers, Site } from "./site.ts";

/** The rest of an operation, which runs after `delay` further operations or at the end of the test. */
type FollowUp = { readonly delay: number; readonly run: () => Promise<void> };
type Operation = (
  site: Site,
  damage: (servers: readonly number[]) => void,
) => Promise<FollowUp | void> | FollowUp;

const POOL_SIZE_MIN = 2;
const MOVE_MS_MAX = 20_000;
const REPAIR_DELAY_OPERATIONS = 30;

const OPERATIONS = {
  ...ROLLOUTS,
  "damage on one server"(site, damage) {
    damage([pick(site, site.cluster.servers)]);
    return { delay: REPAIR_DELAY_OPERATIONS, run: () => site.expectLive(site.live) };
  },
  "damage on all but one server"(site, damage) {
    const spared = pick(site, site.cluster.servers);
    damage(site.cluster.servers.filter((server) => server !== spared));
    return { delay: REPAIR_DELAY_OPERATIONS, run: () => site.expectLive(site.live) };
  },
  "damage on every server"(site, damage) {
    damage(site.cluster.servers);
    // Paths that stay lost accumulate, and must not delay the repair of others.
    return { delay: pick(site, [REPAIR_DELAY_OPERATIONS, Infinity]), run: () => redeploy(site) };
  },
  "damage, then a deployment"(site, damage) {
    damage(pickOneOrAll(site));
    return redeploy(site);
  },
  async "damage, then a rollback"(site, damage) {
    if (site.previous.length === 0) await site.deploy();
    damage(pickOneOrAll(site));
    await rollBack(site, site.previous);
    site.previous = [];
  },
  async "damage, then a broken rollout"(site, damage) {
    damage([pick(site, site.cluster.servers)]);
    const { release, options } = planRollout(site, true);
    const command = site.sync(release, options);
    await site.expectExit(command, [3]);
    async function run(): Promise<void> {
      await site.expectLive(site.live);
      await site.expectLastLine(command, release, [null]);
    }
    return { delay: REPAIR_DELAY_OPERATIONS, run };
  },
} satisfies Record<string, Operation>;

export type OperationName = keyof typeof OPERATIONS;
export const OPERATION_NAMES = namesOf(OPERATIONS);

export function drawOperations(
  seed: number,
  names: readonly OperationName[],
  count: number,
): readonly OperationName[] {
  return Array.from({ length: count }, createDeck(keyedPrng(seed, "operations"), names));
}

export class Operator {
  readonly #cluster: DeploymentCluster;
  readonly #seed: number;
  readonly #prng: Prng;
  readonly #hooks: Hooks;
  readonly #nextBase: () => HookedBase;
  readonly #nextDamage: () => keyof typeof DAMAGE;
  readonly #sites: Site[] = [];
  readonly #followUps = new Map<Site, { readonly due: number; readonly run: () => Promise<void> }>();
  readonly #ownFiles = new Map<OwnFile, Site>();
  #performed = 0;

  /** Configures the servers, which must not have started yet. */
  constructor(cluster: DeploymentCluster, seed: number) {
    this.#cluster = cluster;
    this.#seed = seed;
    this.#prng = keyedPrng(seed, "operator");
    this.#hooks = new Hooks(cluster);
    this.#nextBase = createDeck(this.#prng, HOOKED_BASES);
    this.#nextDamage = createDeck(this.#prng, namesOf(DAMAGE));
  }

  /** Returns the path that the operation used. */
  async perform(name: OperationName): Promise<string> {
    await this.#followUp(++this.#performed);
    const site = await this.#chooseSite();
    // The outcome of a race changes how many choices an operation makes, which must not affect later operations.
    site.prng = keyedPrng(this.#seed, `operation ${this.#performed}`);
    const operation: Operation = OPERATIONS[name];
    const followUp = await operation(site, (servers) => this.#damage(site, servers));
    if (followUp !== undefined)
      this.#followUps.set(site, { due: this.#performed + followUp.delay, run: followUp.run });
    await this.#checkSites();
    return site.path;
  }

  async finish(): Promise<void> {
    await this.#followUp(this.#performed + REPAIR_DELAY_OPERATIONS);
    await this.#followUp(Infinity);
    await this.#checkSites();
  }

  /** Returns every step, with the complete output of each command. */
  transcript(): string {
    return this.#sites.map((site) => site.transcript()).join("\n");
  }

  async #chooseSite(): Promise<Site> {
    const pool = this.#sites.filter((site) => !this.#followUps.has(site));
    if (pool.length >= POOL_SIZE_MIN) return pick({ prng: this.#prng }, pool);
    const site = new Site(this.#cluster, this.#hooks, this.#nextBase(), `p${this.#sites.length + 1}`);
    this.#sites.push(site);
    await site.deploy(site.live);
    return site;
  }

  #damage(site: Site, servers: readonly number[]): void {
    const kind = this.#nextDamage();
    site.note(`by hand on ${formatServers(servers)}: ${kind}`);
    this.#cluster.damagedPaths.add(site.path);
    for (const server of servers)
      for (const file of DAMAGE[kind](
        this.#cluster.directoryOf(server, site.path),
        `incident${this.#performed}`,
      ))
        this.#ownFiles.set(file, site);
  }

  async #followUp(upTo: number): Promise<void> {
    for (const [site, { due, run }] of this.#followUps) {
      if (due > upTo) continue;
      await run();
      this.#followUps.delete(site);
    }
  }

  /** Checks every path, because the result of an earlier operation must also last. */
  async #checkSites(): Promise<void> {
    for (const site of this.#sites) {
      site.expectConfinement();
      if (!this.#followUps.has(site) && !site.isLive(site.live))
        site.fail(`${site.live.id} did not stay live`);
    }
    // A tree may have another temporary name while the server moves it aside.
    for (const [file, site] of this.#ownFiles)
      if (!hasSurvived(file))
        await site.waitFor(
          `the operator's file ${file.directory}/${file.name} is lost`,
          () => hasSurvived(file),
          MOVE_MS_MAX,
        );
  }
}

function pickOneOrAll(site: Site): readonly number[] {
  const { servers } = site.cluster;
  return pick(site, [servers, [pick(site, servers)]]);
}

/** Deploys the same version again, or a new one. */
async function redeploy(site: Site): Promise<void> {
  if (chance(site.prng, 1, 2)) return site.deploy(site.live);
  await site.deploy();
  // Whether any server has kept the damaged version depends on timing, so the next rollback needs another deployment.
  site.previous = [];
}
