/**
 * Operates a cluster of Debian 13 machines with `ciruela setup` alone, while a pipeline deploys. The workstation reaches
 * only port 22 of a jump host, web9, and web2 has sudo-rs with a password. Commands run on a machine only to prepare its
 * operating system, to observe, or to play a colleague who edits by hand. Each test starts from the state that the
 * previous one has left. Requires root and a Debian mirror.
 */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, realpathSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { afterAll, afterEach, beforeAll, expect, test, vi } from "vitest";
import { parse } from "yaml";
import { parseMarkdown } from "../../repo/docs/markdown-parser.ts";
import { pause, until } from "../../support/rig/child-processes.ts";
import { CLIENT_PROGRAM } from "../../support/rig/server-config.ts";
import { lastReleaseClient, NspawnNetwork, STARTS_FROM_LAST_RELEASE } from "./nspawn-network.ts";

vi.setConfig({ testTimeout: 900_000, hookTimeout: 1_800_000 });

const OLD_RELEASE = "0b7c94e6";
const DIRECTORY = "ciruela-clusters/production";
const HOSTS = "root@web1 admin@web2 admin@web3";
const SETUP = "ciruela setup --yes";
const POLL = { timeout: 120_000, interval: 1_000 };
const network = new NspawnNetwork();
const pipeline = { isOn: false, count: 0, failures: [], ended: Promise.resolve() };
let servers = [1, 2, 3];

const readOn = (n, path) =>
  existsSync(network.pathOn(n, path)) ? readFileSync(network.pathOn(n, path), "utf8") : null;
const having = (file, text) => servers.filter((n) => readOn(n, `/etc/ciruela/${file}`)?.includes(text));
const target = () =>
  parse(readFileSync(join(network.home, "project/ciruela.yaml"), "utf8")).targets.production;
const deploy = (key, path) =>
  `echo $RANDOM > other/file; ciruela sync -i ~/${key} --confirm all -t 60s --target production --replace other:${path}`;
const addDirectory = (name, root = `/srv/ciruela/${name}`) =>
  `printf 'directory: ${root}\\nappend-only: false\\nnum-levels: 1\\n' > ${DIRECTORY}/configs/${name}.yaml`;
const request = (n, token, route) =>
  network.succeed(`ssh root@web9 'cat > authority.pem' < ${DIRECTORY}/authority.pem
    ssh root@web9 curl -so /dev/null -w '%{http_code}' --cacert authority.pem --connect-to ::web${n}: -H Host:web${n} --oauth2-bearer $(cat ~/${token}) https://cluster.ciruela.invalid:24783${route}`);

async function expectOutcome(command, status, message) {
  const result = await network.run(command);
  const text = result.stdout + result.stderr;
  expect(text).toMatch(message);
  expect(result.status, text).toBe(status);
}

async function killAt(command, point) {
  const setup = network.spawn(`echo $$ > ~/pid; exec ${command}`);
  await until(`setup prints ${point}`, () => setup.log().includes(point) || setup.end() !== null, 300_000);
  expect(setup.end(), setup.log()).toBeNull();
  await network.succeed("kill -KILL $(cat ~/pid)");
  await setup.ended;
}

async function restartMachine(n) {
  await network.boot(n);
  await network.on(n, "systemctl is-system-running --wait || true");
}

async function runPipeline() {
  for (pipeline.isOn = true; pipeline.isOn; pipeline.count++) {
    const { status, stderr } = await network.run(
      `echo ${pipeline.count} > site/index.html; ciruela sync -t 2min`,
    );
    if (status !== 0) pipeline.failures.push(stderr);
    await pause(3_000);
  }
}

async function stopPipeline() {
  pipeline.isOn = false;
  await pipeline.ended;
}

