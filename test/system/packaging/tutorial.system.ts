/**
 * Follows `docs/tutorial.md` as printed. Each of the three servers boots systemd in its own namespaces and installs the
 * Debian package, and the workstation has a fourth network namespace. Only `ssh` is a stand-in, which enters a server's
 * namespaces. Requires root and the Debian packages `systemd`, `iproute2`, `adduser` and `debconf`.
 *
 * The resulting cluster then runs the restore procedures of `docs/cluster.md`.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { parseMarkdown } from "../../repo/docs/markdown-parser.ts";
import {
  type ProcessResult,
  type RunningProcess,
  spawnProcess,
  until,
} from "../../support/rig/child-processes.ts";
import { CLIENT_PROGRAM, machineOf } from "../../support/rig/server-config.ts";
import { checkStep, FINGERPRINT, parseSteps } from "../../support/tutorial-steps.ts";
import { SystemdSandbox } from "./systemd-sandbox.ts";

const TIMEOUT_MS = 900_000; // Allows for a busy machine.
const SERVERS = [1, 2, 3];
const STEPS = parseSteps("docs/tutorial.md");
const machines: SystemdSandbox[] = [];
let home = "";
let workstation: RunningProcess | undefined;

/** Like Debian's installer, maps a server's own name to a loopback address. */
const hostsFileOf = (own: number | null): string =>
  `127.0.0.1 localhost\n${SERVERS.map((n) => `${n === own ? "127.0.1.1" : `10.77.0.${n}`} web${n}\n`).join("")}`;

function run(command: string): Promise<ProcessResult> {
  const enter = ["nsenter", "-t", `${workstation?.pid}`, "--net", "--mount"];
  const env = { HOME: home, PATH: `${home}/bin:${process.env["PATH"]}`, NO_COLOR: "1" };
  return spawnProcess([...enter, "bash", "-eo", "pipefail", "-c", `cd ~/project\n${command}`], { env }).ended;
}

async function succeed(command: string): Promise<void> {
  const result = await run(command);
  expect(result, result.stdout).toMatchObject({ status: 0, stderr: "" });
}

