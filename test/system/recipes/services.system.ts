/** Tests `reload` and `restart` under real systemd and polkit, with systemd's default start limit of five starts in ten seconds. */
import { expect, test } from "vitest";
import { until, type ProcessResult } from "../../support/rig/child-processes.ts";
import { SystemdMachine } from "./systemd-machine.ts";

const UNIT = "app.service";
const RUNS = "/srv/runs";
/** Runs the script of `/app/current`, which loads itself again at a reload. */
const DAEMON = `ExecStart=sh /srv/ciruela/app/current/run\nExecReload=kill -HUP $MAINPID\nRestart=always`;
const ONESHOT = "Type=oneshot\nExecStart=sh /srv/ciruela/app/current/run";
const BROKEN = "exit 1";
/** Each run appends its version to `RUNS`. */
const healthy = (version: number): string =>
  `trap 'exec sh $0' HUP; echo ${version} >> ${RUNS}; while :; do sleep 1 & wait; done`;

/** The rule that `setup` wrote up to 1.0.0-alpha.5, which grants only the listed verb. */
const oldRuleOf = (verb: string): string => `polkit.addRule(function (action, subject) {
  var allowed = ["${verb} ${UNIT}"];
  if (subject.user === "ciruela" &&
      action.id === "org.freedesktop.systemd1.manage-units" &&
      allowed.indexOf(action.lookup("verb") + " " + action.lookup("unit")) >= 0) {
    return polkit.Result.YES;
  }
});
`;

const baseDirectoryAt = (path: string): string => `directory: ${path}\nappend-only: false\nnum-levels: 1\n`;

async function bootWith(verb: "reload" | "restart", service = DAEMON): Promise<SystemdMachine> {
  const machine = await SystemdMachine.boot();
  machine.install(`/etc/systemd/system/${UNIT}`, `[Service]\n${service}\n`);
  machine.install("/etc/ciruela/configs/app.yaml", baseDirectoryAt("/srv/ciruela/app"));
  machine.install("/etc/ciruela/server.yaml", `keep-versions: 5\n${verb}: [${UNIT}]\n`);
  await machine.outputOf(`install -d -o ciruela /srv/ciruela/app; touch ${RUNS}`);
  return machine;
}

/** Deploys a script to `/app/current` and to `paths - 1` other paths, in one command. */
function deploy(machine: SystemdMachine, script: string, paths = 1, host = "web1"): Promise<ProcessResult> {
  machine.install("/srv/project/build/run", `${script}\n`);
  const names = Array.from({ length: paths }, (_, index) => (index === 0 ? "current" : `path-${index}`));
  return machine.run(`ciruela sync ${names.map((name) => `--replace build:/app/${name}`).join(" ")} ${host}`);
}

async function expectDeployment(...args: Parameters<typeof deploy>): Promise<void> {
  const { status, stderr } = await deploy(...args);
  expect(status, stderr).toBe(0);
}

const runsOf = async (machine: SystemdMachine): Promise<readonly string[]> =>
  (await machine.outputOf(`cat ${RUNS}`)).split("\n").filter((line) => line !== "");
const stateOf = (machine: SystemdMachine): Promise<string> => machine.propertyOf(UNIT, "ActiveState");
const waitForFailure = (machine: SystemdMachine): Promise<void> =>
  until("systemd gives up", async () => (await stateOf(machine)) === "failed");

/** Starts `web2`, which has no services, deploys to it, and then starts the packaged server as its peer. */
async function joinPeerWith(machine: SystemdMachine, script: string, paths: number): Promise<void> {
  machine.install("/srv/peer/etc/configs/app.yaml", baseDirectoryAt("/srv/peer/app"));
  machine.install("/srv/peer/etc/peers.txt", "");
  await machine.outputOf(`mkdir /srv/peer/app /srv/peer/db; cp /etc/ciruela/master.key /srv/peer/etc
    systemd-run --unit peer --service-type notify ciruela-server -c /srv/peer/etc --db-dir /srv/peer/db \
      --host 127.0.0.2 --override-hostname web2 --override-machine-id ${"2".repeat(32)}`);
  await expectDeployment(machine, script, paths, "web2");
  for (const directory of ["/srv/peer/etc", "/etc/ciruela"])
    machine.install(`${directory}/peers.txt`, "web1\nweb2\n");
  await machine.outputOf("systemctl restart peer");
  await machine.startServer();
}

/** Returns the body of `/caught-up`, followed by its status. */
const probe = (machine: SystemdMachine): Promise<string> =>
  machine.outputOf("curl -sS --write-out '%{http_code}' http://web1:24783/caught-up");
const waitUntilCaughtUp = (machine: SystemdMachine): Promise<void> =>
  until("the server has caught up", async () => (await probe(machine)).endsWith("200"));

test("one sync of 20 paths shares its restarts, and leaves the unit running", async () => {
  const machine = await bootWith("restart");
  await machine.startServer();
  await expectDeployment(machine, healthy(1));
  await expectDeployment(machine, healthy(2), 20);
  const [, ...runs] = await runsOf(machine);
  console.log(`20 paths: ${runs.length} restarts`);
  expect(runs.at(-1)).toBe("2");
  expect(runs.length).toBeLessThanOrEqual(5);
  expect(await stateOf(machine)).toBe("active");
});

