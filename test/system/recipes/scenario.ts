/**
 * The scenario of every recipe in `docs/recipes.md`. One server is set up as the page says, and the real program is under
 * load throughout:
 *
 *   five deployments -> a rejected build -> five deployments -> a rollback -> the clean-up of old versions
 *
 * Versions are numbers. A recipe builds the number into its files, and its `request` returns the numbers that it saw.
 */
import { rmSync, writeFileSync } from "node:fs";
import { expect, onTestFinished } from "vitest";
import { parse, stringify } from "yaml";
import { build } from "../../support/ensure-built.ts";
import { pause, type ProcessResult, until } from "../../support/rig/child-processes.ts";
import { ClusterRig, writeFileTree } from "../../support/rig/cluster-rig.ts";
import { WAIT_TIMEOUT_MS } from "../../support/time-limits.ts";
import { Machine } from "./machine.ts";
import type { RecipeMachine } from "./recipe-machine.ts";
import { RecipeSection } from "./recipe-page.ts";

export const REJECTED_VERSION = 666;
const SERVER_FILE = "/etc/ciruela/server.yaml";
const CLIENTS = 2;
const REQUEST_INTERVAL_MS = 40;
/** The server may take a minute to retry a version that was locked. */
const CLEAN_UP_TIMEOUT_MS = 60_000 + WAIT_TIMEOUT_MS;
/** The `check` hook of a recipe that prints none. */
const DEFAULT_CHECK = ["test", "!", "-e", "{}/rejected"];

export type RecipeContext<M extends RecipeMachine = Machine> = {
  readonly machine: M;
  readonly page: RecipeSection;
};

export type Recipe<M extends RecipeMachine = Machine> = {
  readonly heading: string;
  /** The name of the base directory. */
  readonly name: string;
  /** Runs before the server starts. */
  prepare?(context: RecipeContext<M>): Promise<void>;
  /** Creates the project's `build` directory. If the recipe prints a `check` hook, it must reject `REJECTED_VERSION`. */
  build(context: RecipeContext<M>, version: number): Promise<void> | void;
  /** Runs after the server has started, and before the first deployment, which then has the recipe's `reload`. */
  enable?(context: RecipeContext<M>): Promise<void>;
  /** Starts the program, once version 1 is live. */
  start?(context: RecipeContext<M>): Promise<void> | void;
  /** Makes one request, and returns the version of each part of the response, separated by spaces. */
  request(context: RecipeContext<M>): Promise<string>;
  /** True if the program locks the version that it runs. The scenario then continues without reloads and restarts. */
  readonly locksLiveVersion?: boolean;
  /** True if a program keeps version 1 locked until `finish`. */
  readonly locksFirstVersion?: boolean;
  /** Makes further assertions, after the load has stopped. */
  finish?(context: RecipeContext<M>): Promise<void>;
};

export type LoadResult = { readonly requests: number; readonly failures: readonly string[] };

type ServerFile = { directories: Record<string, Record<string, unknown>> };

/** Replaces the project's `build` directory. */
export function writeBuild(machine: RecipeMachine, files: Readonly<Record<string, string>>): void {
  rmSync(machine.inProject("build"), { recursive: true, force: true });
  writeFileTree(machine.inProject("build"), files);
}

/** @param net The test file's loopback subnet. */
export async function runRecipe(
  net: string,
  recipe: Recipe,
  hasVersionsDirectory = true,
): Promise<LoadResult> {
  await build();
  const machine = new Machine(await ClusterRig.create(net));
  machine.closeAfterTest();
  return runScenario(machine, recipe, hasVersionsDirectory);
}

export async function runScenario<M extends RecipeMachine>(
  machine: M,
  recipe: Recipe<M>,
  hasVersionsDirectory = true,
): Promise<LoadResult> {
  const scenario = new Scenario(machine, recipe, hasVersionsDirectory);
  onTestFinished(async ({ task }) => {
    await scenario.load.stop();
    if (task.result?.state === "fail") console.error(scenario.load.failures.slice(0, 5));
  });
  await scenario.run();
  const { requests, failures } = scenario.load;
  console.log(`${recipe.heading}: ${failures.length} of ${requests} requests failed`);
  return { requests, failures };
}

/** Clients that record every error, every mixture of versions and every sight of the rejected build as a failure. */
class Load {
  requests = 0;
  readonly failures: string[] = [];
  /** The version in each client's last valid response. */
  readonly #versions: number[] = Array.from({ length: CLIENTS }, () => 0);
  #clients: readonly Promise<void>[] = [];
  #isStopped = false;

  start(request: () => Promise<string>): void {
    this.#clients = this.#versions.map(async (_, client) => {
      while (!this.#isStopped) {
        const response = await request().catch(String);
        const version = Number(/^(\d+)(?: \1)*$/.exec(response)?.[1]);
        this.requests++;
        if (Number.isNaN(version) || version === REJECTED_VERSION) this.failures.push(response);
        else this.#versions[client] = version;
        await pause(REQUEST_INTERVAL_MS);
      }
    });
  }

  /** Waits for some further requests, and until every client receives `version`. */
  async waitFor(version: number): Promise<void> {
    const enough = this.requests + 3 * CLIENTS;
    await until(
      `the program serves version ${version}`,
      () => this.requests >= enough && this.#versions.every((each) => each === version),
    );
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#clients);
  }
}

export class Scenario<M extends RecipeMachine> {
  readonly load = new Load();
  readonly #recipe: Recipe<M>;
  readonly #context: RecipeContext<M>;
  readonly #setUp: RecipeSection;
  readonly #hasVersionsDirectory: boolean;
  /** The base directory's entry in `server.yaml`. */
  readonly #settings: Record<string, unknown> = { check: DEFAULT_CHECK };
  /** The real path of each version that went live, relative to `/srv/ciruela`, oldest first. */
  readonly #realPaths: string[] = [];

