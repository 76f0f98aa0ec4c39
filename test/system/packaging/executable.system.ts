/** Builds the single executable, and uses it as server and client on a machine without Node.js, under the packaged unit. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { newKeyPair } from "../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { readVersion } from "../../../adapters/process/package-version.ts";
import { SystemdSandbox } from "./systemd-sandbox.ts";

const BUILD_TIMEOUT_MS = 900_000; // Allows for a busy machine.
const SYNC = "ciruela sync -i /root/key --confirm all --replace /root/source:/site/current 127.0.0.1 2>&1";
const CHECK = "ciruela-server --check-config 2>&1";
/** Runs the command that follows with `/dev/shm` and `/tmp` mounted as hardening guides recommend. */
const WITH_NOEXEC = `unshare --mount sh -ec 'for each in /dev/shm /tmp; do mount -t tmpfs -o noexec tmpfs $each; done; exec "$@"' -`;
let directory = "";
let executable = "";
let machine: SystemdSandbox;

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "ciruela-executable-"));
  const args = ["run", "--silent", "executable", "--", directory];
  executable = execFileSync("npm", args, { encoding: "utf8" }).trim();
  machine = await SystemdSandbox.boot();
  machine.run("while node=$(command -v node); do rm $node; hash -r; done");
  machine.run("mkdir /opt/app; cat > /opt/app/release; chmod 755 /opt/app/release", readFileSync(executable));
  machine.run("cd /usr/bin; ln -s /opt/app/release ciruela; ln -s ciruela ciruela-server");
  const unit = readFileSync("packaging/ciruela-server.service");
  machine.run("cat > /etc/systemd/system/ciruela-server.service", unit);
  machine.run("useradd --system ciruela; install -d -o ciruela /srv/ciruela/site /var/lib/ciruela");
  const keys = newKeyPair("test");
  machine.run("umask 077; cat > /root/key", keys.private);
  machine.run(
    "mkdir -p /etc/ciruela/configs; cd /etc/ciruela; touch peers.txt; echo mode: open > server.yaml",
  );
  machine.run("cat > /etc/ciruela/master.key", keys.public);
  machine.run("cat > /etc/ciruela/configs/site.yaml", readFileSync("packaging/etc/configs/site.yaml"));
  machine.run("mkdir /root/source; head -c 3000000 /dev/urandom > /root/source/large");
  machine.run("systemctl daemon-reload; systemctl start ciruela-server");
}, BUILD_TIMEOUT_MS);
afterAll(() => {
  machine.close();
  rmSync(directory, { recursive: true, force: true });
});

test("is the server only when it is invoked as ciruela-server", () => {
  expect(basename(executable)).toBe(`ciruela-${readVersion()}-linux-${process.arch}`);
  expect(machine.run("/opt/app/release --version")).toBe(`${readVersion()}\n`);
  expect(machine.run("/opt/app/release --help")).toContain("rollback");
  expect(machine.run("env ciruela-server --help")).toContain("--check-config");
});

test("prints the licences of everything that it contains", () => {
  const text = machine.run("ciruela --licences");
  for (const name of ["commander", "koffi", "node-addon-api", "Node.js"]) expect(text).toContain(`\n${name}`);
});

test.skipIf(Number.parseInt(process.versions.node) < 24)("ignores NODE_OPTIONS", () => {
  expect(machine.run("NODE_OPTIONS='--require missing' ciruela --version")).toBe(`${readVersion()}\n`);
});

test("deploys to itself under the hardened unit, and serves the embedded dashboard", () => {
  machine.run(`${SYNC}; diff -r /root/source /srv/ciruela/site/current; systemctl reload ciruela-server`);
  const page = machine.run(
    "curl --silent --show-error --fail --header 'Accept: text/html' http://127.0.0.1:24783/",
  );
  expect(page).toBe(readFileSync("dist/adapters/daemon/dashboard/page.html", "utf8"));
});

