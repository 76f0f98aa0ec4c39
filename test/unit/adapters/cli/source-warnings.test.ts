/**
 * Tests the safety checks on a source before it replaces a version: an empty source, setuid programs and private files.
 *
 * @module-tag full
 */
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, until } from "../../../support/rig/child-processes.ts";
import { parseJsonResult, ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
let source: string;
let host: string;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.72");
  rig.configure(1, [1]);
  await rig.start(1);
  [source, host] = [rig.path("source"), rig.addressOf(1)];
});
afterAll(() => rig.close());
beforeEach(() => {
  rmSync(source, { recursive: true, force: true });
  mkdirSync(source);
});

const deployedNames = (name: string) => readdirSync(`${rig.rootOf(1)}/${name}`).toSorted();

async function uploadFiles(name: string): Promise<void> {
  for (const file of ["a", "b"]) writeFileSync(`${source}/${file}`, file);
  const first = await rig.sync("--replace", `${source}:/site/${name}`, host);
  expect(first, first.stderr).toMatchObject({ status: 0 });
  rmSync(source, { recursive: true });
  mkdirSync(`${source}/empty/directories`, { recursive: true });
}

test("`sync` requires --allow-empty to replace a non-empty version with an empty directory", async () => {
  await uploadFiles("shop");
  const args = ["--replace", `${source}:/site/shop`, host];
  const refused = await rig.sync(...args);
  expect(refused).toMatchObject({ status: 1, stdout: "" });
  const message = `error: "${source}" has no files, but ${host}:/site/shop has 2 files: nothing was uploaded; to upload it anyway, add --allow-empty`;
  expect(refused.stderr.split("\n")).toContain(message);
  const json = await rig.sync("--json", ...args);
  expect(parseJsonResult(json)).toMatchObject({ ok: false, status: 1, reason: "source_empty" });
  const legacyUpload = await rig.client(
    rig.signed("upload", "--replace", "-d", source, `${host}:/site/shop`),
  );
  expect(legacyUpload).toMatchObject({ status: 2 });
  const dry = await rig.sync("--dry-run", ...args);
  expect(dry.stdout).toContain("the upload needs --allow-empty");
  expect(deployedNames("shop")).toEqual(["a", "b"]);
  const allowed = await rig.sync("--allow-empty", ...args);
  expect(allowed, allowed.stderr).toMatchObject({ status: 0 });
  expect(deployedNames("shop")).toEqual(["empty"]);
  // The deployed version has no files now, so the flag is no longer needed.
  rmSync(`${source}/empty`, { recursive: true });
  expect(await rig.sync(...args)).toMatchObject({ status: 0 });
  expect(deployedNames("shop")).toEqual([]);
});

test("`sync` uploads an empty directory to a new path, but fails when it cannot read the version that it would replace", async () => {
  expect(await rig.sync("--replace", `${source}:/site/new`, host)).toMatchObject({ status: 0 });
  expect(deployedNames("new")).toEqual([]);
  const unreachable = await rig.sync("-t", "5s", "--replace", `${source}:/site/new`, "127.0.72.9");
  expect(unreachable).toMatchObject({
    status: 3,
    stderr: expect.stringContaining("the client could not read the version that it would replace"),
  });
});

test("refuses to replace files with dangling links, and deploys their targets with --copy-outside-links", async () => {
  await uploadFiles("model");
  const blob = rig.path("blob");
  writeFileSync(blob, "weights");
  symlinkSync("../blob", `${source}/model.bin`);
  const args = ["--replace", `${source}:/site/model`, host];
  const refused = await rig.sync(...args);
  expect(refused).toMatchObject({ status: 1 });
  expect(refused.stderr).toContain("leaves the source (use --copy-outside-links, or replace each link");
  const named = ["--exclude", "!model.bin", "--exclude", "!other.bin", ...args];
  expect((await rig.sync(...named)).stderr).toContain(
    `error: "${source}" has only dangling symbolic links, but ${host}:/site/model has 2 files: nothing was uploaded; to deploy the targets of links that leave the source, make sure that they exist, and use --copy-outside-links; to upload it anyway, add --allow-empty`,
  );
  expect(await rig.sync("--dry-run", ...named)).toMatchObject({
    status: 1,
    stdout: expect.stringContaining("only dangling symbolic links"),
  });
  expect((await rig.sync("--dry-run", "--copy-outside-links", ...args)).stdout).toContain("1 file, 7 B");
  expect(deployedNames("model")).toEqual(["a", "b"]);

  expect(await rig.sync("--copy-outside-links", ...args)).toMatchObject({ status: 0 });
  expect(readFileSync(`${rig.rootOf(1)}/model/model.bin`, "utf8")).toBe("weights");
  const audit = ["audit", "-d", "/site/model", "--local", source, "--copy-outside-links", host];
  expect(await rig.client(audit)).toMatchObject({ status: 0 });

  expect(await rig.sync("--allow-empty", ...named)).toMatchObject({ status: 0 });
  symlinkSync("../other", `${source}/other.bin`);
  expect(await rig.sync(...named)).toMatchObject({ status: 0 });
});

