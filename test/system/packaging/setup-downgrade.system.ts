/**
 * Returns a cluster to 1.0.0-alpha.5 with `ciruela setup --install`, as executables and as Debian packages. The machines
 * are those of `setup.system.ts`. Requires root and a Debian mirror.
 */
import { execFileSync } from "node:child_process";
import { renameSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { releaseOf } from "../../../adapters/cli/setup/host-state.ts";
import { readVersion } from "../../../adapters/process/package-version.ts";
import { until } from "../../support/rig/child-processes.ts";
import { NspawnNetwork } from "./nspawn-network.ts";

vi.setConfig({ testTimeout: 900_000, hookTimeout: 900_000 });

const OLD_COMMIT = "6409798e";
const SETTINGS = "ciruela-clusters/production/server.yaml";
const NEW = readVersion();
const network = new NspawnNetwork();
let oldRelease = "";

const releasesOf = (...numbers) =>
  Promise.all(numbers.map(async (n) => releaseOf(await network.on(n, "ciruela-server --version"))));

beforeAll(async () => {
  const { directory, home } = network;
  const old = join(directory, "old");
  execFileSync("sh", [
    "-ec",
    `mkdir ${old}; git archive ${OLD_COMMIT} | tar -xC ${old}; cp -a node_modules ${old}`,
  ]);
  await network.start();
  for (const [age, cwd] of Object.entries({ new: ".", old }))
    for (const script of ["executable", "deb"]) {
      const file = execFileSync("npm", ["run", "--silent", script, "--", directory], {
        cwd,
        encoding: "utf8",
      }).trim();
      // The name must not be needed to find the release.
      renameSync(file, join(home, `${age}-${script}`));
    }
  symlinkSync(join(home, "new-executable"), join(home, "bin/ciruela"));
  oldRelease = releaseOf(await network.succeed("~/old-executable --version"));
  await network.boot(1, 2, 3);
  await network.succeed(`ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519; mkdir site; echo one > site/index.html
    ciruela setup -s site --install ~/new-deb root@web1; ciruela setup admin@web2 --no-upgrade
    echo 'service-settle-time: 1s' >> ${SETTINGS}; ciruela setup --yes; ciruela sync --confirm all`);
});

afterAll(() => network.close());

const DOWNGRADE = "ciruela setup --install ~/old-executable --install ~/old-deb";

test("a dry run names the downgrade of each server", async () => {
  const lines = await network.succeed(`${DOWNGRADE} --dry-run`);
  for (const file of ["old-deb", "old-executable"])
    expect(lines).toContain(`${file}, downgrade from ${NEW} to ${oldRelease}, restart the server`);
});

test("a setting that the older release rejects leaves every server unchanged", async () => {
  const snapshot = () =>
    Promise.all(
      [1, 2].map((n) =>
        network.on(
          n,
          "find /usr/local/lib /var/lib -maxdepth 2 -path '*ciruela*' ! -path '/var/lib/ciruela/*'; systemctl show ciruela-server -p MainPID",
        ),
      ),
    );
  const before = await snapshot();
  const { status, stderr } = await network.run(DOWNGRADE);
  for (const host of ["root@web1", "admin@web2"])
    expect(stderr).toMatch(
      new RegExp(`${host}: .*service-settle-time.*"Downgrades" in docs/migrate.md.*--yes`),
    );
  expect(status).toBe(78);
  expect(await snapshot()).toEqual(before);
});

test("an interrupted downgrade continues after its edit, and a new server gets the older release", async () => {
  const command = `${DOWNGRADE} --yes root@web3`;
  const first = network.spawn(`sed -i /service-settle-time/d ${SETTINGS}; echo $$ > ~/pid; exec ${command}`);
  await until(
    "a downgrade has begun",
    () => first.log().includes("downgrading") || first.end() !== null,
    300_000,
  );
  await network.succeed("kill -9 $(cat ~/pid)");
  expect(first.log()).toContain(`downgrading from ${NEW} to ${oldRelease}`);
  const output = await network.succeed(`${command} 2>&1`);
  expect(output).toMatch(/Add --no-upgrade to stay on \S+\n$/);
  expect(await releasesOf(1, 2, 3)).toEqual([oldRelease, oldRelease, oldRelease]);
  expect(await network.on(3, "cat /srv/ciruela/site/current/index.html")).toBe("one\n");
  await network.succeed(
    "echo two > site/index.html; ~/old-executable sync --confirm all; ~/old-executable setup",
  );
});

test("the servers stay on the older release only with --no-upgrade", async () => {
  await network.succeed("ciruela setup --no-upgrade");
  expect(await releasesOf(1, 2, 3)).toEqual([oldRelease, oldRelease, oldRelease]);
  await network.succeed("ciruela setup --install ~/new-deb");
  expect(await releasesOf(1, 2, 3)).toEqual([NEW, NEW, NEW]);
});
