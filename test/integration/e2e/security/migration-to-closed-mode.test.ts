/**
 * Follows `docs/reference/by-hand.md` on five servers under continuous uploads: from open to closed mode, then through a key
 * rotation.
 */
import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { parseClusterKeys } from "../../../../adapters/crypto/auth/cluster-key.ts";
import { build } from "../../../support/ensure-built.ts";
import { fetchSecurePage } from "../../../support/rig/closed-mode.ts";
import { pause, spawnProcess, until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";
import { SERVER_PROGRAM } from "../../../support/rig/server-config.ts";

const SERVERS = [1, 2, 3, 4, 5];
let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.182");
});
afterAll(() => rig.close());

type SecurityStatus = {
  readonly mode: string;
  readonly keys: readonly string[];
  readonly next_step: string | null;
};
/** Reads the security section of a server's status page, using the token that `ciruela-server token` would print. */
async function securityOf(server: number): Promise<SecurityStatus> {
  const file = join(rig.configOf(server), "cluster.key");
  const [key] = existsSync(file) ? parseClusterKeys(file, readFileSync(file)).keys : [];
  const { status, body } = await fetchSecurePage(rig.addressOf(server), rig.port, "/status/", key);
  if (status !== 200) throw new Error(`server ${server} answers ${status}: ${body}`);
  return (JSON.parse(body) as { readonly security: SecurityStatus }).security;
}

type UploadLoop = { readonly results: readonly string[]; stop(): Promise<void> };

/** Ignores the TLS handshake error from a server that has not loaded its key yet, and rethrows any other error. */
function ignorePlaintextError(error: unknown): null {
  if (error instanceof Error && "code" in error && error.code === "EPROTO") return null;
  throw error;
}

/** Uploads new versions until stopped, through each server in rotation. */
function uploadContinuously(): UploadLoop {
  const tree = rig.path("tree");
  mkdirSync(tree, { recursive: true });
  const results: string[] = [];
  const run = { isAbandoned: false };
  const ended = (async () => {
    while (!run.isAbandoned) {
      const server = SERVERS[results.length % SERVERS.length] ?? 1;
      writeFileSync(join(tree, "file"), `version ${results.length}`);
      const { status, stderr } = await rig.sync("--replace", `${tree}:/site/x`, rig.addressOf(server));
      results.push(status === 0 ? "stored" : `${status}: ${stderr}`);
      await pause(300); // Back-to-back uploads would starve other tests of CPU.
    }
  })();
  return {
    results,
    stop() {
      run.isAbandoned = true;
      return ended;
    },
  };
}

test("no upload fails while the cluster switches to closed mode and rotates its key", async () => {
  await rig.startAll(SERVERS.length);
  const uploads = uploadContinuously();
  const file = rig.path("cluster.key");
  const keygen = async (...more: readonly string[]): Promise<string> =>
    (await spawnProcess([process.execPath, SERVER_PROGRAM, "keygen", file, ...more]).ended).stdout.trim();
  const distributeKeyFile = (): void => {
    for (const each of SERVERS) copyFileSync(file, join(rig.configOf(each), "cluster.key"));
  };
  /** Waits, as an operator would, until every server reports these keys and the expected next step. */
  const waitForNextStep = async (expectedStep: RegExp | null, keys: readonly string[]): Promise<void> => {
    for (const each of SERVERS)
      await until(`server ${each}: ${String(expectedStep)}`, async () => {
        const found = await securityOf(each).catch(ignorePlaintextError);
        if (found === null) return false;
        const { next_step: next, keys: own } = found;
        return (
          own.join() === keys.join() &&
          (expectedStep === null ? next === null : expectedStep.test(next ?? ""))
        );
      });
    // Wait for two more results, so that at least one whole upload runs during this migration step.
    const before = uploads.results.length;
    await until("two uploads have finished", () => uploads.results.length >= before + 2);
  };

  const setMode = (mode: string): void => {
    for (const each of SERVERS) {
      writeFileSync(join(rig.configOf(each), "server.yaml"), `mode: ${mode}\n`);
      process.kill(rig.pidOf(each), "SIGHUP");
    }
  };

  setMode("open");
  const one = await keygen();
  distributeKeyFile();
  setMode("mixed");
  await waitForNextStep(/set mode: closed/, [one]);
  setMode("closed");
  await waitForNextStep(null, [one]);
  for (const each of SERVERS) expect((await securityOf(each)).mode).toBe("closed");

  const two = await keygen("--add");
  distributeKeyFile();
  await waitForNextStep(/put the new one first/, [one, two]);
  const [first = "", second = ""] = readFileSync(file, "utf8").split("\n");
  writeFileSync(file, `${second}\n${first}\n`);
  distributeKeyFile();
  await waitForNextStep(/remove the old one/, [two, one]);
  writeFileSync(file, `${second}\n`);
  distributeKeyFile();
  await waitForNextStep(null, [two]);

  await uploads.stop();
  const { results } = uploads;
  expect(results.filter((each) => each !== "stored")).toEqual([]);
  for (const each of SERVERS)
    await until(
      "all have the last version",
      () => readFileSync(join(rig.rootOf(each), "x/file"), "utf8") === `version ${results.length - 1}`,
    );
});