test("prompts at a terminal before replacing files with an empty source", async () => {
  await uploadFiles("asked");
  for (const [answer, status, expectedNames] of [
    ["n", 1, ["a", "b"]],
    ["y", 0, ["empty"]],
  ] as const) {
    const client = rig.spawnAtTerminal(rig.signed("sync", "--replace", `${source}:/site/asked`, host));
    const ended = collectOutput(client);
    let output = "";
    client.stdout?.on("data", (bytes: Buffer) => (output += bytes.toString()));
    await until("the prompt appears", () => output.includes("[y/n]"));
    client.stdin?.write(`${answer}\n`);
    expect(await ended, output).toMatchObject({ status });
    expect(deployedNames("asked")).toEqual(expectedNames);
  }
});

test("warns that programs will lose their setuid or setgid bit on the servers", async () => {
  for (const [file, mode] of [
    ["passwd", 0o4755],
    ["locate", 0o2755],
    ["data", 0o4644],
    ["plain", 0o755],
  ] as const) {
    writeFileSync(`${source}/${file}`, file);
    chmodSync(`${source}/${file}`, mode);
  }
  const warned = await rig.sync("--replace", `${source}:/site/programs`, host);
  expect(warned.stderr).toContain(
    `warning: "${source}": programs will lose their setuid or setgid bit on the servers, because file modes are not copied: "/locate", "/passwd"\n`,
  );
  const json = await rig.sync("--json", "--replace", `${source}:/site/programs`, host);
  expect(parseJsonRows(json).find(({ done }) => done === true)).toMatchObject({
    privileged: ["/locate", "/passwd"],
  });
});

test("sync, put-file and patch warn that private files will become readable on the servers", async () => {
  for (const file of ["open", "privkey.pem"]) writeFileSync(`${source}/${file}`, file);
  chmodSync(`${source}/privkey.pem`, 0o640);
  mkdirSync(`${source}/private`);
  writeFileSync(`${source}/private/inner`, "");
  chmodSync(`${source}/private`, 0o700);
  const message =
    "private files will be readable by all users on the servers, because file modes are not copied";
  const warned = await rig.sync("--replace", `${source}:/site/certs`, host);
  expect(warned.stderr).toContain(`warning: "${source}": ${message}: "/private", "/privkey.pem"\n`);
  const json = await rig.sync("--json", "--replace", `${source}:/site/certs`, host);
  expect(parseJsonRows(json).find(({ done }) => done === true)).toMatchObject({
    closed: ["/private", "/privkey.pem"],
    closed_count: 2,
  });
  const key = `${source}/privkey.pem`;
  const put = await rig.client(rig.signed("put-file", "-d", "/site/certs", "-s", key, "-f", "/other", host));
  expect(put.stderr).toContain(`warning: "${key}": ${message}: "${key}"\n`);
  const patched = await rig.client(rig.signed("patch", "-d", "/site/certs", "--put", `${key}:/third`, host));
  expect(patched.stderr).toContain(`${message}: "${key}"\n`);
  expect(existsSync(`${rig.rootOf(1)}/certs/third`)).toBe(true);
  chmodSync(key, 0o644);
  const quiet = await rig.client(
    rig.signed("put-file", "-d", "/site/certs", "-s", key, "-f", "/fourth", host),
  );
  expect(quiet.stderr).not.toContain("warning");
});
