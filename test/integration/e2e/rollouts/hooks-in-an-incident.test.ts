/** Tests the `after` hook on real servers while a rollback overtakes it, and when a repair replaces its tree. */
import { cpSync, existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { ClusterRig, parseJsonResult, writeFileTree } from "../../../support/rig/cluster-rig.ts";

const SERVERS = [1, 2] as const;

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.66.153");
  // The hook stands for an application that loads the page, and hangs on a faulty one until the test releases it.
  const after = rig.script(`
    page=$(cat page) log="$CIRUELA_DIR/../../\${CIRUELA_PATH##*/}.log"
    echo "$CIRUELA_EVENT $page repair=$CIRUELA_REPAIR" >> "$log"
    while [ "$page" = faulty ] && [ ! -e ${rig.path("released")} ]; do sleep 0.05; done
    echo ended >> "$log"
  `);
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    const settings = `keep-versions: 3\ncheck: [/bin/true]\nafter: [${after}]\nhook-timeout: 1h\n`;
    writeFileSync(join(rig.configOf(server), "server.yaml"), settings);
  }
  await Promise.all(SERVERS.map((server) => rig.start(server)));
});
afterAll(() => rig.close());

const deploy = (name: string, page: string) =>
  rig.sync(
    "--replace",
    `${writeFileTree(rig.path(page), { page })}:/site/${name}`,
    "--json",
    rig.addressOf(1),
  );
const read = (file: string): string => (existsSync(file) ? readFileSync(file, "utf8") : "");
const logOf = (server: number, name: string): string => read(join(rig.rootOf(server), "..", `${name}.log`));

test("a rollback switches while the faulty build's hook hangs, and that build's deployment fails", async () => {
  expect(await deploy("app", "healthy")).toMatchObject({ status: 0 });
  const faulty = deploy("app", "faulty");
  await until("the faulty hooks run", () =>
    SERVERS.every((server) => logOf(server, "app").includes("faulty")),
  );
  const status = await rig.client(["status", "--json", "-d", "/site/app", rig.addressOf(1)]);
  const [, image = ""] = /"image":"(\w+)"/.exec(status.stdout) ?? [];
  const rollback = rig.client([
    "rollback",
    "--from",
    image,
    "-i",
    rig.keyFile,
    "-d",
    "/site/app",
    rig.addressOf(1),
  ]);
  await until("the rollback is live", () =>
    SERVERS.every((server) => read(join(rig.rootOf(server), "app", "page")) === "healthy"),
  );
  expect(parseJsonResult(await faulty)).toMatchObject({ ok: false, status: 3 });

  writeFileSync(rig.path("released"), "");
  expect(await rollback).toMatchObject({ status: 0 });
  expect(logOf(1, "app")).toBe(
    ["healthy", "faulty", "healthy"].map((page) => `after ${page} repair=\nended\n`).join(""),
  );
});

test("the hook runs again when a server replaces a tree that was restored from a snapshot", async () => {
  const tree = join(rig.rootOf(2), "data");
  expect(await deploy("data", "one")).toMatchObject({ status: 0 });
  cpSync(tree, rig.path("snapshot"), { recursive: true, preserveTimestamps: true });
  expect(await deploy("data", "two")).toMatchObject({ status: 0 });
  await rig.stop(2);
  rmSync(tree, { recursive: true });
  cpSync(rig.path("snapshot"), tree, { recursive: true, preserveTimestamps: true });
  await rig.start(2);
  await until("the hook has run again", () => logOf(2, "data").endsWith("after two repair=1\nended\n"));
});
