/**
 * If a source file changes after it was hashed but before its blocks are sent, the client must fail promptly and name
 * the file.
 */
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../adapters/built.ts";
import { endOf, until } from "../rig/process.ts";
import { Rig } from "../rig/rig.ts";

const AT_ONCE_MS = 15_000;

let rig: Rig;
beforeAll(async () => {
  await build();
  rig = await Rig.create("127.0.36");
  await rig.startAll(1);
});
afterAll(() => rig.close());

test.each([
  ["removed", (file: string) => rmSync(file)],
  ["rewritten", (file: string) => writeFileSync(file, Buffer.alloc(100_000, "b"))],
  ["truncated", (file: string) => writeFileSync(file, "a")],
] as const)("fails promptly and names a source file that was %s during the upload", async (how, change) => {
  const folder = rig.path(how.replace(" ", "-"));
  const file = `${folder}/sub/file`;
  mkdirSync(`${folder}/sub`, { recursive: true });
  writeFileSync(file, Buffer.alloc(100_000, "a"));
  // Suspend the server so that it cannot request any block before the file changes.
  process.kill(rig.pidOf(1), "SIGSTOP");
  const began = Date.now();
  const client = rig.spawnClient(rig.signed("sync", "--replace", `${folder}:/site/x`, rig.addressOf(1)));
  let said = "";
  client.stderr?.on("data", (bytes: Buffer) => (said += bytes.toString()));
  const ended = endOf(client);
  try {
    await until("the source has been hashed", () => said.includes("Done "));
    change(file);
  } finally {
    process.kill(rig.pidOf(1), "SIGCONT");
  }
  const { status, stderr } = await ended;
  expect(stderr).toContain(
    `"${file}" changed during the upload: try again when nothing is writing to the source\n`,
  );
  expect(status).toBe(1);
  expect(Date.now() - began).toBeLessThan(AT_ONCE_MS);
});
