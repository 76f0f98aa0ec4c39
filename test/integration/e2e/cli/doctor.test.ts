/**
 * Runs `ciruela doctor` against a healthy closed cluster, with correct and with broken client settings.
 * `test/system/doctor.system.ts` breaks the servers and their network.
 *
 * @module-tag ci
 */
import { appendFileSync, mkdirSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { newClusterKey } from "../../../../adapters/crypto/auth/cluster-key.ts";
import { build } from "../../../support/ensure-built.ts";
import { spawnProcess } from "../../../support/rig/child-processes.ts";
import { configureClosedMode, TEST_CLUSTER_KEY } from "../../../support/rig/closed-mode.ts";
import { ClusterRig, type JsonRow, parseJsonRows } from "../../../support/rig/cluster-rig.ts";
import { startConnectProxy } from "../../../support/rig/connect-proxy.ts";
import { CLIENT_PROGRAM } from "../../../support/rig/server-config.ts";
import type { UploadKeyPair } from "../../../support/rig/server-processes.ts";

const WAIT = { timeout: 90_000, interval: 500 };
let rig: ClusterRig;
/** A key that may deploy to `/drop`, but may read nothing. */
let uploadOnly: UploadKeyPair;

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.176");
  uploadOnly = rig.newKey("ci");
  for (const server of [1, 2]) {
    const keys = {
      masterKeys: [rig.publicKey],
      namedKeys: { ci: [uploadOnly.publicLine], owner: [rig.publicKey] },
    };
    const drop = { more: "upload-keys: [ci]\ndownload-keys: [owner]\n" };
    rig.writeFiles(server, [1, 2], { site: {}, drop }, keys);
    configureClosedMode(rig.configOf(server));
    writeFileSync(`${rig.configOf(server)}/server.yaml`, "mode: closed\nenforce-download-keys: [drop]\n");
  }
  await rig.startAll(2);
});
afterAll(() => rig.close());

/** Runs `doctor --json`, and returns its exit status and the checks that found something. */
async function doctor(
  ...args: readonly string[]
): Promise<{ status: number | null; findings: readonly JsonRow[] }> {
  const pinned = args.includes("--cluster") ? [] : ["--cluster", TEST_CLUSTER_KEY.id];
  const result = await rig.client(["doctor", "--json", "-t", "60s", ...pinned, ...args]);
  const findings = parseJsonRows(result).filter(
    ({ type, status }) => type === "error" || (type === "check" && status !== "ok" && status !== "skipped"),
  );
  return { status: result.status, findings };
}

test("reports nothing on a healthy cluster, using only the project file and its proxy", async () => {
  const proxy = await startConnectProxy(rig, "ci:secret");
  onTestFinished(() => proxy.close());
  const cwd = rig.path("project");
  mkdirSync(cwd);
  const target = `hosts: ["server1.invalid:${rig.port}", "server2.invalid:${rig.port}"], cluster: "${TEST_CLUSTER_KEY.id}", identity: ../key, destination: /site/current`;
  writeFileSync(`${cwd}/ciruela.yaml`, `targets:\n  production: {${target}}\n`);
  const env = rig.environment({ CIRUELA_PROXY: `http://ci:secret@${proxy.address}` });
  const run = async () => {
    const { status, stdout } = await spawnProcess([process.execPath, CLIENT_PROGRAM, "doctor", "--strict"], {
      cwd,
      env,
    }).ended;
    return {
      status,
      lines: stdout
        .replace(/least \S+ \w+/, "least SIZE")
        .replace(/version +\S+/, "version   RELEASE")
        .split("\n"),
    };
  };
  await expect.poll(run, WAIT).toEqual({
    status: 0,
    lines: [
      "skip  source    the target production has no source",
      "ok    dns       all names resolve at the proxy and on the servers",
      "ok    tcp       reached 2 servers through the proxy",
      "ok    udp       the servers receive each other's gossip",
      `ok    tls       closed cluster ${TEST_CLUSTER_KEY.id}`,
      "ok    access    the key key may deploy to /site/current",
      "ok    clock     all clocks agree to within a minute",
      "ok    disk      the servers can write to their base directories",
      "ok    space     at least SIZE free",
      "ok    version   RELEASE on all servers and this client",
      "ok    config    the servers have the same peers, settings and deploy keys",
      "ok    target    the settings of the target production suit this cluster",
      "ok    hooks     no hook is missing or not executable",
      "ok    data      nothing is deployed",
      "ok    voters    none have been chosen yet; with two servers, conditional changes are unguarded",
      "ok    problems  the servers report no other problems",
      "All checks passed.",
      "",
    ],
  });
});

