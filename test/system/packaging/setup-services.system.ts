/**
 * Tests what `ciruela setup` does for server code and its services, under real systemd and polkit. Each test starts from the
 * state that the previous one has left. Requires root and a Debian mirror.
 */
import { execFileSync } from "node:child_process";
import { readFileSync, symlinkSync } from "node:fs";
import { join, resolve } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { CLIENT_PROGRAM } from "../../support/rig/server-config.ts";
import { NspawnNetwork } from "./nspawn-network.ts";

vi.setConfig({ testTimeout: 900_000, hookTimeout: 1_800_000 });

const OLD_RELEASE = "6409798e";
const SERVER_FILE = "ciruela-clusters/production/server.yaml";
const network = new NspawnNetwork();

const ruleOn = (n) => readFileSync(network.pathOn(n, "/etc/polkit-1/rules.d/50-ciruela.rules"), "utf8");
const installService = (n, command) =>
  network.on(
    n,
    `printf '[Service]\\nExecStart=${command}\\n' > /etc/systemd/system/app.service; systemctl daemon-reload`,
  );

beforeAll(async () => {
  await network.start("bookworm", ["polkitd"]);
  network.addProgram("ciruela", `exec ${process.execPath} \${CLIENT:-${CLIENT_PROGRAM}} "$@"`);
  await network.boot(1, 2, 3);
  await network.succeed(`ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519
    mkdir app; touch app/index.php`);
});

afterAll(() => network.close());

test(`an upgrade rewrites the polkit rule of ${OLD_RELEASE} without an edit`, async () => {
  const old = join(network.directory, "old");
  execFileSync("sh", ["-ec", `mkdir ${old}; git archive ${OLD_RELEASE} | tar -xC ${old}`]);
  symlinkSync(resolve("node_modules"), join(old, "node_modules"));
  execFileSync("npm", ["run", "--silent", "build"], { cwd: old });
  await installService(1, "sleep infinity");
  await network.succeed(`export CLIENT=${old}/dist/adapters/cli/main.js
    ciruela setup -s app root@web1; echo 'restart: [app.service]' >> ${SERVER_FILE}; ciruela setup --yes; ciruela sync`);
  const resetFailed = "runuser -u ciruela -- systemctl --no-ask-password reset-failed app.service";
  await expect(network.on(1, resetFailed)).rejects.toThrow(/authentication|denied/i);

  const output = await network.succeed("ciruela setup 2>&1");
  expect(output).toMatch(/upgrading from .*updating \S+50-ciruela.rules.*All checks passed/s);
  expect(output).not.toMatch(/warning|edited/);
  await expect.poll(() => network.on(1, resetFailed), { timeout: 60_000 }).toBe("");
});

test("a server whose service crashes joins, and setup reports the service", async () => {
  await installService(2, "false");
  const output = await network.succeed("ciruela setup root@web2 2>&1");
  expect(output).toMatch(/^warning: root@web2 has all data, but \/caught-up does not pass yet/m);
  expect(output).toMatch(/WARN.*web2.* reports .*app\.service/);
  expect(ruleOn(2)).toBe(ruleOn(1));
  expect(await network.on(1, "cat /etc/ciruela/peers.txt")).toContain("web2");
});

test("a new cluster for server code gets a versions directory in a terminal", async () => {
  const output = await network.succeed(`mkdir ../second; cp -r app ../second; cd ../second
    echo y | env -u CI script -qec 'ciruela setup -s app root@web3' /dev/null; ciruela sync 2>&1`);
  expect(output).toContain("The source has PHP code (index.php)");
  expect(output).not.toContain("warning");
  expect(await network.on(3, "readlink /srv/ciruela/site/current")).toMatch(
    /^\.\.\/site-versions\/current\./,
  );
});

test("the service creates a versions directory in its sandbox", async () => {
  await network.on(
    3,
    `chown ciruela: /srv/ciruela; sed -i s/site-versions/other-versions/ /etc/ciruela/server.yaml
    systemctl reload ciruela-server; systemctl restart ciruela-server`,
  );
  expect(await network.on(3, "stat -c '%a %U %G' /srv/ciruela/other-versions")).toBe("755 ciruela ciruela\n");
});
