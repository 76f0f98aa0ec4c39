/**
 * Follows the container instructions of `docs/containers.md` as printed. Each of the three servers boots systemd in its
 * own namespaces and runs podman. The base images are stand-ins, and so is `ssh`, which enters a server's namespaces.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { newKeyPair } from "../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { CLIENT_PROGRAM, machineOf } from "../../support/rig/server-config.ts";
import { buildImage, createShell, type Shell, UNPRIVILEGED_SETTINGS } from "./containers/image-store.ts";
import { commandsOf } from "./containers/manual-commands.ts";
import { SystemdSandbox } from "./systemd-sandbox.ts";

const TIMEOUT_MS = 1_200_000; // Allows for building the image on a busy machine.
const SERVERS = [1, 2, 3];
const HOSTS_FILE = `127.0.0.1 localhost\n${SERVERS.map((n) => `10.77.0.${n} web${n}\n`).join("")}`;
const keys = newKeyPair("test");
const machines: SystemdSandbox[] = [];
let directory = "";
let fingerprint = "";

const pidOf = (n: number): string => String(machines[n - 1]?.pid);

/**
 * Defines a stand-in for `ssh` that enters the mount namespace of `webN` through descriptor 1N. A server could not enter
 * the PID namespace of another.
 */
const SSH_BETWEEN_SERVERS =
  'ssh() { nsenter --mount=/dev/fd/1${1#root@web} env -i PATH=/usr/sbin:/usr/bin sh -c "${*:2}"; }';

/** Returns a shell on a server. */
function on(n: number): Shell {
  const descriptors = SERVERS.map((each) => `1${each}</proc/${pidOf(each)}/ns/mnt`).join(" ");
  const enter = `exec nsenter -t ${pidOf(n)} -a env -i PATH=/usr/sbin:/usr/bin "$@" ${descriptors}`;
  return (script) =>
    createShell(["bash", "-c", enter, "bash"])(`cd /root\n${SSH_BETWEEN_SERVERS}\n${script}`);
}

/** Deploys from the network of the first server, and returns what each server then has on its own disk. */
async function deploy(path: string, content: string): Promise<readonly string[]> {
  writeFileSync(join(directory, "build/index.html"), content);
  const shell = createShell(["nsenter", "-t", pidOf(1), "--net"], {
    HOME: directory,
    CIRUELA_KEY: keys.private,
  });
  await shell(`${process.execPath} ${CLIENT_PROGRAM} sync --cluster ${fingerprint} --confirm all \
    --replace ~/build:${path} ${SERVERS.map((n) => `10.77.0.${n}`).join(" ")}`);
  return Promise.all(SERVERS.map((n) => on(n)(`cat /srv/ciruela${path}/index.html`)));
}

function waitUntilHealthy(n: number): Promise<void> {
  return expect.poll(() => on(n)("podman healthcheck run ciruela"), { interval: 1_000 }).toBe("");
}

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "ciruela-podman-"));
  mkdirSync(join(directory, "build"));
  const workstation = await buildImage(directory);
  for (const n of SERVERS) {
    const machine = await SystemdSandbox.boot();
    machines.push(machine);
    if (n === 1) machine.run("ip link add eth0 type bridge");
    else
      await createShell(["nsenter", "-t", pidOf(1), "--net"])(
        `ip link add web${n} up master eth0 type veth peer name eth0 netns ${machine.pid}`,
      );
    machine.run(`ip address add 10.77.0.${n}/24 dev eth0; ip link set eth0 up`);
    machine.run(`echo ${machineOf(n)} > /etc/machine-id; hostname web${n}; cat > /etc/hosts`, HOSTS_FILE);
    machine.run("cat > /etc/containers/containers.conf", UNPRIVILEGED_SETTINGS);
    // Podman's overlay file system cannot be stored on the sandbox's own.
    machine.run(
      "rm -rf /etc/ciruela; mkdir -p /var/lib/containers; mount -t tmpfs tmpfs /var/lib/containers",
    );
  }
  const pids = SERVERS.map((n) => `[root@web${n}]=${pidOf(n)}`).join(" ");
  await workstation(`declare -A pids=(${pids})
    ssh() { nsenter -t "\${pids[$1]}" -a env -i PATH=/usr/sbin:/usr/bin sh -c "\${*:2}"; }
    ${commandsOf("podman save")}`);
}, TIMEOUT_MS);

afterAll(() => {
  for (const machine of machines) machine.close();
  rmSync(directory, { recursive: true, force: true });
});

test("the instructions start a closed cluster of three healthy containers, which replicates a deployment", async () => {
  await on(1)(`echo '${keys.public}' > id_ciruela.pub`);
  fingerprint = (await on(1)(commandsOf("ciruela-server init"))).trim();
  for (const n of SERVERS) await on(n)(commandsOf("podman run --detach"));
  for (const n of SERVERS) await waitUntilHealthy(n);
  expect(await deploy("/site/current", "one")).toEqual(["one", "one", "one"]);
  expect(await on(3)("podman exec ciruela ciruela-server --check-config")).toContain("\nmode closed\n");
});

test("the alias repeats init without a change, and adds a token", async () => {
  const output = await on(1)(`${commandsOf("ciruela-server init")}\nciruela-server token --add ops`);
  expect(output.split("\n")[0]).toBe(fingerprint);
  expect(await on(1)("cat /etc/ciruela/page-tokens.txt")).toMatch(/^ops pages /);
});

test("a reload adds a base directory", async () => {
  for (const n of SERVERS) {
    await on(n)(commandsOf("blog.yaml"));
    await expect.poll(() => on(n)("podman logs ciruela 2>&1")).toContain('"config_changed"');
  }
  expect(await deploy("/blog/current", "two")).toEqual(["two", "two", "two"]);
});

test("a server returns after a crash, also one that follows a reload", async () => {
  const findPid = (): Promise<string> => on(2)("podman inspect --format '{{.State.Pid}}' ciruela");
  const crashed = await findPid();
  expect(Number(crashed)).toBeGreaterThan(1);
  await on(2)(`kill -KILL ${crashed}`);
  await expect.poll(findPid, { interval: 1_000 }).not.toBeOneOf([crashed, "0\n"]);
  await waitUntilHealthy(2);
});

test("the units that systemd starts at boot bring a stopped server back", async () => {
  await on(3)("podman stop ciruela");
  await expect(on(3)("podman healthcheck run ciruela")).rejects.toThrow("is not running");
  await on(3)("systemctl start $(ls /etc/systemd/system/default.target.wants)");
  await waitUntilHealthy(3);
  expect(await deploy("/site/current", "three")).toEqual(["three", "three", "three"]);
});
