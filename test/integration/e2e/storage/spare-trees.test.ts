/**
 * Checks that a real server builds each new version of a large image from a spare tree, which is a replaced version
 * that it recycles.
 */
import { existsSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.217");
  rig.configure(1, [1]);
  await rig.start(1, "--keep-replaced", "2s");
});
afterAll(() => rig.close());

test("a server reuses an unchanged directory of a replaced tree in the next version, and deletes the spare tree on restart", async () => {
  const files = Array.from({ length: 1_000 }, (_, at) => [`still/${at}`, ""]);
  const source = writeFileTree(rig.path("source"), { ...Object.fromEntries(files), "flags/flag": "first" });
  const image = `${rig.rootOf(1)}/big`;
  const hidden = (): readonly string[] => readdirSync(rig.rootOf(1)).filter((name) => name !== "big");
  async function put(text: string): Promise<void> {
    writeFileSync(`${source}/flags/flag`, text);
    const sent = await rig.sync("--replace", `${source}:/site/big`, rig.addressOf(1));
    expect(sent.status, sent.stderr).toBe(0);
  }
  await put("first");
  const first = statSync(`${image}/still`).ino;
  await put("second");
  const spare = `${rig.rootOf(1)}/${hidden()[0]}`;
  await until("the replaced file is deleted", () => !existsSync(`${spare}/flags/flag`));
  expect(readdirSync(`${spare}/still`)).toHaveLength(1_000);
  await put("third");
  expect(statSync(`${image}/still`).ino).toBe(first);
  expect(readdirSync(`${image}/flags`)).toEqual(["flag"]);
  await until("the rest of the spare is deleted", () => !existsSync(spare));
  await rig.stop(1);
  await rig.start(1);
  await until("the spare is deleted", () => hidden().length === 0);
});