beforeAll(async () => {
  home = mkdtempSync(join(tmpdir(), "ciruela-tutorial-"));
  for (const name of ["bin", "project", ".ssh"]) mkdirSync(join(home, name));
  const file = execFileSync("npm", ["run", "--silent", "deb", "--", home], { encoding: "utf8" }).trim();
  writeFileSync(join(home, "hosts"), hostsFileOf(null));
  workstation = spawnProcess(["unshare", "--net", "--mount", "sh", "-c", "echo ready; exec sleep 3600"]);
  await until("the workstation's namespaces exist", () => workstation?.log() === "ready\n");
  await succeed(`mount --bind ~/hosts /etc/hosts; ip link set lo up
    ip link add lan up type bridge; ip address add 10.77.0.100/24 dev lan`);
  for (const n of SERVERS) {
    const machine = await SystemdSandbox.boot();
    machines.push(machine);
    await succeed(`ip link add web${n} up master lan type veth peer name eth0 netns ${machine.pid}`);
    machine.run(`ip address add 10.77.0.${n}/24 dev eth0; ip link set eth0 up`);
    machine.run(`echo ${machineOf(n)} > /etc/machine-id; hostname web${n}; cat > /etc/hosts`, hostsFileOf(n));
    machine.run("cat > /root/ciruela.deb; dpkg -i /root/ciruela.deb 2>&1", readFileSync(file));
  }
  const programs = {
    ssh: `case $1 in ${machines.map(({ pid }, at) => `root@web${at + 1}) pid=${pid};;`).join(" ")} *) exit 255;; esac
      shift; exec nsenter -t $pid -a env -i PATH=/usr/sbin:/usr/bin sh -c "$*"`,
    ciruela: `exec script -qec "stty cols 120 rows 50; ${process.execPath} ${CLIENT_PROGRAM} $*" /dev/null`,
  };
  for (const [name, text] of Object.entries(programs))
    writeFileSync(join(home, "bin", name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
}, TIMEOUT_MS);

afterAll(async () => {
  for (const machine of machines) machine.close();
  await workstation?.stop("SIGKILL");
  rmSync(home, { recursive: true, force: true });
});

test("the tutorial needs at most ten command lines, without loops or lists, from the installation to the first deployment", () => {
  const first = STEPS.findIndex(({ section }) => section === "Configure the servers");
  const last = STEPS.findIndex(({ command }) => command === "ciruela sync");
  const lines = STEPS.slice(first, last + 1).flatMap(({ command }) => command.trim().split("\n"));
  expect(lines.filter((line) => !/^(?:ssh|ssh-keygen|ciruela) [^;&]*$/.test(line))).toEqual([]);
  expect(lines[0]).toMatch(/^ssh-keygen /);
  expect(lines.length).toBeLessThanOrEqual(10);
});

test("each command prints the documented output, and the result is a closed cluster", {
  timeout: TIMEOUT_MS,
}, async () => {
  let fingerprint = "";
  for (const step of STEPS) {
    const stdout = await checkStep(step, (command) => run(command.replaceAll(FINGERPRINT, fingerprint)));
    if (step.command.includes("ciruela-server init")) fingerprint = stdout.trim();
  }
  for (const machine of machines) {
    const statusOf = (url: string): string =>
      machine.run(`/usr/lib/ciruela/node -e 'fetch("${url}").then(({ status }) => console.log(status))'`);
    expect(machine.run("stat -c '%U %a' /etc/ciruela/cluster.key")).toBe("ciruela 600\n");
    expect(statusOf("http://10.77.0.2:24783/status/")).toBe("426\n");
    await expect.poll(() => statusOf("http://127.0.0.1:24783/caught-up"), { timeout: 60_000 }).toBe("200\n");
  }
});

test("the restore procedures recover a deleted path and a whole cluster, also on mount points", {
  timeout: TIMEOUT_MS,
}, async () => {
  const manual = readFileSync("docs/cluster.md", "utf8");
  const [backUp, recoverPath, stop, replaceData, replaceConfiguration, start] = parseMarkdown(
    "docs/cluster.md",
    manual.slice(manual.indexOf("## Back up and restore")),
  ).code.flatMap(({ language, text }) => (language === "sh" ? [text] : []));
  const [first, second, third] = machines as [SystemdSandbox, SystemdSandbox, SystemdSandbox];
  const runSteps = (machine: SystemdSandbox, ...steps: readonly (string | undefined)[]): string =>
    machine.run(["cd /root", ...steps].join("\n"));
  const deploy = (name: string, file: string): Promise<void> =>
    succeed(`mkdir -p ${file}; echo content > ${file}/${file}
      ciruela sync --confirm all --replace ${file}:/site/${name} web1`);
  const expectFiles = (files: string): Promise<void> =>
    expect
      .poll(() => machines.map((each) => each.run("cd /srv/ciruela/site; echo app/* docs/*").trim()), {
        timeout: 60_000,
      })
      .toEqual(machines.map(() => files));
  // The tutorial's check hook would reject the files of this test.
  for (const machine of machines)
    machine.run("sed -i /^directories:/d /etc/ciruela/server.yaml; systemctl restart ciruela-server");
  for (const [machine, directories] of [
    [first, "/etc/ciruela /var/lib/ciruela /srv/ciruela"],
    [second, "/srv/ciruela/site"],
  ] as const)
    machine.run(`systemctl stop ciruela-server
      for each in ${directories}; do mount --bind $each $each; mkdir -m 700 $each/lost+found; done
      systemctl start ciruela-server`);
  for (const name of ["app", "docs"]) await deploy(name, "good");
  runSteps(third, backUp);
  await succeed(`ssh root@web3 cat /root/backup.tar > backup.tar
    for host in web1 web2; do ssh root@$host 'cat > /root/backup.tar' < backup.tar; done`);
  await deploy("app", "bad");
  await succeed("ciruela delete --yes -d /site/docs web1");

  runSteps(third, stop, replaceData, start);
  await expectFiles("app/bad docs/*");
  await succeed(`${recoverPath}`);
  await expectFiles("app/bad docs/good");

  await succeed("ciruela delete --yes -d /site/docs web1");
  for (const machine of machines) runSteps(machine, stop, replaceData);
  runSteps(first, replaceConfiguration);
  for (const machine of machines) runSteps(machine, start);
  await succeed("ciruela patch -d /site/app --put good/good:/patched --confirm all -t 90s web1");
  await expect.poll(() => run("ciruela doctor web1"), { timeout: 60_000 }).toMatchObject({ status: 0 });
  await expectFiles("app/good app/patched docs/good");
  expect(second.succeeds("test -d /srv/ciruela/site/lost+found")).toBe(true);
});
