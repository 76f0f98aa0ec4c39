/** Tests what `--rollback-on-failure` and `rollback --from` do and print during an outage, and when commands overlap. */
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";
import { until } from "../../../support/rig/child-processes.ts";

let rig: ClusterRig;
let site = 0;
const FLAGS = ["outage", "tested", "checking", "checked"];
const raise = (flag: string) => writeFileSync(rig.path(flag), "");
const fileOf = (name: string) => join(rig.rootOf(1), `${site}/${name}`);
const served = () => readFileSync(fileOf("page"), "utf8");
const status = async () => (await rig.client(["status", "--concise", rig.addressOf(1)])).stdout;
const run = (command: string, ...args: string[]) =>
  rig.client(rig.signed(command, "--concise", "-d", `/site/${site}`, ...args, rig.addressOf(1)));

function sync(page: string, ...more: string[]) {
  const source = writeFileTree(rig.path(`source-${page}`), { page, [`assets/${page}.js`]: page });
  const options = ["--concise", "--retain", "assets/**", "--rollback-on-failure", ...more];
  return rig.client(rig.signed("sync", ...options, "--replace", `${source}:/site/${site}`, rig.addressOf(1)));
}

async function restartWith(file: string, settings: string) {
  await rig.stop(1);
  writeFileSync(file, settings);
  await rig.start(1);
}

describe("an undo", () => {
  beforeAll(async () => {
    await build();
    rig = await ClusterRig.create("127.0.208");
    rig.configure(1, [1]);
    const waitFor = (flag: string) => `until [ -e ${rig.path(flag)} ]; do sleep 0.1; done`;
    const after = rig.script(
      `if grep -q faulty page; then ${waitFor("tested")}; exit 1; fi; if grep -q slow page; then ${waitFor("tested")}; fi; [ ! -e ${rig.path("outage")} ]`,
    );
    const check = rig.script(
      `if [ -e assets/held.js ]; then touch ${rig.path("checking")}; ${waitFor("checked")}; fi; ! grep -q invalid page`,
    );
    writeFileSync(
      join(rig.configOf(1), "server.yaml"),
      `keep-versions: 5\ncheck: [${check}]\nafter: [${after}]\n`,
    );
    await rig.start(1);
  });
  beforeEach(async () => {
    site += 1;
    for (const flag of FLAGS) rmSync(rig.path(flag), { force: true });
    await sync("good", "--meta", `commit=${"1".repeat(40)}`);
  });
  afterAll(() => {
    vi.unstubAllEnvs();
    return rig.close();
  });

  test("keeps the last release through an outage and a restart", async () => {
    await sync("last");
    raise("outage");
    expect((await sync("new")).stderr).toContain("hook failed for the restored version");
    await rig.stop(1);
    await rig.start(1);
    expect((await sync("last")).stderr).toContain("the same files were live before");
    await sync("new");
    expect(served()).toBe("last");
    expect((await run("rollback", "--to", "1111111")).stderr).toContain("which may lie outside this version");
  });

  async function changeDuringHook(page: string) {
    // Without `check`, the change does not wait for the running hook.
    const file = join(rig.configOf(1), "server.yaml");
    const settings = readFileSync(file, "utf8");
    await restartWith(file, settings.replace(/^check:.*\n/m, ""));
    onTestFinished(() => restartWith(file, settings));
    const job = sync(page, "--confirm", "majority");
    await until("the build is live", () => served() === page);
    const change = run("put-file", "-s", rig.path("source-good/page"), "-f", "/rates");
    await until("the change is live", () => existsSync(fileOf("rates")));
    raise("tested");
    return (await Promise.all([job, change]))[0];
  }

  test("is not needed for a healthy build whose files are changed during its hook", async () => {
    expect(await changeDuringHook("slow")).toMatchObject({ status: 0 });
  });

  test("keeps a later change to files, and prints the command that removes both", async () => {
    const { stderr } = await changeDuringHook("faulty");
    expect(stderr).not.toContain("Rejected by");
    const [, id] = /Error: (\w{8}) is still live at \S+ as part of /.exec(stderr);
    expect(await run("rollback", "--from", id)).toMatchObject({ status: 3 });
    expect(await run("rollback", "--to", /--to (\w{8})/.exec(stderr)[1])).toMatchObject({ status: 0 });
    expect(served()).toBe("good");
  });

  test("lets a later job win although it has cancelled that job's first step", async () => {
    const job = sync("faulty");
    await until("the faulty build is live", () => served() === "faulty");
    const later = sync("held");
    await until("the later job has signed", async () => (await status()).includes("adding its assets"));
    raise("tested");
    expect((await job).stderr).toContain("was rolled back");
    raise("checked");
    expect([(await later).status, served()]).toEqual([0, "held"]);
  });

  test("stops the job that a short commit names while it adds its assets, and no other", async () => {
    const job = sync("held", "--meta", `commit=${"a".repeat(40)}`);
    await until("the first step is held", () => existsSync(rig.path("checking")));
    const unrelated = await run("rollback", "--from", "b".repeat(40));
    expect(unrelated.stdout + unrelated.stderr).toContain("No version has the ID or commit bbbbbbbb");
    expect((await run("rollback", "--from", "aaaaaaa")).stderr).toMatch(
      /Stopped the rollout of \w{8} \(commit aaaaaaa\)/,
    );
    expect([(await job).status, served()]).toEqual([3, "good"]);
  });

  test("is not needed for rejected builds, whose library errors name the live build by one ID", async () => {
    for (const [name, value] of Object.entries(rig.environment())) vi.stubEnv(name, value);
    const cluster = await createRequire(import.meta.url)("ciruela").connect({
      hosts: [`${rig.addressOf(1)}:${rig.port}`],
      key: readFileSync(rig.keyFile, "utf8"),
    });
    const ids = [];
    for (const page of ["invalid-1", "invalid-2"]) {
      const files = { page, [`assets/${page}.js`]: page };
      const error = await cluster
        .deploy(`/site/${site}`, { files }, { retain: ["assets/**"] })
        .catch((each) => each);
      expect(error.outcome).toBe("not_applied");
      ids.push(/serving (\w{8})/.exec(error.message)[1]);
    }
    await cluster.close();
    expect(ids[1]).toBe(ids[0]);
  });
});
