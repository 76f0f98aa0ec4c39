/**
 * Runs `ciruela setup` against Debian machines under systemd-nspawn, through the real ssh and sudo. The tests share the
 * machines, and each starts from the state that the previous one has left. Requires root and a Debian mirror.
 */
import { execFileSync } from "node:child_process";
import { cpSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { isManualEntry } from "../../../adapters/demo/manual-files.ts";
import { readVersion } from "../../../adapters/process/package-version.ts";
import { until } from "../../support/rig/child-processes.ts";
import { lastReleaseClient, NspawnNetwork, STARTS_FROM_LAST_RELEASE } from "./nspawn-network.ts";

vi.setConfig({ testTimeout: 900_000, hookTimeout: 900_000 });

const OLD_RELEASE = "41827fe6";
const HOSTS = "root@web1 admin@web2 root@web3";
const INSTALLED =
  "/etc/ciruela /var/lib/ciruela* /srv/ciruela /usr/local/lib/{ciruela,systemd} /usr/local/bin/ciruela*";
const network = new NspawnNetwork();
const files = { executable: "", package: "", oldPackage: "" };

const onAll = (numbers, script) => Promise.all(numbers.map((n) => network.on(n, script)));
/** Lists everything that setup could have written, with the content of the configuration and the server's start time. */
const snapshot = (...numbers) =>
  onAll(
    numbers,
    `ls -d ${INSTALLED} 2>/dev/null || true; find /etc/ciruela -type f -exec sha256sum {} + 2>/dev/null | sort
     systemctl show ciruela-server -p ExecMainStartTimestampMonotonic`,
  );

async function erase(...numbers) {
  await onAll(
    numbers,
    `systemctl disable --now ciruela-server 2>/dev/null || true; dpkg --purge ciruela >/dev/null 2>&1; rm -rf ${INSTALLED}
     userdel ciruela 2>/dev/null || true; systemctl daemon-reload; systemctl reset-failed`,
  );
}

async function expectRefusal(command, status, message, ...unchanged) {
  const before = await snapshot(...unchanged);
  const result = await network.run(command);
  expect(result.stderr).toMatch(message);
  expect(result.stderr).toMatch(/Nothing was changed\.\n$/);
  expect(result.status).toBe(status);
  expect(await snapshot(...unchanged)).toEqual(before);
  return result.stderr;
}

async function expectDeployment(...numbers) {
  const text = `${Math.random()}\n`;
  writeFileSync(join(network.home, "project/site/stamp.txt"), text);
  await network.succeed("ciruela sync --confirm all");
  expect(await onAll(numbers, "cat /srv/ciruela/site/current/stamp.txt")).toEqual(numbers.map(() => text));
}

/** Makes a copy of the built client that calls itself another release. */
function clientOfRelease(version) {
  const root = join(network.directory, version);
  cpSync("dist", join(root, "dist"), { recursive: true });
  symlinkSync(resolve("node_modules"), join(root, "node_modules"));
  writeFileSync(join(root, "dist/package.json"), JSON.stringify({ version, type: "commonjs" }));
  return `${process.execPath} ${root}/dist/adapters/cli/main.js`;
}

beforeAll(async () => {
  const { directory, home } = network;
  const build = (script, cwd = ".") =>
    execFileSync("npm", ["run", "--silent", script, "--", directory], { cwd, encoding: "utf8" }).trim();
  const old = join(directory, "old");
  execFileSync("sh", [
    "-ec",
    `mkdir ${old}; git archive ${OLD_RELEASE} | tar -xC ${old}; cp -a node_modules ${old}`,
  ]);
  Object.assign(files, {
    executable: build("executable"),
    package: build("deb"),
    oldPackage: build("deb", old),
  });
  await network.start();
  symlinkSync(files.executable, join(home, "bin/ciruela"));
  cpSync("docs", join(home, "project/site"), { recursive: true, filter: isManualEntry });
  await network.boot(1, 2, 3, 4);
  await network.succeed("ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519");
});

afterAll(() => network.close());

test("a dry run prints the plan, and changes nothing", async () => {
  const before = await snapshot(1, 2, 3);
  const lines = await network.succeed(`ciruela setup --dry-run --json ${HOSTS}; test ! -e ciruela.yaml`);
  const plans = lines
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line))
    .filter(({ type }) => type === "setup_plan");
  expect(plans).toMatchObject(
    [1, 2, 3].map((n) => ({ address: `web${n}`, operation: "join", install: readVersion() })),
  );
  expect(await snapshot(1, 2, 3)).toEqual(before);
});