beforeAll(async () => {
  await network.start("trixie", ["polkitd", "sudo-rs", "cloud-init", "curl"]);
  network.configureSsh("Host * !web9\nProxyJump admin@web9");
  network.addProgram("askpass", "echo right");
  network.addProgram(
    "ciruela",
    `SSH_ASKPASS=askpass SSH_ASKPASS_REQUIRE=force exec ${process.execPath} \${CLIENT:-${CLIENT_PROGRAM}} "$@"`,
  );
  await network.boot(9, 1, 2, 3, 4);
  await network.on(
    2,
    "echo admin:right | chpasswd; echo 'admin ALL=(ALL) ALL' > /etc/sudoers.d/admin; ln -s $(command -v sudo-rs) /usr/local/bin/sudo",
  );
  expect(await network.on(2, "sudo --version 2>&1")).toContain("sudo-rs");
  await network.succeed(`nft 'add table ip own; add chain ip own out { type filter hook output priority 0; }
      add rule ip own out ip daddr 10.88.0.19 tcp dport 22 accept; add rule ip own out oifname lan drop'
    for name in .ssh/id_ed25519 ci first second third fourth; do ssh-keygen -q -t ed25519 -N '' -C $name@test -f ~/$name; done
    mkdir site other`);
});

afterEach(() => expect(pipeline.failures.splice(0)).toEqual([]));

afterAll(async () => {
  await stopPipeline();
  await network.close();
});

test("a new cluster gets a directory that is never deployed, and a target that uses the jump host", async () => {
  if (STARTS_FROM_LAST_RELEASE)
    await network.succeed(`CLIENT=${await lastReleaseClient()} ciruela setup -s site ${HOSTS}`);
  await expectOutcome(`ciruela setup -s site ${HOSTS}`, 0, /All checks passed/);
  expect(target()).toMatchObject({ hosts: ["web1", "web2", "web3"], proxy: "ssh://admin@web9" });
  await network.succeed(
    "echo 0 > site/index.html; ciruela sync --confirm all --target production --replace .:/site/whole",
  );
  expect(await network.on(1, "find /srv/ciruela/site/whole -type f -path '*ciruela-clusters*'")).toBe("");
  pipeline.ended = runPipeline();
});

test("edits add a restricted key, colleagues, base directories and settings", async () => {
  await network.succeed(`mkdir ${DIRECTORY}/keys; cp ~/ci.pub ${DIRECTORY}/keys/ci.key; sed -i 's/\\[\\]/[ci]/' ${DIRECTORY}/configs/site.yaml
    cat ~/{first,second,third,fourth}.pub >> ${DIRECTORY}/master.key; sed -i 's/^keep-versions.*/keep-versions: 50/' ${DIRECTORY}/server.yaml
    ${addDirectory("flags")}; ${addDirectory("certs", "/data/ciruela/certs")}; echo 'private: {certs: www-data}' >> ${DIRECTORY}/cluster.yaml
    printf 'hook-directory: empty\\ndirectories:\\n  certs: {versions-directory: /data/ciruela/versions}\\n' >> ${DIRECTORY}/server.yaml`);
  await expectOutcome("ciruela setup", 64, /\+keep-versions: 50.*add --yes/s);
  await expectOutcome("ciruela setup --dry-run", 0, /Restart web1, web2, web3/);
  expect(existsSync(network.pathOn(1, "/data"))).toBe(false);
  await expectOutcome(SETUP, 0, /All checks passed/);
  expect(having("server.yaml", "keep-versions: 50")).toEqual(servers);
  await network.succeed(
    `${deploy("ci", "/site/preview")}; ${deploy("first", "/flags/current")}; ${deploy(".ssh/id_ed25519", "/certs/current")}`,
  );
  expect((await network.run(deploy("ci", "/flags/current"))).status).toBe(3);
  expect(realpathSync(network.pathOn(2, "/data/ciruela/certs/current"))).toContain("/data/ciruela/versions/");
  expect(await network.on(2, "stat -c '%a %G' /data/ciruela/*")).toBe("750 www-data\n750 www-data\n");
});