test("uses the embedded compiled code in both programs and in storage threads, and leaves no file behind", () => {
  machine.run(
    "mkdir -p /root/db /root/home /root/empty/configs; touch /root/empty/master.key /root/empty/peers.txt",
  );
  const log = machine.run(`
    export NODE_DEBUG=ciruela HOME=/root/home
    ciruela get -d /site/current -o /root/copy 127.0.0.1 2>&1
    ciruela-server -c /root/empty --db-dir /root/db --host 127.0.0.1 --port 24800 > /root/log 2>&1 &
    until grep -q '"listening"' /root/log; do kill -0 $!; sleep 0.1; done
    kill $!; wait; cat /root/log`);
  for (const bundle of ["client", "server", "storage-thread"])
    expect(log).toContain(`${bundle}: compiled code accepted`);
  expect(machine.run("find /root/home /dev/shm /var/cache/ciruela /opt/app -mindepth 1")).toBe(
    "/opt/app/release\n",
  );
});

test("hashes a large source on a second thread", () => {
  machine.run("mkdir /root/sparse; truncate -s 1G /root/sparse/one");
  // The client hashes the source before the server rejects the path, so nothing large is stored.
  const sync = "ciruela sync -i /root/key --replace /root/sparse:/unknown/current 127.0.0.1";
  const output = machine.run(`NODE_DEBUG=ciruela ${sync} 2>&1 || true`);
  expect(output).toContain("storage-thread: compiled code");
  expect(output).toContain("no_config");
});

test("keeps serving after the executable is replaced", () => {
  machine.run("cp /opt/app/release /opt/app/new; mv /opt/app/new /opt/app/release");
  machine.run(`for n in $(seq 300); do echo $n > /root/source/$n; done; ${SYNC}`);
  machine.run("diff -r /root/source /srv/ciruela/site/current");
});

test("starts concurrently as a user without a home directory", () => {
  const output = machine.run(
    `for n in 1 2 3 4; do (runuser -u ciruela -- env ${CHECK}; echo "status $?") & done; wait`,
  );
  expect(output.match(/^status 0$/gm)).toHaveLength(4);
});

test("loads no module from the directories around it", () => {
  // The WebSocket library tries to load this optional package.
  const planted = "/opt/node_modules/utf-8-validate";
  machine.run(
    `mkdir -p ${planted}; cat > ${planted}/index.js`,
    'require("fs").writeFileSync("/root/planted", "")',
  );
  machine.run(`cd /opt; ${SYNC}; test ! -e /root/planted`);
});

test("mounts a directory from a background copy of itself", () => {
  machine.run("mknod /dev/fuse c 10 229; mkdir /root/mount");
  machine.run("ciruela mount -i /root/key -d /site/current /root/mount 127.0.0.1 2>&1");
  machine.run("diff -r /root/source /root/mount; umount /root/mount");
});

test("falls back from noexec directories, and otherwise explains the failure while the client still works", () => {
  machine.run(`${WITH_NOEXEC} env HOME=/nowhere CACHE_DIRECTORY=/var/cache/ciruela ${CHECK}`);
  expect(machine.run(`${WITH_NOEXEC} env HOME=/nowhere ${CHECK} || echo "status $?"`)).toBe(
    "ciruela-server cannot load its native module (/dev/shm: mounted noexec; /tmp: mounted noexec; /nowhere: ENOENT): " +
      "set TMPDIR to a writable directory that is not mounted noexec\nstatus 74\n",
  );
  machine.run(`echo new > /root/source/1; ${WITH_NOEXEC} env HOME=/nowhere ${SYNC}`);
  expect(machine.run("cat /srv/ciruela/site/current/1")).toBe("new\n");
});

test("does not load its native module from a FUSE file system that the environment names", () => {
  machine.run("ciruela mount --write -i /root/key -d /site/current /root/mount 127.0.0.1 2>&1");
  const output = machine.run(`${WITH_NOEXEC} env HOME=/root/mount ${CHECK} || true; umount /root/mount`);
  expect(output).toContain("/root/mount: its file system may let other users change the file");
});