test("a catch-up of 200 paths restarts the unit only a few times", async () => {
  const machine = await bootWith("restart", `ExecStart=sh -c "echo 1 >> ${RUNS}; exec sleep infinity"`);
  await joinPeerWith(machine, "", 200);
  await waitUntilCaughtUp(machine);
  expect(await stateOf(machine)).toBe("active");
  expect(await machine.outputOf("ls /srv/ciruela/app | wc -l")).toBe("200");
  const { length } = await runsOf(machine);
  console.log(`200 paths: ${length} restarts`);
  expect(length).toBeLessThanOrEqual(10);
});

test("a joining server starts a reloaded unit that has failed without its files", async () => {
  const machine = await bootWith("reload");
  await machine.run(`systemctl start ${UNIT}`);
  await waitForFailure(machine);
  await joinPeerWith(machine, healthy(1), 1);
  await waitUntilCaughtUp(machine);
  expect(await stateOf(machine)).toBe("active");
  expect(await runsOf(machine)).toEqual(["1"]);
});

test("a joining server fails /caught-up while its unit is failed, and passes after a corrected build", async () => {
  const machine = await bootWith("restart");
  await joinPeerWith(machine, BROKEN, 1);
  await waitForFailure(machine);
  await until("the server reports the failure", async () =>
    JSON.stringify(await machine.serverStatus()).includes("after_failed"),
  );
  await until("the data is complete", async () => !(await probe(machine)).startsWith("catching up"));
  expect(await probe(machine)).toMatch(/^starting services: a listed service has failed.*503$/s);
  await expectDeployment(machine, healthy(2));
  await waitUntilCaughtUp(machine);

  // A server that has once passed stays in the load balancer.
  expect(await deploy(machine, BROKEN)).toMatchObject({ status: 3 });
  expect(await probe(machine)).toMatch(/200$/);
});

test("deploying the live build again starts a unit that has failed since, and restarts no other", async () => {
  const machine = await bootWith("restart", "ExecStart=sh /srv/ciruela/app/current/run");
  await machine.startServer();
  await expectDeployment(machine, healthy(1));
  await expectDeployment(machine, healthy(1));
  expect(await runsOf(machine)).toEqual(["1"]);
  await machine.outputOf(`systemctl kill --signal KILL ${UNIT}`);
  await waitForFailure(machine);
  await expectDeployment(machine, healthy(1));
  expect([await stateOf(machine), await runsOf(machine)]).toEqual(["active", ["1", "1"]]);
});

test("a oneshot unit runs once for each deployment, and succeeds or fails by its result", async () => {
  const machine = await bootWith("restart", ONESHOT);
  await machine.startServer();
  await expectDeployment(machine, `echo 1 >> ${RUNS}`);
  const { status, stderr } = await deploy(machine, BROKEN);
  expect(stderr).toMatch(/journalctl .*app\.service/);
  expect(status).toBe(3);
  await expectDeployment(machine, `echo 2 >> ${RUNS}`);
  expect(await runsOf(machine)).toEqual(["1", "2"]);
  expect(await machine.serverStatus()).toMatchObject({ problems: [] });
});

test("`reload` starts neither a unit that has never run nor a stopped one, and never restarts a running one", async () => {
  const machine = await bootWith("reload");
  await machine.startServer();
  expect(await deploy(machine, healthy(1))).toMatchObject({ status: 3 });
  expect(await stateOf(machine)).toBe("inactive");

  await machine.outputOf(`systemctl start ${UNIT}`);
  await until("the unit runs", async () => (await runsOf(machine)).length > 0);
  const invocation = await machine.propertyOf(UNIT, "InvocationID");
  await expectDeployment(machine, healthy(2));
  expect(await machine.propertyOf(UNIT, "InvocationID")).toBe(invocation);

  await machine.outputOf(`systemctl stop ${UNIT}`);
  expect(await deploy(machine, healthy(3))).toMatchObject({ status: 3 });
  expect(await stateOf(machine)).toBe("inactive");
  expect(new Set(await runsOf(machine))).toEqual(new Set(["1", "2"]));
});

test.each(["restart", "reload"] as const)(
  "with the old polkit rule, a healthy %s works, and the error for a crashed unit names the missing permission",
  async (verb) => {
    // With this interval, the start limit cannot expire during the test.
    const machine = await bootWith(verb, `${DAEMON}\n[Unit]\nStartLimitIntervalSec=1h`);
    await machine.startServer(oldRuleOf(verb));
    await deploy(machine, healthy(1));
    await machine.outputOf(`systemctl start ${UNIT}`);
    await until("the unit runs", async () => (await runsOf(machine)).length > 0);
    await expectDeployment(machine, healthy(2));
    await until("the unit runs version 2", async () => (await runsOf(machine)).at(-1) === "2");

    expect(await deploy(machine, BROKEN)).toMatchObject({ status: 3 });
    await waitForFailure(machine);
    const { status, stderr } = await deploy(machine, healthy(3));
    expect(stderr).toContain(`polkit does not allow "reset-failed ${UNIT}"`);
    expect(status).toBe(3);
  },
);