test("a deployment reloads nginx, the server may do nothing else, and a failed hook is diagnosed from the workstation", async () => {
  await network.succeed(`echo '  flags: {reload: [missing.service], check: [/etc/ciruela/hooks/check, "{}"]}' >> ${DIRECTORY}/server.yaml
    mkdir ${DIRECTORY}/hooks; printf '#!/bin/sh\\r\\n! grep -r broken "$1"\\r\\n' > ${DIRECTORY}/hooks/check`);
  await expectOutcome(SETUP, 78, /missing.service is not installed/);
  await network.succeed(
    `sed -i s/missing/nginx/ ${DIRECTORY}/server.yaml; ${SETUP}; ${deploy("first", "/flags/current")}`,
  );
  for (const n of servers) expect(await network.on(n, "journalctl -u nginx")).toContain("Reloaded");
  for (const action of ["restart nginx", "stop nginx", "reload ssh"])
    await expect(
      network.on(1, `runuser -u ciruela -- systemctl --no-ask-password ${action}`),
    ).rejects.toThrow(/authentication|denied/i);
  await expectOutcome(
    "mkdir bad; echo broken > bad/file; ciruela sync --target production --replace bad:/flags/current",
    3,
    /file:broken/,
  );
  await network.succeed(deploy("first", "/flags/current"));
});

test("a canary whose service cannot be reloaded stops the rollout", async () => {
  const live = () => servers.map((n) => readOn(n, "/srv/ciruela/flags/current/file"));
  const before = live();
  for (const n of servers) await network.on(n, "echo invalid > /etc/nginx/conf.d/test.conf");
  await expectOutcome(`${deploy("first", "/flags/current")} --canary 1,all`, 3, /reload of nginx.service/);
  await expect.poll(live, POLL).toEqual(before);
  for (const n of servers) await network.on(n, "rm /etc/nginx/conf.d/test.conf");
  await network.succeed(deploy("first", "/flags/current"));
});

test("tokens open the dashboard and the metrics until their lines are removed", async () => {
  await network.succeed(
    "ciruela setup --token ops > ~/ops; ciruela setup --metrics-token prometheus > ~/prometheus",
  );
  for (const n of servers)
    expect([await request(n, "ops", "/"), await request(n, "prometheus", "/metrics")]).toEqual([
      "200",
      "200",
    ]);
  await network.succeed(`sed -i /^ops/d ${DIRECTORY}/page-tokens.txt; ${SETUP}`);
  expect(await request(3, "ops", "/status/")).toBe("401");
});

test("a revocation lists the key's live paths, and a join names them at once", async () => {
  await expectOutcome(
    `sed -i /first@/d ${DIRECTORY}/master.key; ${SETUP}`,
    0,
    /signed these live paths.*\n +\/flags\/current\n/,
  );
  expect((await network.run(deploy("first", "/flags/current"))).status).toBe(3);
  await expectOutcome(
    "ciruela setup root@web4",
    75,
    /revoked key has signed \/flags\/current.*\nNothing was changed/,
  );
  await network.succeed(deploy(".ssh/id_ed25519", "/flags/current"));
});

test("a revocation, a new directory and a rotation proceed with one server switched off", async () => {
  await network.succeed("cp -r . ~/stale");
  await network.switchOff(1);
  await expectOutcome(
    `sed -i /second@/d ${DIRECTORY}/master.key; ${addDirectory("docs")}; ${SETUP}`,
    69,
    /has missed root@web1/,
  );
  expect([having("master.key", "second@"), having("configs/docs.yaml", "docs")]).toEqual([[1], [2, 3]]);
  await restartMachine(1);
  await expect
    .poll(() => network.succeed("ciruela status --concise 2>&1"), POLL)
    .toMatch(/web1.*missed.*configuration/);
  await network.switchOff(1);
  await expectOutcome("ciruela setup --rotate-key", 69, /has missed root@web1/);
  expect(await request(2, "prometheus", "/metrics")).toBe("200");
  await expectOutcome("ciruela setup --drop-old-key", 69, /while a listed server is absent/);
  await restartMachine(1);
  await network.succeed(
    `${SETUP}; ciruela setup --drop-old-key; ${deploy(".ssh/id_ed25519", "/docs/current")}`,
  );
  expect([having("master.key", "second@"), having("cluster.key", target().cluster)]).toEqual([[], servers]);
  expect(await request(1, "prometheus", "/metrics")).toBe("200");
});

