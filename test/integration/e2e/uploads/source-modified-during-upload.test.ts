/**
 * If a source file changes after it was hashed but before its blocks are sent, the client must fail promptly and name
 * the file.
 */
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.36");
  await rig.startAll(1);
});
afterAll(() => rig.close());

test.each([
  ["removed", (file: string) => rmSync(file)],
  ["rewritten", (file: string) => writeFileSync(file, Buffer.alloc(100_000, "b"))],
  ["truncated", (file: string) => writeFileSync(file, "a")],
] as const)("fails promptly and names a source file that was %s during the upload", async (how, change) => {
  const directory = rig.path(how.replace(" ", "-"));
  const file = `${directory}/sub/file`;
  mkdirSync(`${directory}/sub`, { recursive: true });
  writeFileSync(file, Buffer.alloc(100_000, "a"));
  // Suspend the server so that it cannot request any block before the file changes.
  process.kill(rig.pidOf(1), "SIGSTOP");
  const client = rig.spawnClient(rig.signed("sync", "--replace", `${directory}:/site/x`, rig.addressOf(1)));
  let output = "";
  client.stderr?.on("data", (bytes: Buffer) => (output += bytes.toString()));
  const ended = collectOutput(client);
  try {
    await until("the source has been hashed", () => output.includes("Done "));
    change(file);
  } finally {
    process.kill(rig.pidOf(1), "SIGCONT");
  }
  await until(
    "the client exits without waiting for the download to time out",
    () => client.exitCode !== null,
  );
  const { status, stderr } = await ended;
  expect(stderr).toContain(
    `"${file}" changed during the upload: try again when nothing is writing to the source\n`,
  );
  expect(status).toBe(1);
});
