/**
 * Tests how `ciruela patch --put` reads local files. It follows the path that the user names, but copies the entries
 * inside a directory as they are.
 *
 * @module-tag full
 */
import { execFileSync, spawn } from "node:child_process";
import { lstatSync, readdirSync, readFileSync, readlinkSync, symlinkSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { compareBytes } from "../../../../../kernel/core/base/text.ts";
import { build } from "../../../../support/ensure-built.ts";
import { type ProcessResult, collectOutput, until } from "../../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig, parseJsonRows } from "../../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.88");
  await rig.startAll(1);
  const source = rig.path("source");
  writeFileTree(source, { a: "good\n" });
  const sent = await rig.sync("--replace", `${source}:/site/current`, rig.addressOf(1));
  if (sent.status !== 0) throw new Error(sent.stderr);
});
afterAll(() => rig.close());

const current = (path: string) => `${rig.rootOf(1)}/current${path}`;
const patchArgs = (...puts: readonly string[]) =>
  rig.signed("patch", "-d", "/site/current", ...puts.flatMap((put) => ["--put", put]), rig.addressOf(1));
const patch = (...puts: readonly string[]): Promise<ProcessResult> => rig.client(patchArgs(...puts));

test("`patch --put` uploads the content of a symlink or pipe given as its argument, but preserves symlinks inside a directory", async () => {
  writeFileTree(rig.path("guides"), { file: "file\n" });
  symlinkSync("file", rig.path("guides/link"));
  symlinkSync(rig.path("guides"), rig.path("latest"));
  const ended = await patch(`${rig.path("guides/link")}:/named`, `${rig.path("latest")}:/latest`);
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
  expect(lstatSync(current("/named")).isFile()).toBe(true);
  expect(readFileSync(current("/named"), "utf8")).toBe("file\n");
  expect(readlinkSync(current("/latest/link"))).toBe("file");

  const line = rig.commandLine(patchArgs("PIPE:/a")).replace("PIPE:/a", "<(echo generated):/a");
  const piped = await collectOutput(spawn("bash", ["-c", line], { env: rig.environment() }));
  expect(piped, piped.stderr).toMatchObject({ status: 0 });
  expect(readFileSync(current("/a"), "utf8")).toBe("generated\n");
});

test("`patch --put` uploads a directory that contains files with non-UTF-8 names", async () => {
  const directory = rig.path("latin");
  const names = ["caf\u00e9", "sm\u00f8r"].map((name) => Buffer.from(name, "latin1"));
  writeFileTree(directory, { text: "text" });
  for (const name of names) writeFileSync(Buffer.concat([Buffer.from(`${directory}/`), name]), "odd");
  const ended = await patch(`${directory}:/latin`);
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
  expect(readdirSync(current("/latin"), { encoding: "buffer" }).toSorted(compareBytes)).toEqual([
    ...names,
    Buffer.from("text"),
  ]);
});

test("`patch --put` uploads the content of a /proc file whose reported size is zero", async () => {
  const ended = await patch("/proc/version:/version");
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
  expect(readFileSync(current("/version"), "utf8")).toBe(readFileSync("/proc/version", "utf8"));
});

test("`patch --put` removes its temporary files when interrupted by SIGINT", async () => {
  writeFileSync(rig.path("long"), Buffer.alloc(100_000_000, "long"));
  const child = rig.spawnClient(patchArgs(`${rig.path("long")}:/long`));
  const ended = collectOutput(child);
  const temporaryDirectories = () =>
    readdirSync(rig.path("tmp")).filter((name) => name.startsWith("ciruela-patch-"));
  await until("the temporary directory exists", () => temporaryDirectories().length > 0);
  child.kill("SIGINT");
  expect(await ended).toMatchObject({ status: 130 });
  expect(temporaryDirectories()).toEqual([]);
});

test("`patch --put` skips sockets, pipes and devices in a directory and prints a warning", async () => {
  const directory = writeFileTree(rig.path("mixed"), { "inner/file": "file" });
  execFileSync("mkfifo", [`${directory}/inner/pipe`]);
  const result = await patch(`${directory}:/mixed`);
  expect(result).toMatchObject({ status: 0 });
  expect(result.stderr).toContain(
    `warning: "/site/current": sockets, pipes and devices are not uploaded: "${directory}/inner/pipe"\n`,
  );
  const rows = parseJsonRows(await rig.client([...patchArgs(`${directory}:/again`), "--json"]));
  expect(rows.find(({ type, done }) => type === "scan" && done === true)).toMatchObject({
    source: "/site/current",
    skipped: [`${directory}/inner/pipe`],
  });
  expect(readdirSync(current("/mixed/inner"))).toEqual(["file"]);
});
