/**
 * The tests of a recipe that prints a whole unit. They run under real systemd and polkit, and after the unit's
 * installation they run no command on the server that changes it.
 */
import { expect } from "vitest";
import { until } from "../../support/rig/child-processes.ts";
import { SERVICE_USER } from "./machine.ts";
import { RecipeSection } from "./recipe-page.ts";
import { type LoadResult, type Recipe, type RecipeContext, runScenario, Scenario } from "./scenario.ts";
import { SystemdMachine } from "./systemd-machine.ts";

/** A recipe builds this version so that it cannot start. */
export const BROKEN_VERSION = 13_000;

export type ServiceRecipe = Omit<Recipe<SystemdMachine>, "name" | "enable" | "start" | "request"> & {
  /** True if the previous version keeps serving while a broken one is live. */
  readonly survivesBrokenBuild: boolean;
};

/** Adds the steps of the page's section "Services". */
function withServiceSteps(recipe: ServiceRecipe, services: RecipeSection): Recipe<SystemdMachine> {
  return {
    ...recipe,
    name: "app",
    async enable({ machine }) {
      for (const [path, text] of services.files) machine.install(path, text);
      await machine.run(services.command("systemctl enable"));
      await until(
        "the unit has failed to start",
        async () => (await machine.propertyOf("app", "NRestarts")) !== "0",
      );
    },
    async build(context, version) {
      await recipe.build(context, version);
      await context.machine.outputOf(services.command("ln -s"));
    },
    request: ({ machine }) => machine.request(),
  };
}

/** Checks in the service's mount namespace that it can write through the link, and that even root cannot write beside it. */
async function expectWritableDirectories({ machine }: RecipeContext<SystemdMachine>): Promise<void> {
  const inService = `nsenter --mount -t ${await machine.propertyOf("app", "MainPID")}`;
  const asUser = `setpriv --reuid=${SERVICE_USER}`;
  await machine.outputOf(`${inService} ${asUser} touch /srv/ciruela/app/current/storage/upload`);
  expect(machine.exists("/var/lib/app/upload")).toBe(true);
  const { stderr } = await machine.run(`${inService} touch /srv/ciruela/app/current/upload`);
  expect(stderr).toContain("Read-only file system");
}

/** Runs the scenario that all recipes share. */
export async function runServiceRecipe(recipe: ServiceRecipe): Promise<LoadResult> {
  const services = new RecipeSection("Services");
  return runScenario(await SystemdMachine.boot(), {
    ...withServiceSteps(recipe, services),
    async finish(context) {
      await recipe.finish?.(context);
      await expectWritableDirectories(context);
      expect(services.unusedCommands).toEqual([]);
    },
  });
}

/** Returns a machine that serves version 1. */
export async function startServiceRecipe(recipe: ServiceRecipe) {
  const machine = await SystemdMachine.boot();
  const scenario = new Scenario(machine, withServiceSteps(recipe, new RecipeSection("Services")));
  await scenario.start();
  return { machine, scenario };
}

/** Deploys a build that cannot start, and recovers by `rollback`, by `--rollback-on-failure` and by a corrected build. */
export async function expectRecoveryFromBrokenBuilds(recipe: ServiceRecipe): Promise<void> {
  const { machine, scenario } = await startServiceRecipe(recipe);
  const expectVersion = async (version: number): Promise<void> => {
    expect(new Set((await machine.request()).split(" "))).toEqual(new Set([`${version}`]));
  };
  const deployBrokenBuild = async (options = ""): Promise<void> => {
    const { status, stderr } = await scenario.sync(BROKEN_VERSION, options);
    expect(stderr).toContain("app.service");
    expect(status, stderr).toBe(3);
  };
  const waitForDamage = (): Promise<void> =>
    recipe.survivesBrokenBuild
      ? expectVersion(1)
      : until("systemd gives up", async () => (await machine.propertyOf("app", "ActiveState")) === "failed");

  await deployBrokenBuild();
  await waitForDamage();
  await machine.outputOf("ciruela rollback -d /app/current web1");
  await expectVersion(1);

  await deployBrokenBuild("--rollback-on-failure");
  await expectVersion(1);

  await deployBrokenBuild();
  await waitForDamage();
  expect(await scenario.sync(2)).toMatchObject({ status: 0 });
  await expectVersion(2);

  // After a reboot, no old process hides the broken build.
  await deployBrokenBuild();
  await machine.run("systemctl restart app");
  await expect(machine.request()).rejects.toThrow("connect");
  await deployBrokenBuild();
  await machine.outputOf("ciruela rollback -d /app/current web1");
  await expectVersion(2);
  expect(await machine.serverStatus()).toMatchObject({ problems: [] });
}