test("a stale checkout revokes and rotates, but adds a directory only after an import", async () => {
  const colleague = "cd ~/stale; export XDG_CONFIG_HOME=~/colleague";
  await expectOutcome(
    `${colleague}; sed -i /third@/d ${DIRECTORY}/master.key; ${addDirectory("blog")}; ${SETUP}`,
    78,
    /does not descend/,
  );
  await network.succeed(`${colleague}; ciruela setup --rotate-key`);
  expect([having("master.key", "third@"), having("configs/blog.yaml", "blog")]).toEqual([[], []]);
  await network.succeed(
    `${colleague}; ciruela setup --import; ${SETUP}; cp -r ciruela-clusters ciruela.yaml ~/project; ciruela setup --drop-old-key`,
  );
  expect([having("master.key", "second@"), having("configs/blog.yaml", "blog")]).toEqual([[], servers]);
});

test("a killed revocation, new directory and rotation complete when they are repeated", async () => {
  await network.succeed(`sed -i /fourth@/d ${DIRECTORY}/master.key; ${addDirectory("rates")}`);
  for (const point of ["removed the key", "updating"]) await killAt(SETUP, point);
  await killAt(`${SETUP} --rotate-key`, "and accepts");
  await network.succeed(`${SETUP} --rotate-key`);
  await killAt("ciruela setup --drop-old-key", "uses SHA256");
  await expectOutcome(
    `ciruela setup --drop-old-key; ${deploy(".ssh/id_ed25519", "/rates/current")}`,
    0,
    /All checks passed/,
  );
  expect([having("master.key", "fourth@"), having("cluster.key", target().cluster)]).toEqual([[], servers]);
});

test("--overwrite repairs a server that an edit by hand keeps from starting", async () => {
  await network.on(
    3,
    "echo 'keep-versions: 1' >> /etc/ciruela/server.yaml; ! systemctl restart ciruela-server",
  );
  await network.on(2, "chmod -x /etc/ciruela/hooks/check");
  await expectOutcome(SETUP, 78, /web3: server.yaml was edited/);
  await expectOutcome(`${SETUP} --overwrite`, 0, /web3: ready/);
});

test("of two simultaneous setups, one applies its edit everywhere, and the other is refused", async () => {
  await network.succeed("cp -r . ~/a; cp -r . ~/b");
  const results = await Promise.all(
    ["a", "b"].map((name) =>
      network.run(`cd ~/${name}; echo 'zone: ${name}' >> ${DIRECTORY}/server.yaml; ${SETUP}`),
    ),
  );
  expect(new Set(results.map(({ status }) => status))).toEqual(new Set([0, 78]));
  expect(having("server.yaml", `zone: ${results[0].status === 0 ? "a" : "b"}`)).toEqual(servers);
  await network.succeed("ciruela setup --import");
});

test("one edit replaces a dead server, and the new one reloads nginx and keeps a directory private", async () => {
  await network.switchOff(1);
  await expectOutcome(
    `sed -i s/web1/web4/g ${DIRECTORY}/cluster.yaml; ${SETUP}`,
    0,
    /may still have the cluster key/,
  );
  servers = [2, 3, 4];
  expect([having("peers.txt", "web1"), having("peers.txt", "web4"), target().hosts]).toEqual([
    [],
    servers,
    ["web2", "web3", "web4"],
  ]);
  expect(await network.on(4, "journalctl -u nginx; stat -c '%a %G' /data/ciruela/certs")).toMatch(
    /Reloaded.*750 www-data/s,
  );
});

