/**
 * Runs real servers and clients on disks that return errors. `test/integration/os-errors/` contains the fault injection and the
 * tests of individual system calls.
 */
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { constants } from "node:os";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import type { FaultPlan } from "../../os-errors/preload-fault-injection.ts";
import { canMount, FuseMounts } from "../../../support/rig/fuse-mounts.ts";
import {
  type ProcessResult,
  collectOutput,
  type Environment,
  until,
} from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";

const { EDQUOT, ESTALE } = constants.errno;
const EUCLEAN = 117;
let rig: ClusterRig;
let host: string;
let faultInjectionEnv: Environment;

const inject = (plan: FaultPlan): void => writeFileSync(rig.path("faults"), JSON.stringify(plan));
const clearFaults = (): void => rmSync(rig.path("faults"), { force: true });

function syncArgs(name: string, text: string, ...options: readonly string[]): readonly string[] {
  const source = writeFileTree(rig.path("source"), { file: text, "dir/other": `${text}!` });
  return rig.signed("sync", ...options, "--replace", `${source}:/site/${name}`, host);
}

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.114");
  host = rig.addressOf(1);
  const koffi = createRequire(import.meta.url).resolve("koffi");
  buildSync({
    entryPoints: [fileURLToPath(new URL("../../os-errors/preload-fault-injection.ts", import.meta.url))],
    outfile: rig.path("preload.cjs"),
    bundle: true,
    platform: "node",
    alias: { koffi },
    external: [koffi],
  });
  faultInjectionEnv = {
    NODE_OPTIONS: `--require ${rig.path("preload.cjs")}`,
    TEST_FAULTS: rig.path("faults"),
  };
  rig.configure(1, [1]);
  await rig.run(1, rig.commandOf(1), { env: { ...process.env, ...faultInjectionEnv } });
  expect((await rig.client(syncArgs("base", "base"))).status).toBe(0);
});
afterEach(clearFaults);
afterAll(() => rig.close());

test.each<[string, readonly string[], number, () => readonly string[]]>([
  ["EUCLEAN", ["read"], EUCLEAN, () => syncArgs("unread", "text", "--no-cache")],
  ["EDQUOT", ["write"], EDQUOT, () => ["get", "-d", "/site/base", "-o", rig.path("copy"), host]],
  [
    "ESTALE",
    ["mkdir"],
    ESTALE,
    () => rig.signed("put-file", "-s", rig.keyFile, "-d", "/site/base", "-f", "/new", host),
  ],
])(
  "the client reports the disk error %s by its errno name, not as an internal bug",
  async (name, syscalls, errno, args) => {
    const command = args();
    inject({
      below: rig.directory,
      syscalls,
      errno,
      ...(name === "EUCLEAN" ? { below: rig.path("source") } : {}),
    });
    const { status, stderr } = await rig.client(command, faultInjectionEnv);
    expect(stderr).toContain(name);
    expect(stderr).not.toContain("bug");
    expect(status).not.toBe(0);
  },
);

test("an upload succeeds even if its temporary files cannot be removed", async () => {
  inject({ below: rig.directory, syscalls: ["rm"], errno: ESTALE });
  const args = rig.signed(
    "put-file",
    "-s",
    rig.path("source/file"),
    "-d",
    "/site/base",
    "-f",
    "/added",
    host,
  );
  expect(await rig.client(args, faultInjectionEnv)).toMatchObject({ status: 0 });
});

test.runIf(canMount)(
  "a mount returns EDQUOT to the writing process, and can still upload its changes afterwards",
  async () => {
    const mounts = new FuseMounts(rig, "/site/base", [1]);
    const args = rig.signed("mount", "-d", "/site/base", "--write", mounts.at("mnt"), host);
    expect(await rig.client(args, faultInjectionEnv)).toMatchObject({ status: 0 });
    try {
      inject({ below: rig.path("home"), syscalls: ["write", "close"], errno: EDQUOT });
      expect(() => writeFileSync(mounts.at("mnt", "/new"), "text")).toThrow(
        expect.objectContaining({ errno: -EDQUOT }),
      );
      inject({ below: rig.path("home"), syscalls: ["close"], errno: EDQUOT });
      writeFileSync(mounts.at("mnt", "/new"), "text");
    } finally {
      expect(await mounts.control("end", "mnt")).toMatchObject({ status: 0 });
    }
    expect(readFileSync(`${rig.rootOf(1)}/base/new`, "utf8")).toBe("text");
  },
);

/** Starts an upload, and kills the client once this text appears in the server's log. */
async function uploadUntil(text: string, args: readonly string[]): Promise<ProcessResult> {
  const client = rig.spawnClient(args);
  const ended = collectOutput(client);
  await until(`the server logs ${text}`, () => rig.logOf(1).includes(text));
  client.kill();
  return ended;
}

test("a server reports an exceeded quota as no_space, survives other disk errors, and accepts later uploads", async () => {
  inject({ below: rig.rootOf(1), syscalls: ["write"], errno: EDQUOT });
  await uploadUntil("no_space", syncArgs("quota", "first"));
  inject({ below: rig.dbOf(1), syscalls: ["fsync"], errno: EUCLEAN });
  await uploadUntil("EUCLEAN", syncArgs("damaged", "second"));
  clearFaults();
  expect(await rig.client(syncArgs("later", "third"))).toMatchObject({ status: 0 });
  rig.assertAlive();
});