  constructor(machine: M, recipe: Recipe<M>, hasVersionsDirectory = true) {
    this.#recipe = recipe;
    this.#context = { machine, page: new RecipeSection(recipe.heading) };
    this.#setUp = new RecipeSection("Set up", (text) => text.replaceAll(/\bapp\b/g, recipe.name));
    this.#hasVersionsDirectory = hasVersionsDirectory;
  }

  /** Sets up the server as the page says, and returns once the program serves version 1. */
  async start(): Promise<void> {
    const [recipe, context] = [this.#recipe, this.#context];
    await this.#startServer();
    await recipe.enable?.(context);
    await this.#deploy(1);
    await recipe.start?.(context);
    await until("the program responds", async () => (await recipe.request(context).catch(String))[0] === "1");
    if (recipe.enable === undefined) await this.#setUnitActions(true);
  }

  async run(): Promise<void> {
    const [recipe, context, load] = [this.#recipe, this.#context, this.load];
    const { machine, page } = context;
    await this.start();
    load.start(() => recipe.request(context));

    for (let version = 2; version <= 11; version++) {
      await this.#deploy(version);
      await load.waitFor(version);
      if (version !== 6) continue;
      await this.#deployRejectedBuild();
      await load.waitFor(version);
    }
    await machine.outputOf(`ciruela rollback -d /${recipe.name}/current web1`);
    await this.#recordRealPath();
    await load.waitFor(10);
    await this.#waitForCleanUp(this.#realPaths.slice(recipe.locksFirstVersion === true ? 1 : 0, -2));
    await load.waitFor(10);
    if (recipe.locksLiveVersion === true) await this.#deployWithoutUnitActions();
    await load.stop();

    await recipe.finish?.(context);
    if (recipe.locksFirstVersion === true) await this.#waitForCleanUp(this.#realPaths.slice(0, 1));
    expect([...this.#setUp.unusedCommands, ...page.unusedCommands]).toEqual([]);
    expect(await machine.serverStatus()).toMatchObject({ problems: [] });
  }

  async #startServer(): Promise<void> {
    const { machine, page } = this.#context;
    const { name } = this.#recipe;
    const directories = `/srv/ciruela/${name} /srv/ciruela/${name}-versions /etc/ciruela/empty`;
    await machine.outputOf(`install -d -o ${machine.serverUser} ${directories}`);
    const settings = this.#settings;
    for (const [path, text] of [...this.#setUp.files, ...page.files])
      if (path === SERVER_FILE) Object.assign(settings, (parse(text) as ServerFile).directories[name]);
      else if (!path.endsWith("/cluster.yaml")) machine.install(path, text);
    if (!this.#hasVersionsDirectory) delete settings["versions-directory"];
    this.#writeSettings(this.#recipe.enable !== undefined);
    await this.#recipe.prepare?.(this.#context);
    await machine.startServer();
  }

  #writeSettings(hasUnitActions: boolean): void {
    const entry = { ...this.#settings, ...(!hasUnitActions && { reload: [], restart: [] }) };
    const directories = { [this.#recipe.name]: entry };
    // The rollback needs one kept version. With more, the clean-up would start later.
    this.#context.machine.install(SERVER_FILE, stringify({ "keep-versions": 1, directories }));
  }

  /** Turns the recipe's `reload` or `restart` on or off, if it has one. */
  async #setUnitActions(isOn: boolean): Promise<void> {
    if (!("reload" in this.#settings || "restart" in this.#settings)) return;
    const { machine } = this.#context;
    const countLoads = async (): Promise<number> =>
      (await machine.serverLog()).split("config_changed").length;
    const before = await countLoads();
    this.#writeSettings(isOn);
    await machine.reloadServer();
    await until("the server has loaded its configuration", async () => (await countLoads()) > before);
  }

  /** Builds a version, and returns the result of the page's `sync` with further options. */
  async sync(version: number, options = ""): Promise<ProcessResult> {
    await this.#recipe.build(this.#context, version);
    return this.#context.machine.run(`${this.#setUp.command("ciruela sync")} ${options}`);
  }

  async #deploy(version: number): Promise<void> {
    await this.#recipe.build(this.#context, version);
    await this.#context.machine.outputOf(this.#setUp.command("ciruela sync"));
    await this.#recordRealPath();
  }

  async #recordRealPath(): Promise<void> {
    const { machine } = this.#context;
    this.#realPaths.push(
      await machine.outputOf(`cd /srv/ciruela/${this.#recipe.name}; realpath --relative-to=.. current`),
    );
  }

  async #deployRejectedBuild(): Promise<void> {
    const { machine } = this.#context;
    await this.#recipe.build(this.#context, REJECTED_VERSION);
    writeFileSync(machine.inProject("build/rejected"), "");
    const { status, stderr } = await machine.run(this.#setUp.command("ciruela sync"));
    expect(stderr).toContain("the check hook failed");
    expect(status).toBe(3);
  }

  async #waitForCleanUp(paths: readonly string[]): Promise<void> {
    if (!this.#hasVersionsDirectory) return;
    const isClean = (): boolean =>
      !paths.some((path) => this.#context.machine.exists(`/srv/ciruela/${path}`));
    await until("the server has deleted the old versions", isClean, CLEAN_UP_TIMEOUT_MS);
  }

  /** Deploys until the server has deleted a version that is newer than the program's, which only a lock can have saved. */
  async #deployWithoutUnitActions(): Promise<void> {
    await this.#setUnitActions(false);
    for (const version of [12, 13, 14]) await this.#deploy(version);
    await this.#waitForCleanUp(this.#realPaths.slice(-3, -2));
    await this.load.waitFor(10);
  }
}
