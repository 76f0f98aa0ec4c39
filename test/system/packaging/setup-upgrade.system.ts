/**
 * Upgrades closed, mixed and open clusters of 1.0.0-alpha.7 by the changelog's steps, and restores one onto new machines.
 * The machines are those of `setup.system.ts`. Requires root and a Debian mirror.
 */
import { execFileSync } from "node:child_process";
import { readFileSync, renameSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { releaseOf } from "../../../adapters/cli/setup/host-state.ts";
import { readVersion } from "../../../adapters/process/package-version.ts";
import { parseMarkdown } from "../../repo/docs/markdown-parser.ts";
import { until } from "../../support/rig/child-processes.ts";
import { CLIENT_PROGRAM } from "../../support/rig/server-config.ts";
import { NspawnNetwork } from "./nspawn-network.ts";

vi.setConfig({ testTimeout: 900_000, hookTimeout: 900_000 });

const OLD_COMMIT = "06d159f1";
const DIRECTORY = "ciruela-clusters/production";
const network = new NspawnNetwork();

const onEach = (numbers, script) => Promise.all(numbers.map((n) => network.on(n, script)));
const pidsOf = (...numbers) => onEach(numbers, "systemctl show ciruela-server -p MainPID");

async function expectUpgraded(mode, ...numbers) {
  for (const output of await onEach(
    numbers,
    "ciruela-server --version; cat /var/lib/ciruela/mode || echo open",
  ))
    expect([releaseOf(output), output.split("\n").at(-2)]).toEqual([readVersion(), mode]);
}

/** Deploys with the old client for as long as an action runs, and requires every deployment to succeed. */
async function whileDeploying(project, action, options = "") {
  const loop = network.spawn(`cd ~/${project}; rm -f ~/stop
    until [ -e ~/stop ]; do echo $RANDOM > site/index.html; old sync ${options}; sleep 1; done`);
  await action().finally(() => network.succeed("touch ~/stop"));
  expect(await loop.ended).toMatchObject({ status: 0 });
}

beforeAll(async () => {
  const { directory, home } = network;
  const old = join(directory, "old");
  execFileSync("sh", [
    "-ec",
    `mkdir ${old}; git archive ${OLD_COMMIT} | tar -xC ${old}; cp -a node_modules ${old}`,
  ]);
  await network.start();
  for (const [age, cwd] of Object.entries({ new: ".", old })) {
    const file = execFileSync("npm", ["run", "--silent", "deb", "--", directory], { cwd, encoding: "utf8" });
    renameSync(file.trim(), join(home, `${age}.deb`));
  }
  execFileSync("npm", ["run", "--silent", "build"], { cwd: old });
  network.addProgram("old", `exec ${process.execPath} ${old}/dist/adapters/cli/main.js "$@"`);
  network.addProgram("ciruela", `exec ${process.execPath} ${CLIENT_PROGRAM} "$@"`);
  await network.succeed(`ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519
    for each in project mixed open; do mkdir -p ~/$each/site; echo one > ~/$each/site/index.html; done`);
});

afterAll(() => network.close());

test("a closed cluster with a hook upgrades once the hook's directory is stated", async () => {
  await network.boot(1, 2, 3);
  await network.succeed(`old setup -s site root@web1 admin@web2 root@web3
    echo 'check: [ls, index.html]' >> ${DIRECTORY}/server.yaml; old setup --yes; old sync`);
  const before = await pidsOf(1, 2, 3);
  expect(await network.run("ciruela setup")).toMatchObject({
    status: 78,
    stderr: expect.stringContaining("hook-directory"),
  });
  expect(await pidsOf(1, 2, 3)).toEqual(before);
  await whileDeploying("project", () =>
    network.succeed(`sed -i 's|index.html|"{}/&"|' ${DIRECTORY}/server.yaml
      echo 'hook-directory: empty' >> ${DIRECTORY}/server.yaml; ciruela setup --yes`),
  );
  await expectUpgraded("closed", 1, 2, 3);
  await network.succeed(`sed -i /hook-directory/d ${DIRECTORY}/server.yaml; ciruela setup --yes
    echo last > site/index.html; ciruela sync --confirm all`);
});

test("a client that loses its network frees its locks within two minutes", async () => {
  const held = "! flock --nonblock /run/ciruela-setup.lock true";
  // The prompt keeps the client connected, and stopping it silences the connections without closing them.
  const lost = network.spawn(
    `echo 'zone: a' >> ${DIRECTORY}/server.yaml
    sleep 600 | script -qec 'echo $$ > ~/setup.pid; exec ciruela setup' /dev/null`,
  );
  await until("setup asks", () => lost.log().includes("[y/n]"));
  await network.succeed("kill -s STOP -- -$(cat ~/setup.pid)");
  await onEach([1, 2], `${held} || exit 1`);
  await onEach([1, 2, 3], "flock --wait 120 /run/ciruela-setup.lock true");
  await network.succeed(`kill -s KILL -- -$(cat ~/setup.pid); sed -i /^zone/d ${DIRECTORY}/server.yaml`);
});

test("a backup of one server restores the cluster onto new machines", async () => {
  const manual = readFileSync("docs/recovery.md", "utf8");
  const commandBelow = (heading) => parseMarkdown("", manual.slice(manual.indexOf(heading))).code[0].text;
  await network.on(1, commandBelow("## Back up and restore"));
  await network.succeed("ssh root@web1 cat backup.tar > ~/backup.tar");
  for (const n of [1, 2, 3]) await network.switchOff(n);
  await network.boot(8, 9);
  await network.succeed("ssh root@web8 'cat > backup.tar' < ~/backup.tar");
  await network.on(8, commandBelow("### Restore onto new machines"));
  await network.run(`sed -i '/web3/d; s/web1/web8/g; s/web2/web9/g' ${DIRECTORY}/cluster.yaml`);
  const setup = await network.run("ciruela setup --yes 2>&1");
  expect(setup.stdout).toContain("The cluster has 2 servers");
  expect(
    await onEach([8, 9], "systemctl is-enabled ciruela-server; cat /srv/ciruela/site/current/index.html"),
  ).toEqual(["enabled\nlast\n", "enabled\nlast\n"]);
  await network.succeed(`ciruela voters reset -d /site web8 web9
    ciruela put-file -s site/index.html -f /copy; ciruela doctor`);
  for (const n of [8, 9]) await network.switchOff(n);
});

test("a mixed cluster upgrades once its mode is stated", async () => {
  const inProject = (script) => network.run(`cd ~/mixed; ${script}`);
  await network.boot(4, 5);
  await inProject(`old setup -s site root@web4 root@web5
    sed -i s/closed/mixed/ ${DIRECTORY}/server.yaml; old setup --yes
    sed -i /^mode/d ${DIRECTORY}/server.yaml; old setup --yes`);
  const before = await pidsOf(4, 5);
  expect(await inProject("ciruela setup")).toMatchObject({
    status: 78,
    stderr: expect.stringContaining("last in mixed mode"),
  });
  expect(await pidsOf(4, 5)).toEqual(before);
  await whileDeploying("mixed", () =>
    network.succeed(`cd ~/mixed; echo 'mode: mixed' >> ${DIRECTORY}/server.yaml; ciruela setup --yes`),
  );
  await expectUpgraded("mixed", 4, 5);
});

test("the package keeps an open server running until its mode is stated", async () => {
  await network.boot(6, 7);
  await network.succeed(`for host in web6 web7; do
      tar -cC ~ old.deb new.deb .ssh/id_ed25519.pub | ssh root@$host tar -x
      ssh root@$host 'dpkg -i old.deb; cat .ssh/id_ed25519.pub >> /etc/ciruela/master.key
        printf "web6\\nweb7\\n" > /etc/ciruela/peers.txt; systemctl restart ciruela-server'
    done; cd ~/open; old init -s site web6 web7; old sync`);
  await whileDeploying("open", async () => {
    for (const n of [6, 7]) {
      const before = await pidsOf(n);
      await expect(network.on(n, "dpkg -i new.deb")).rejects.toThrow(
        /mode: open.*\n.*previous release keeps running/,
      );
      expect(await pidsOf(n)).toEqual(before);
      await network.on(n, "echo 'mode: open' >> /etc/ciruela/server.yaml; dpkg --configure ciruela");
      expect(await pidsOf(n)).not.toEqual(before);
    }
  });
  await expectUpgraded("open", 6, 7);
});