test("reports nothing for a key that may deploy but may not read", { tags: "full" }, async () => {
  const run = () => doctor("-i", uploadOnly.file, "-d", "/drop/a", rig.addressOf(1));
  await expect.poll(run, WAIT).toEqual({ status: 0, findings: [] });
});

test.each([
  {
    name: "a wrong fingerprint",
    args: () => ["-i", rig.keyFile, "--cluster", newClusterKey().id],
    check: "tls",
    message: `is not trusted, because its cluster key is ${TEST_CLUSTER_KEY.id}`,
    remedy: "check the host and the fingerprint",
  },
  {
    name: "a key that the cluster does not know",
    args: () => ["-i", rig.newKey("unknown").file],
    check: "access",
    message: "does not accept the key unknown",
    remedy: "master.key",
  },
  {
    name: "a key for another base directory",
    args: () => ["-i", uploadOnly.file, "-d", "/site/current"],
    check: "access",
    message: "the key ci may not deploy to /site on n1 and n2",
    remedy: "master.key",
  },
  {
    name: "a misspelt base directory",
    args: () => ["-i", rig.keyFile, "-d", "/stie/current"],
    check: "access",
    message: "no server has the base directory /stie",
    remedy: "choose a path under /drop and /site",
  },
  {
    name: "a destination that is too deep",
    args: () => ["-i", rig.keyFile, "-d", "/site/a/b"],
    check: "access",
    message: "/site/a/b has the wrong depth",
    remedy: "/site/NAME",
  },
])("names the cause and the remedy of $name", async ({ args, check, message, remedy }) => {
  const finding = {
    check,
    status: "failed",
    message: expect.stringContaining(message),
    remedy: expect.stringContaining(remedy),
  };
  await expect
    .poll(() => doctor(...args(), rig.addressOf(1)), WAIT)
    .toMatchObject({ status: 2, findings: [finding] });
});

test("names a server that hashes without libsodium, and still passes with --strict", async () => {
  await rig.stop(2);
  await rig.startUnder(["env", "CIRUELA_NO_SODIUM=1"], 2);
  const args = rig.signed("doctor", "--strict", "--cluster", TEST_CLUSTER_KEY.id, rig.addressOf(1));
  await expect
    .poll(() => rig.client(args), WAIT)
    .toMatchObject({
      status: 0,
      stderr: expect.stringMatching(
        /libsodium is not in use on .*2: install it with .*, and restart ciruela-server/,
      ),
    });
});

test("warns about a misspelt voter", { tags: "full" }, async () => {
  const voters = `[${rig.addressOf(1)}, n2, wbe3]`;
  for (const server of [1, 2]) {
    appendFileSync(`${rig.configOf(server)}/server.yaml`, `directories: {site: {voters: ${voters}}}\n`);
    process.kill(rig.pidOf(server), "SIGHUP");
  }
  const finding = { check: "config", message: expect.stringContaining("on n1 and n2 names wbe3, which") };
  await expect
    .poll(() => doctor("-i", rig.keyFile, rig.addressOf(1)), WAIT)
    .toMatchObject({ status: 0, findings: [finding] });
});
