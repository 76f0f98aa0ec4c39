/**
 * Installs, uses, removes and purges the Debian package under systemd, in a sandbox that leaves the host unchanged.
 * Requires root and the Debian packages `systemd`, `iproute2`, `adduser`, `debconf` and `lintian`.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { newKeyPair } from "../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { until } from "../../support/rig/child-processes.ts";
import { SystemdSandbox } from "./systemd-sandbox.ts";

const BUILD_TIMEOUT_MS = 900_000; // Allows for a busy machine.
const SERVICE = "ciruela-server";
const INSTALL = "dpkg -i /root/ciruela.deb";
let directory = "";
let packageFile = "";
let machine: SystemdSandbox;

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "ciruela-deb-"));
  const stdout = execFileSync("npm", ["run", "--silent", "deb", "--", directory], { encoding: "utf8" });
  packageFile = stdout.trim();
  machine = await SystemdSandbox.boot();
  machine.run("cat > /root/ciruela.deb", readFileSync(packageFile));
}, BUILD_TIMEOUT_MS);
afterAll(() => {
  machine.close();
  rmSync(directory, { recursive: true, force: true });
});

const fetchEndpoint = (path: string): string =>
  machine.run(
    `/usr/lib/ciruela/node -e 'fetch("http://127.0.0.1:24783${path}").then(async (a) => console.log(a.status, await a.text()))'`,
  );

function sync(...more: readonly string[]): string {
  return machine.run(
    [
      "ciruela sync -i /root/key --confirm all --replace /root/source:/site/current 127.0.0.1 2>&1",
      ...more,
    ].join(" "),
  );
}

test(
  "has checksums and a minimum glibc version, and passes lintian",
  () => {
    const output = (...args: readonly string[]): string =>
      execFileSync("dpkg-deb", args, { encoding: "utf8" });
    expect(output("--field", packageFile, "Depends")).toMatch(/libc6 \(>= 2\.\d+\)/);
    expect(output("--info", packageFile, "md5sums")).toMatch(/^\w{32}  usr\/lib\/ciruela\/node$/m);
    const lintian = spawnSync("lintian", ["--fail-on", "error,warning", packageFile], { encoding: "utf8" });
    expect(lintian.status, lintian.stdout).toBe(0);
  },
  BUILD_TIMEOUT_MS,
);

const START_OPEN = `echo 'mode: open' >> /etc/ciruela/server.yaml; systemctl restart ${SERVICE}`;

test("installs a server that waits for its key or a stated mode, with manual pages and shell completions", () => {
  expect(machine.run(`${INSTALL} 2>&1`)).toMatch(
    /ciruela-server init.*mode: open.*\n.*the server is not started/,
  );
  expect(machine.run(`systemctl is-active ${SERVICE} || true`)).toBe("inactive\n");
  expect(machine.run("dpkg --verify ciruela")).toBe("");
  machine.run(START_OPEN);
  expect(machine.run(`systemctl is-enabled ${SERVICE}; systemctl is-active ${SERVICE}`)).toBe(
    "enabled\nactive\n",
  );
  expect(machine.run(`systemctl show --property StatusText ${SERVICE}`)).toBe("StatusText=0 paths\n");
  expect(fetchEndpoint("/readyz")).toBe("200 ok\n\n");
  expect(machine.run("ciruela-server --check-config")).toContain("/srv/ciruela/site");
  for (const each of ["ciruela", "ciruela-sync", SERVICE])
    expect(machine.run(`man -w ${each}`)).toContain(each);
  expect(machine.run("cat /usr/share/doc/ciruela/docs/reference/cli.md")).toContain(SERVICE);
  expect(machine.succeeds("test -s /usr/share/doc/ciruela/packaging/prometheus/alerts.yml")).toBe(true);
  for (const file of [
    "bash-completion/completions/ciruela-server",
    "fish/vendor_completions.d/ciruela-server.fish",
  ])
    expect(machine.run(`cat /usr/share/${file}`)).toContain(SERVICE);
});

test("accepts uploads and hard-links unchanged files inside the systemd unit's sandbox", async () => {
  const keys = newKeyPair("test");
  machine.run("umask 077; cat > /root/key", keys.private);
  machine.run("cat > /root/key.pub", keys.public);
  machine.run("cat >> /etc/ciruela/master.key", `${keys.public}\n`);
  machine.run(
    "mkdir /root/source; head -c 300000 /dev/urandom > /root/source/large; echo 1 > /root/source/small",
  );
  await until("the key is accepted", () =>
    machine.succeeds("ciruela sync -i /root/key --replace /root/source:/site/current 127.0.0.1 2>/dev/null"),
  );
  machine.run("echo 2 > /root/source/small");
  sync();
  expect(
    machine.run("diff -r /root/source /srv/ciruela/site/current; cat /srv/ciruela/site/current/small"),
  ).toBe("2\n");
  expect(fetchEndpoint("/metrics")).toMatch(/^ciruela_linked_bytes_total 3\d{5}$/m);
  expect(fetchEndpoint("/status/")).toContain('"problems":[]');
  expect(machine.run(`journalctl --unit ${SERVICE} --output cat`)).not.toMatch(/EPERM|disk_failed|SIGSYS/);
});

test("retains old versions by default, so that rollback works after a fresh installation", () => {
  machine.run("ciruela rollback -i /root/key --confirm all -d /site/current 127.0.0.1 2>&1");
  expect(machine.run("cat /srv/ciruela/site/current/small")).toBe("1\n");
});

test("lets a hook list the machine's addresses", () => {
  machine.run(`echo 'after: [ip, address]' >> /etc/ciruela/server.yaml; systemctl restart ${SERVICE}`);
  machine.run("echo 3 > /root/source/small");
  sync();
  machine.run(`sed -i /^after/d /etc/ciruela/server.yaml; systemctl restart ${SERVICE}`);
});

test("fails a reload with an invalid configuration and keeps the server running", () => {
  const file = "/etc/ciruela/configs/site.yaml";
  machine.run(`systemctl reload ${SERVICE}`);
  machine.run(`sed -i s/num-levels/levels/ ${file}`);
  expect(machine.succeeds(`systemctl reload ${SERVICE} 2>/dev/null`)).toBe(false);
  expect(fetchEndpoint("/configs/")).toContain('"site"');
  machine.run(`sed -i s/levels/num-levels/ ${file}; systemctl reload ${SERVICE}`);
});

test("stores images under /home when a unit override allows it", () => {
  machine.run("mkdir /home/images; mount -t tmpfs tmpfs /home/images; chown ciruela: /home/images");
  machine.run(
    "sed 's|/srv/ciruela/site|/home/images|' /etc/ciruela/configs/site.yaml > /etc/ciruela/configs/home.yaml",
  );
  machine.run(`mkdir -p /etc/systemd/system/${SERVICE}.service.d`);
  const lines = "[Service]\nReadWritePaths=/home/images\nProtectHome=false\n";
  machine.run(`cat > /etc/systemd/system/${SERVICE}.service.d/override.conf`, lines);
  machine.run(`systemctl daemon-reload; systemctl restart ${SERVICE}`);
  machine.run("ciruela sync -i /root/key --confirm all --append /root/source:/home/one 127.0.0.1 2>&1");
  expect(machine.run("ls /home/images/one")).toBe("large\nsmall\n");
  machine.run(`rm /etc/ciruela/configs/home.yaml; systemctl restart ${SERVICE}`);
});

test("the systemd watchdog restarts a hung server", async () => {
  const dropInDirectory = `/run/systemd/system/${SERVICE}.service.d`;
  machine.run(
    `mkdir -p ${dropInDirectory}; cat > ${dropInDirectory}/soon.conf`,
    "[Service]\nWatchdogSec=2\n",
  );
  machine.run(`systemctl daemon-reload; systemctl restart ${SERVICE}`);
  const pid = machine.run(`systemctl show --value --property MainPID ${SERVICE}`);
  expect(Number(pid)).toBeGreaterThan(1); // systemd reports 0 for a service that is not running.
  machine.run(`kill -STOP ${pid}`);
  await until("another process is ready", () =>
    machine.succeeds(
      `[ $(systemctl show --value --property NRestarts ${SERVICE}) = 1 ] && systemctl is-active --quiet ${SERVICE}`,
    ),
  );
  machine.run(`rm ${dropInDirectory}/soon.conf; systemctl daemon-reload`);
  expect(fetchEndpoint("/status/")).toContain('"images":1');
});

test("an upgrade restarts the server and preserves local configuration changes", () => {
  const pid = machine.run(`systemctl show --value --property MainPID ${SERVICE}`);
  machine.run(`echo CIRUELA_SERVER_OPTIONS=\\"--mode open\\" >> /etc/default/${SERVICE}`);
  machine.run(`rm /etc/ciruela/server.yaml; ${INSTALL}`);
  expect(machine.succeeds("test -e /etc/ciruela/server.yaml")).toBe(false);
  expect(machine.run(`systemctl show --value --property MainPID ${SERVICE}`)).not.toBe(pid);
  expect(machine.run("cat /etc/ciruela/master.key")).toContain("ssh-ed25519 ");
  expect(fetchEndpoint("/status/")).toContain('"images":1');
});

test("remove keeps configuration and data, and purge keeps the data unless delete-data is set", () => {
  const remainingPaths = () =>
    machine.run(
      "ls -d /usr/lib/ciruela /usr/bin/ciruela* /etc/ciruela /etc/default/ciruela* /srv/ciruela/site/current /var/lib/ciruela/indexes 2>/dev/null || true",
    );
  machine.run("ciruela --version; dpkg --remove ciruela");
  expect(machine.succeeds(`systemctl is-active --quiet ${SERVICE}`)).toBe(false);
  const data = "/srv/ciruela/site/current\n/var/lib/ciruela/indexes\n";
  expect(remainingPaths()).toBe(`/etc/ciruela\n/etc/default/ciruela-server\n${data}`);
  machine.run("dpkg --purge ciruela");
  expect(remainingPaths()).toBe(data);
  machine.run(`mkdir /etc/ciruela; echo "mode: open" > /etc/ciruela/server.yaml; ${INSTALL}`);
  expect(machine.run("cat /etc/ciruela/server.yaml")).toBe("mode: open\n");
  expect(fetchEndpoint("/status/")).toContain('"images":1');
  machine.run("echo ciruela ciruela/delete-data boolean true | debconf-set-selections; dpkg --purge ciruela");
  expect(remainingPaths()).toBe("");
  expect(machine.run("ls -A /var/lib/ciruela")).toBe(""); // The directory itself remains, because it is a mount point.
  expect(machine.succeeds("ls -d /srv/ciruela 2>/dev/null")).toBe(false);
});

test("explains why a new installation does not start on the database of a purged closed cluster", () => {
  machine.run(
    `${INSTALL}; ciruela-server init --deploy-key /root/key.pub 127.0.0.1; systemctl restart ${SERVICE}`,
  );
  expect(machine.run("dpkg --purge ciruela 2>&1")).toContain("needs its cluster.key again");
  expect(machine.run(`${INSTALL} 2>&1`)).toMatch(
    /cluster\.key.*last in closed mode.*\nciruela: the server is not started/,
  );
});
