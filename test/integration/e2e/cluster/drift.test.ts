/** `status` and `doctor` in a cluster in which n2 has missed a revocation, and no server lists n3. */
import { mkdirSync, writeFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { spawnProcess } from "../../../support/rig/child-processes.ts";
import { ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";
import { CLIENT_PROGRAM } from "../../../support/rig/server-config.ts";

const WAIT = { timeout: 90_000, interval: 500 };

test("reports drift, and revoked signers outside the target's base directory", async () => {
  await build();
  const rig = await ClusterRig.create("127.0.145");
  onTestFinished(() => rig.close());
  const revoked = rig.newKey("revoked");
  for (const server of [1, 2, 3])
    rig.writeFiles(
      server,
      [1, 2],
      { site: {}, flags: {} },
      { masterKeys: [rig.publicKey, revoked.publicLine] },
    );
  await Promise.all([rig.startAll(2), rig.start(3)]);
  const cwd = rig.path("project");
  mkdirSync(cwd);
  const target = `hosts: ["${rig.addressOf(1)}:${rig.port}"], identity: ../key, destination: /site/current`;
  writeFileSync(`${cwd}/ciruela.yaml`, `targets:\n  production: {${target}}\n`);
  writeFileSync(`${cwd}/flag`, "on");
  const run = (...args: string[]) =>
    spawnProcess([process.execPath, CLIENT_PROGRAM, ...args], { cwd, env: rig.environment({}) }).ended;
  const revokeOn = (server: number) =>
    writeFileSync(`${rig.configOf(server)}/master.key`, `${rig.publicKey}\n`);
  const upload = ["sync", "-i", revoked.file, "--replace", `${cwd}:/flags/current`, rig.addressOf(1)];
  expect(await rig.client(upload)).toMatchObject({ status: 0 });

  revokeOn(1);
  await expect
    .poll(async () => parseJsonRows(await run("status", "--json")).map(({ reason }) => reason), WAIT)
    .toEqual(expect.arrayContaining(["deploy_keys_differ", "server_unlisted"]));
  const status = await run("status", "--concise");
  expect(status.status).toBe(0);
  expect(status.stdout).toMatch(
    /Problem: SHA256:\S+ may deploy to \/flags and \/site on n2, but not on n1: to revoke/,
  );
  expect(status.stdout).toContain(
    `Warning: the server at ${rig.addressOf(3)}:${rig.port} is not in peers.txt on n`,
  );

  for (const server of [1, 2]) writeFileSync(`${rig.configOf(server)}/.applied`, `1 ${"a".repeat(64)}\n`);
  revokeOn(2);
  await expect.poll(async () => (await run("status")).stderr, WAIT).not.toContain("may deploy");
  const doctor = await run("doctor");
  expect(doctor.stdout).toContain(
    `WARN  config    the server at ${rig.addressOf(3)}:${rig.port} is not in peers.txt`,
  );
  expect(doctor.stdout).toContain("WARN  data      a new server would never fetch /flags/current,");
  expect(doctor.stderr).toContain("edit it in ciruela-clusters/NAME/");

  writeFileSync(`${rig.configOf(2)}/server.yaml`, "keep-versions: many\n");
  await expect
    .poll(async () => (await run("status")).stderr, WAIT)
    .toMatch(/^warning: n2.*would not start.*edit it in ciruela-clusters/ms);
});