test("a server from the cloud-init recipe replicates, is reported, and is adopted", async () => {
  const manual = readFileSync("docs/cluster.md", "utf8");
  const [pack, userData] = parseMarkdown(
    "docs/cluster.md",
    manual.slice(manual.indexOf("## Add servers with cloud-init")),
  ).code;
  await network.succeed(
    `${pack.text.replace("web1", "web3")}\nssh root@web9 'cat > /var/www/html/server.tgz' < ~/server.tgz`,
  );
  const template = join(network.directory, "template");
  const seed = join(template, "var/lib/cloud/seed/nocloud");
  mkdirSync(seed, { recursive: true });
  writeFileSync(join(seed, "meta-data"), "instance-id: web5\nlocal-hostname: web5\n");
  writeFileSync(join(seed, "user-data"), userData.text.replace("BUNDLE_URL", "http://web9/server.tgz"));
  writeFileSync(
    join(template, "etc/cloud/cloud.cfg.d/99-test.cfg"),
    "datasource_list: [NoCloud]\nssh_deletekeys: false\nnetwork: {config: disabled}\nusers: []\n",
  );
  await network.boot(5);
  await expect
    .poll(() => readOn(5, "/srv/ciruela/flags/current/file"), POLL)
    .toBe(readOn(3, "/srv/ciruela/flags/current/file"));
  await expect
    .poll(() => network.succeed("ciruela status --concise 2>&1"), POLL)
    .toMatch(/web5|10\.88\.0\.15/);
  await network.succeed("ciruela setup admin@web5");
  servers = [2, 3, 4, 5];
  expect(having("peers.txt", "web5")).toEqual(servers);
});

test("one edit removes a running server, and another uninstalls the cluster, without erasing a served file", async () => {
  await expectOutcome(
    `sed -i /web3/d ${DIRECTORY}/cluster.yaml; ${SETUP}`,
    0,
    /^(?!.*is not in peers.txt).*safe to remove web3/s,
  );
  expect([having("peers.txt", "web3"), having("cluster.key", "")]).toEqual([[], [2, 4, 5]]);
  await stopPipeline();
  expect(pipeline.count).toBeGreaterThan(10);
  await expectOutcome(
    `sed -i '/web/d; s/^servers:/& {}/' ${DIRECTORY}/cluster.yaml; ${SETUP}`,
    0,
    /no servers left/,
  );
  for (const n of servers)
    expect(
      await network.on(
        n,
        "pgrep -u ciruela || ls -d /etc/ciruela /usr/local/{bin,lib}/ciruela* /srv/ciruela/site/current/* 2>/dev/null || true",
      ),
    ).toBe("/srv/ciruela/site/current/index.html\n");
});

test(`a cluster that ${OLD_RELEASE} has set up is imported, and gets a new setting only with an upgrade`, async () => {
  const old = join(network.directory, "old");
  execFileSync("sh", ["-ec", `mkdir ${old}; git archive ${OLD_RELEASE} | tar -xC ${old}`]);
  symlinkSync(resolve("node_modules"), join(old, "node_modules"));
  execFileSync("npm", ["run", "--silent", "build"], { cwd: old });
  servers = [2, 3, 4];
  for (const n of servers) await network.on(n, "rm -rf /srv/ciruela");
  const oldClient = `CLIENT=${old}/dist/adapters/cli/main.js ciruela`;
  await network.succeed(`nft delete table ip own; rm -r ciruela.yaml ciruela-clusters
    ${oldClient} setup -s site --deploy-key ~/first.pub root@web2 root@web3 root@web4; ${oldClient} sync`);
  await network.on(
    3,
    "echo 'zone: east' >> /etc/ciruela/server.yaml; sed -i /first@/d /etc/ciruela/master.key",
  );
  await expectOutcome("ciruela setup --import", 0, /first@test.* is missing on web3.*can hold secrets/s);
  await network.succeed(
    `${SETUP} --no-upgrade; ${oldClient} sync --confirm all --target production --replace .:/site/whole`,
  );
  expect(readOn(2, `/srv/ciruela/site/whole/${DIRECTORY}/cluster.yaml`)).toBeNull();
  expect((await network.run(deploy("first", "/site/other"))).status).toBe(3);
  await expectOutcome(
    `echo 'reload: [nginx.service]' >> ${DIRECTORY}/server.yaml; ${SETUP} --no-upgrade`,
    78,
    /too old for a setting/,
  );
  await network.succeed(`${SETUP}; ${deploy(".ssh/id_ed25519", "/site/other")}`);
  expect([having("server.yaml", "zone: east"), having("server.yaml", "nginx")]).toEqual([[3], servers]);
  await expectOutcome(
    "mkdir ~/blog; cd ~/blog; ciruela setup root@web2",
    0,
    /\/site\/current is already in use/,
  );
});
