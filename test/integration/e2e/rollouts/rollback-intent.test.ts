/** Tests `rollback --from`, the ambiguous `rollback` and `--rollback-on-failure` on a real server, in a project that `init` has set up. */
import { spawn } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput } from "../../../support/rig/child-processes.ts";
import {
  ClusterRig,
  parseJsonResult,
  parseJsonRows,
  writeFileTree,
} from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
let project: string;
let colleague;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.167");
  colleague = rig.newKey("colleague");
  rig.configure(1, [1]);
  writeFileSync(join(rig.configOf(1), "master.key"), `${rig.key.publicLine}\n${colleague.publicLine}\n`);
  const [check, after] = ["rejected", "unhealthy"].map((word) =>
    rig.script(`! grep -q ${word} "$CIRUELA_DIR/page"`),
  );
  writeFileSync(
    join(rig.configOf(1), "server.yaml"),
    `keep-versions: 9\ncheck: [${check}]\nafter: [${after}]\n`,
  );
  await rig.start(1);
  project = writeFileTree(rig.path("project"), { "dist/page": "" });
  await run("init", "-s", "dist", "-d", "/site/a", "-i", rig.keyFile, `${rig.addressOf(1)}:${rig.port}`);
});
afterAll(() => {
  vi.unstubAllEnvs();
  return rig.close();
});

const spawnShell = (command: string[]) =>
  spawn(command[0], command.slice(1), { cwd: project, env: rig.environment() });
const run = (...args: string[]) => collectOutput(spawnShell(["sh", "-c", rig.commandLine(args)]));
const served = () => readFileSync(join(rig.rootOf(1), "a/page"), "utf8");
const commitOf = (digit: number) => String(digit).repeat(40);

function sync(digit: number, page: string, ...more: string[]) {
  rmSync(join(project, "dist"), { recursive: true });
  writeFileTree(join(project, "dist"), { page, [`assets/${page}.js`]: page });
  return run(
    "sync",
    "--retain",
    "assets/**",
    "--message",
    `Add ${page}`,
    "--meta",
    `commit=${commitOf(digit)}`,
    ...more,
  );
}

test("a second person does not undo a rollback, and can run the command of a choice", async () => {
  for (const [at, page] of ["old", "good", "faulty"].entries()) await sync(at + 1, page);
  expect((await run("rollback", "--dry-run", "--concise")).stdout).toMatch(
    /from \w{8} \(commit 3333333 "Add faulty"\) to \w{8} \(commit 2222222 "Add good", deployed /,
  );
  expect(await run("rollback")).toMatchObject({ status: 0 });
  const refused = await run("rollback", "--json");
  expect(parseJsonResult(refused)).toMatchObject({ status: 3, reason: "ambiguous_rollback" });
  expect(served()).toBe("good");

  const { choices } = parseJsonRows(refused).find(({ type }) => type === "error");
  const [keep, goBack] = choices.map((command) => command.slice(command.indexOf("rollback")).split(" "));
  expect(parseJsonRows(await run(...keep))).toContainEqual(expect.objectContaining({ type: "not_live" }));
  expect(served()).toBe("good");
  expect(await run(...goBack)).toMatchObject({ status: 0 });
  expect(served()).toBe("old");
});

test("a rollback after a rejected build keeps the healthy release, unless the user chooses otherwise", async () => {
  await sync(4, "healthy");
  expect(await sync(5, "rejected", "--rollback-on-failure", "-i", colleague.file)).toMatchObject({
    status: 3,
  });
  // The colleague's job has signed the live build again, but only to add its own assets.
  for (const command of ["status", "history"])
    expect((await run(command, "--concise")).stdout).toMatch(/ key .*4444444/);
  expect(await run("rollback")).toMatchObject({ status: 3 });
  expect(await run("rollback", "--from", commitOf(5))).toMatchObject({ status: 0 });
  expect(served()).toBe("healthy");

  const terminal = spawnShell(["script", "-qec", rig.commandLine(["rollback"]), "/dev/null"]);
  terminal.stdin.write("2\n");
  expect(await collectOutput(terminal)).toMatchObject({
    status: 0,
    stdout: expect.stringMatching(/1\. Keep \w{8} \(commit 4444444 "Add healthy"\)\s+2\. Go back to /),
  });
  expect(served()).toBe("old");
});

test("--from and --to find a commit whose files a later commit has deployed again", async () => {
  for (const digit of [6, 7]) await sync(digit, "same");
  expect(await run("rollback", "--from", "6666666")).toMatchObject({ status: 0 });
  expect(served()).toBe("old");
  expect((await run("rollback", "--to", "6666666", "--dry-run", "--concise")).stdout).toMatch(
    / to \w{8} \(commit 7777777 /,
  );
});

test("--rollback-on-failure undoes its own deployment, also if an earlier job has left the same failed build live", async () => {
  const failed = await sync(8, "unhealthy", "--rollback-on-failure", "--json");
  expect(parseJsonResult(failed)).toMatchObject({
    status: 3,
    uploads: [{ state: "cancelled", may_go_live: false }],
  });
  expect(parseJsonRows(failed).map(({ type }) => type)).toContain("rolled_back");
  expect(served()).toBe("old");

  await sync(8, "unhealthy");
  expect(await sync(8, "unhealthy", "--rollback-on-failure")).toMatchObject({
    status: 3,
    stderr: expect.stringContaining("was rolled back"),
  });
  expect(served()).toBe("old");
});

test("history --all names a build by one ID, also for images that no server keeps", async () => {
  const id = /^Deployed (\w+)/m.exec((await sync(1, "base", "--concise")).stderr)?.[1];
  for (const page of ["unhealthy-1", "unhealthy-2"]) {
    const { stderr } = await sync(2, page, "--rollback-on-failure", "--expires", "1h", "--concise");
    expect(stderr).toMatch(new RegExp(`was rolled back: .* is serving ${id} again`));
    expect(stderr).toContain("The deployment has failed. Rolling back /site/");
    expect(stderr).not.toContain("although");
  }
  const rows = (await run("history", "--all", "--concise")).stdout
    .split("\n")
    .filter((row) => row.includes("rolled back"));
  expect(rows.slice(0, 2)).toEqual([expect.stringContaining(id), expect.stringContaining(id)]);
});

test("the library takes the same intents, and a script without the setting keeps its result", async () => {
  for (const [name, value] of Object.entries(rig.environment())) vi.stubEnv(name, value);
  const cluster = await createRequire(import.meta.url)("ciruela").connect({
    project: join(project, "ciruela.yaml"),
  });
  await cluster.deploy("/site/a", { files: { page: "good" } });
  const faulty = await cluster.deploy("/site/a", { files: { page: "faulty" } });
  const failing = cluster.deploy("/site/a", { files: { page: "unhealthy 2" } }, { rollbackOnFailure: true });
  await expect(failing).rejects.toMatchObject({ outcome: "not_applied", rolledBack: true });
  const rollBack = () => cluster.rollback("/site/a", { from: faulty.image });
  expect([await rollBack(), await rollBack()]).toMatchObject([{ deployed: true }, { deployed: false }]);
  await expect(cluster.rollback("/site/a")).rejects.toMatchObject({ code: "ambiguous_rollback" });
  await cluster.close();
  expect(served()).toBe("good");

  const script = await rig.client(rig.signed("rollback", "-d", "/site/a", "--json", rig.addressOf(1)));
  expect(parseJsonRows(script)).toContainEqual(
    expect.objectContaining({ type: "warning", reason: "ambiguous_rollback" }),
  );
  expect([script.status, served()]).toEqual([0, "faulty"]);
});