test("a fault on one host leaves every host unchanged", async () => {
  await expectRefusal(
    `ciruela setup ${HOSTS} root@web9`,
    69,
    /root@web9: cannot log in \(.*No route to host/,
    1,
    2,
    3,
  );
  await network.on(2, "mv /etc/sudoers.d/admin /root");
  await expectRefusal(`ciruela setup ${HOSTS}`, 77, /admin@web2: cannot become root .*password/, 1, 2, 3);
  await network.on(2, "mv /root/admin /etc/sudoers.d");
  await network.on(3, "mkdir /etc/ciruela; echo 'keep-versions: 9' > /etc/ciruela/server.yaml");
  await expectRefusal(`ciruela setup ${HOSTS}`, 78, /web3: \/etc\/ciruela\/server.yaml differs/, 1, 2, 3);
  await network.on(3, "rm -r /etc/ciruela");
  await expectRefusal(
    `ciruela setup ${HOSTS}=nowhere`,
    69,
    /nowhere has no IPv4 address on root@web1/,
    1,
    2,
    3,
  );
  await expectRefusal(
    `ciruela setup --install /bin/true ${HOSTS}`,
    78,
    /true is no release of Ciruela|true is \d/,
    1,
    2,
    3,
  );
});

test("a closed port gets a firewall command that opens it", async () => {
  await network.on(
    3,
    "nft 'add table inet own; add chain inet own in { type filter hook input priority 0; }; add rule inet own in th dport 24783 drop'",
  );
  const stderr = await expectRefusal(
    `ciruela setup ${HOSTS}`,
    69,
    /port 24783 of web3 cannot be reached from root@web1, admin@web2/,
    1,
    2,
    3,
  );
  await network.on(3, /on this host: (.*)/.exec(stderr)[1]);
});

test("setup and sync deploy a site that nginx serves, on machines without Node.js", async () => {
  expect(await onAll([1, 2, 3], "command -v node nodejs || true")).toEqual(["", "", ""]);
  // The trace of the local command lines is among the files that must not contain the key.
  await network.succeed(
    `strace -f -qq -e trace=execve -s 9999 -o ~/commands ciruela setup -s site ${HOSTS}; ciruela sync`,
  );
  await network.on(3, "nft delete table inet own");
  await onAll(
    [1, 2, 3],
    "sed -i 's|/var/www/html|/srv/ciruela/site/current|' /etc/nginx/sites-enabled/default; systemctl reload nginx",
  );
  for (const n of [1, 2, 3]) {
    const page = `${process.execPath} -e 'fetch("http://web${n}/tutorial.md").then((r) => r.text()).then((t) => process.stdout.write(t))'`;
    await expect
      .poll(() => network.succeed(page), { timeout: 30_000 })
      .toBe(readFileSync("docs/tutorial.md", "utf8"));
  }
  const facts =
    "stat -c '%U %a' /etc/ciruela/cluster.key; systemctl is-enabled ciruela-server; systemctl show ciruela-server -p ProtectSystem --value";
  expect(await onAll([1, 2, 3], facts)).toEqual([1, 2, 3].map(() => "ciruela 600\nenabled\nstrict\n"));
  const line = await network.on(1, "cat /etc/ciruela/cluster.key");
  for (const secret of [line.split(" ")[1], Buffer.from(line).toString("base64")]) {
    expect(await network.run(`grep -rlF -e '${secret}' ~`)).toMatchObject({ status: 1, stdout: "" });
    expect(await network.on(2, "journalctl --no-pager")).not.toContain(secret);
  }
});

test("a repeated setup changes nothing", async () => {
  const before = await snapshot(1, 2, 3);
  await network.succeed(
    `cp ciruela.yaml before; ciruela setup -s site ${HOSTS}; ciruela setup; cmp before ciruela.yaml`,
  );
  expect(await snapshot(1, 2, 3)).toEqual(before);
});

test.each(["uploading", "installing", "writing /etc", "Wrote the target", "starting the server", ": ready"])(
  "a setup that is killed at %j completes when it is repeated",
  async (point) => {
    await erase(1, 2, 3);
    await network.succeed("rm ciruela.yaml");
    const setup = network.spawn(`echo $$ > ~/pid; exec ciruela setup -s site ${HOSTS}`);
    await until(`setup prints ${point}`, () => setup.log().includes(point), 300_000);
    await network.succeed("kill -KILL $(cat ~/pid)");
    expect((await setup.ended).status).not.toBe(0);
    await network.succeed(`ciruela setup -s site ${HOSTS}`);
    await expectDeployment(1, 2, 3);
    expect(await onAll([1, 2, 3], "grep -v ^# /etc/ciruela/peers.txt")).toEqual(
      [1, 2, 3].map(() => "web1\nweb2\nweb3\n"),
    );
  },
);

test.runIf(STARTS_FROM_LAST_RELEASE)(
  "setup upgrades a cluster that the last release has set up",
  async () => {
    await erase(1, 2, 3);
    await network.succeed(`rm -r ciruela.yaml ciruela-clusters
    ${process.execPath} ${await lastReleaseClient()} setup -s site ${HOSTS}; ciruela setup`);
    await expectDeployment(1, 2, 3);
  },
);

test("setup adds no server while a member is down, and never joins two clusters", async () => {
  await network.on(3, "systemctl stop ciruela-server");
  await expectRefusal("ciruela setup root@web4", 69, /root@web3: this member is not running/, 1, 2, 4);
  await network.on(3, "systemctl start ciruela-server");
  await network.succeed("ciruela setup --target other root@web4");
  await expectRefusal("ciruela setup root@web4", 78, /root@web4: .*never joins two clusters/, 1, 2, 3, 4);
  await expectRefusal("cd ~; ciruela setup root@web1 root@web4", 78, /never joins two clusters/, 1, 2, 3, 4);
  await erase(4);
  await expectRefusal(
    "ciruela setup --target other root@web4",
    78,
    /no host has the cluster key of the target other/,
    4,
  );
});

test("setup refuses a new server without the cluster's hook, and a path that the cluster does not have", async () => {
  await onAll(
    [1, 2, 3],
    "cp /etc/ciruela/server.yaml /root; echo 'check: [/opt/check]' >> /etc/ciruela/server.yaml",
  );
  await expectRefusal(
    "ciruela setup root@web1 root@web4",
    78,
    /root@web4: \/opt\/check is a hook of the cluster/,
    1,
    4,
  );
  await onAll([1, 2, 3], "cp /root/server.yaml /etc/ciruela");
  await expectRefusal(
    "ciruela setup --target blog -d /blog/current root@web1",
    64,
    /no base directory \/blog/,
    1,
  );
  await expectRefusal("ciruela setup root@web1=10.88.0.11", 64, /lists this host as web1/, 1);
});

test("setup asks again for a wrong sudo password", async () => {
  await network.on(4, "useradd --create-home --groups sudo operator2; echo operator2:right | chpasswd");
  network.addProgram("askpass", "case $1 in Wrong*) echo right ;; *) echo wrong ;; esac");
  const plan = await network.succeed(
    "SSH_ASKPASS=askpass SSH_ASKPASS_REQUIRE=force ciruela setup --dry-run operator2@web4",
  );
  expect(plan).toContain("operator2@web4: would install");
});

test("setup reports a port that is closed only for the workstation", async () => {
  const rule =
    "add table inet own; add chain inet own in { type filter hook input priority 0; }; add rule inet own in ip saddr 10.88.0.1 tcp dport 24783 drop";
  await onAll([1, 2, 3], `nft '${rule}'`);
  const { status, stderr } = await network.run("timeout 120 ciruela setup");
  await onAll([1, 2, 3], "nft delete table inet own");
  expect(stderr).toMatch(/root@web1: if port 24783 is closed here, .* nft .*10\.88\.0\.1 /);
  expect(status).toBe(2);
});

test("setup adds a fourth server by an SSH alias, and only appends to peers.txt", async () => {
  network.configureSsh("Host fourth\nHostName 10.88.0.14\nUser admin");
  await onAll([1, 2, 3], "printf '# kept' >> /etc/ciruela/peers.txt");
  const before = await network.on(1, "cat /etc/ciruela/peers.txt");
  // The client has known this address as a server of another cluster.
  await network.succeed(
    `echo 10.88.0.14:24783 SHA256:${"A".repeat(43)} >> ~/.config/ciruela/known_clusters; ciruela setup fourth`,
  );
  expect(await onAll([1, 2, 3, 4], "cat /etc/ciruela/peers.txt")).toEqual(
    [1, 2, 3, 4].map(() => `${before}\n10.88.0.14\n`),
  );
  expect(await network.on(4, "cat /srv/ciruela/site/current/tutorial.md")).toBe(
    readFileSync("docs/tutorial.md", "utf8"),
  );
  expect(await network.succeed("ciruela setup --dry-run")).toContain("fourth: nothing to do");
  await expectDeployment(1, 2, 3, 4);
});

test("setup replaces another build of the same release, once", async () => {
  await network.succeed(
    `cp ${files.executable} ~/rebuilt; echo >> ~/rebuilt; ciruela setup --install ~/rebuilt`,
  );
  const hash = await network.succeed("sha256sum < ~/rebuilt");
  const running = "sha256sum < /proc/$(systemctl show ciruela-server -p MainPID --value)/exe";
  expect(await onAll([1, 2, 3, 4], running)).toEqual([hash, hash, hash, hash]);
  const before = await snapshot(1, 2, 3, 4);
  await network.succeed("ciruela setup --install ~/rebuilt");
  expect(await snapshot(1, 2, 3, 4)).toEqual(before);
});

test("a newer client from a checkout stops at the first unhealthy server, and an older one never downgrades", async () => {
  const newer = clientOfRelease("9.0.0");
  const versions = async () =>
    (await onAll([1, 2, 3, 4], "ciruela-server --version")).map((each) => each.includes("9.0.0"));
  const dropIn = "/run/systemd/system/ciruela-server.service.d";
  await network.on(
    2,
    `mkdir ${dropIn}; printf '[Service]\\nExecStartPre=/bin/false\\nRestart=no\\n' > ${dropIn}/fail.conf`,
  );
  for (const _ of [1, 2]) {
    const result = await network.run(`${newer} setup ${HOSTS}`);
    expect(result).toMatchObject({
      status: 75,
      stderr: expect.stringContaining("admin@web2: the server does not start"),
    });
    expect(await versions()).toEqual([true, true, false, false]);
  }
  await network.on(2, `rm -r ${dropIn}`);
  await network.succeed(`${newer} setup`);
  expect(await versions()).toEqual([true, true, true, true]);
  const before = await snapshot(1, 2, 3, 4);
  await network.succeed("ciruela setup");
  expect(await snapshot(1, 2, 3, 4)).toEqual(before);
  await expectDeployment(1, 2, 3, 4);
});

test(`setup upgrades the packages of ${OLD_RELEASE} during deployments`, async () => {
  await erase(1, 2, 3, 4);
  const fingerprint = await network.succeed(`rm -f ciruela.yaml ~/.config/ciruela/known_clusters
    for n in 1 2 3; do ssh root@web$n 'cat > old.deb; dpkg -i old.deb' < ${files.oldPackage} > /dev/null; done
    ssh root@web1 ciruela-server init --deploy-key - web1 web2 web3 < ~/.ssh/id_ed25519.pub
    for n in 2 3; do ssh root@web1 tar -cC /etc/ciruela . | ssh root@web$n tar -xC /etc/ciruela; done
    for n in 1 2 3; do ssh root@web$n systemctl restart ciruela-server; done`);
  await network.succeed(`ciruela init --cluster ${fingerprint.trim()} -s site web1 web2 web3; ciruela sync`);
  await expectRefusal("ciruela setup", 78, /from a Debian package: add --install/, 1, 2, 3);
  await expectRefusal(`ciruela setup --install ${files.oldPackage}`, 78, /use the same release/, 1, 2, 3);
  const configuration = () => onAll([1, 2, 3], "cd /etc/ciruela; sha256sum *.* configs/*");
  const before = await configuration();
  const setup = network.spawn(`ciruela setup --install ${files.package}`);
  let deployments = 0;
  for (; setup.end() === null; deployments++)
    await network.succeed(`echo ${deployments} > site/stamp.txt; ciruela sync; sleep 1`);
  expect(await setup.ended, setup.log()).toMatchObject({ status: 0 });
  expect(deployments).toBeGreaterThan(3);
  expect(setup.log().match(/upgrading|ready/g)).toEqual([1, 2, 3].flatMap(() => ["upgrading", "ready"]));
  expect(await onAll([1, 2, 3], "dpkg-query -W -f '${Version}' ciruela")).toEqual(
    [1, 2, 3].map(() => readVersion().replace("-", "~")),
  );
  expect(await configuration()).toEqual(before);
  await network.succeed(`ciruela setup --install ${files.package} root@web4`);
  expect(await network.on(4, "readlink -f $(command -v ciruela-server)")).toMatch(/^\/usr\/lib\/ciruela\//);
  await expectDeployment(1, 2, 3, 4);
});
