/**
 * Tests how `ciruela patch --put` reads local files. It follows the path that the user names, but copies the entries
 * inside a directory as they are.
 */
import { execFileSync, spawn } from "node:child_process";
import { lstatSync, readdirSync, readFileSync, readlinkSync, symlinkSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { compareBytes } from "../../kernel/text.ts";
import { build } from "../adapters/built.ts";
import { type Ended, endOf, until } from "../rig/process.ts";
import { plant, Rig, rowsOf } from "../rig/rig.ts";

let rig: Rig;
beforeAll(async () => {
  await build();
  rig = await Rig.create("127.0.88");
  await rig.startAll(1);
  const source = rig.path("source");
  plant(source, { a: "good\n" });
  const sent = await rig.sync("--replace", `${source}:/site/current`, rig.addressOf(1));
  if (sent.status !== 0) throw new Error(sent.stderr);
});
afterAll(() => rig.close());

const current = (path: string) => `${rig.rootOf(1)}/current${path}`;
const signed = (...puts: readonly string[]) =>
  rig.signed("patch", "-d", "/site/current", ...puts.flatMap((put) => ["--put", put]), rig.addressOf(1));
const patch = (...puts: readonly string[]): Promise<Ended> => rig.client(signed(...puts));

test("uploads the content of a named symlink or pipe, but preserves symlinks inside a directory", async () => {
  plant(rig.path("folder"), { file: "file\n" });
  symlinkSync("file", rig.path("folder/link"));
  symlinkSync(rig.path("folder"), rig.path("latest"));
  const ended = await patch(`${rig.path("folder/link")}:/named`, `${rig.path("latest")}:/latest`);
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
  expect(lstatSync(current("/named")).isFile()).toBe(true);
  expect(readFileSync(current("/named"), "utf8")).toBe("file\n");
  expect(readlinkSync(current("/latest/link"))).toBe("file");

  const line = rig.commandLine(signed("PIPE:/a")).replace("PIPE:/a", "<(echo generated):/a");
  const piped = await endOf(spawn("bash", ["-c", line], { env: rig.environment() }));
  expect(piped, piped.stderr).toMatchObject({ status: 0 });
  expect(readFileSync(current("/a"), "utf8")).toBe("generated\n");
});

test("uploads files with non-UTF-8 names inside a directory", async () => {
  const folder = rig.path("latin");
  const names = ["caf\u00e9", "sm\u00f8r"].map((name) => Buffer.from(name, "latin1"));
  plant(folder, { text: "text" });
  for (const name of names) writeFileSync(Buffer.concat([Buffer.from(`${folder}/`), name]), "odd");
  const ended = await patch(`${folder}:/latin`);
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
  expect(readdirSync(current("/latin"), { encoding: "buffer" }).toSorted(compareBytes)).toEqual([
    ...names,
    Buffer.from("text"),
  ]);
});

test("uploads the content of a /proc file whose reported size is zero", async () => {
  const ended = await patch("/proc/version:/version");
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
  expect(readFileSync(current("/version"), "utf8")).toBe(readFileSync("/proc/version", "utf8"));
});

test("removes its temporary files when interrupted", async () => {
  writeFileSync(rig.path("long"), Buffer.alloc(100_000_000, "long"));
  const child = rig.spawnClient(signed(`${rig.path("long")}:/long`));
  const ended = endOf(child);
  const left = () => readdirSync(rig.path("tmp")).filter((name) => name.startsWith("ciruela-patch-"));
  await until("the temporary directory exists", () => left().length > 0);
  child.kill("SIGINT");
  expect(await ended).toMatchObject({ status: 130 });
  expect(left()).toEqual([]);
});

test("skips sockets, pipes and devices in a directory with a warning", async () => {
  const folder = plant(rig.path("mixed"), { "inner/file": "file" });
  execFileSync("mkfifo", [`${folder}/inner/pipe`]);
  const told = await patch(`${folder}:/mixed`);
  expect(told).toMatchObject({ status: 0 });
  expect(told.stderr).toContain(
    `warning: "/site/current": sockets, pipes and devices are not uploaded: "${folder}/inner/pipe"\n`,
  );
  const rows = rowsOf(await rig.client([...signed(`${folder}:/again`), "--json"]));
  expect(rows.find(({ type, done }) => type === "scan" && done === true)).toMatchObject({
    source: "/site/current",
    skipped: [`${folder}/inner/pipe`],
  });
  expect(readdirSync(current("/mixed/inner"))).toEqual(["file"]);
});
