/** Checks the software bill of materials (SBOM), and that no contact address is a placeholder. */
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { withNode } from "../../packaging/contents.ts";
import { build } from "../adapters/built.ts";

type Bill = { readonly components: readonly { readonly name: string; readonly purl: string }[] };
const json = (file: string): unknown => JSON.parse(readFileSync(file, "utf8"));

test("the SBOM lists every bundled package at the version in the lock file", async () => {
  await build();
  const bill = readFileSync("dist/sbom.cdx.json", "utf8");
  const { packages } = json("package-lock.json") as { packages: Record<string, { version: string }> };
  const sources = ["client", "server"].flatMap(
    (code) => (json(`dist/code/${code}.js.map`) as { sources: string[] }).sources,
  );
  const folders = sources.flatMap(
    (source) => /node_modules\/(?:.*node_modules\/)?((?:@[^/]+\/)?[^/]+)/.exec(source) ?? [],
  );
  const inside = folders.filter((each) => each.startsWith("node_modules/"));
  const wanted = [...new Set([...inside, "node_modules/koffi"])].map((folder) => {
    const name = folder.replace(/.*node_modules\//, "").replace("@", "%40");
    return `pkg:npm/${name}@${packages[folder]?.version}`;
  });
  expect(wanted.length).toBeGreaterThan(10);
  expect((JSON.parse(bill) as Bill).components.map(({ purl }) => purl)).toEqual(
    expect.arrayContaining(wanted),
  );
  expect((JSON.parse(withNode(bill, "22.1.0")) as Bill).components.at(-1)).toMatchObject({
    name: "node",
    version: "22.1.0",
  });
}, 120_000);

test("no documentation page or manifest contains a placeholder email address", () => {
  const places = ["package.json", "README.md", "SECURITY.md", "docs", "packaging", "adapters"];
  const found = spawnSync("grep", ["-rlF", "@example.invalid", ...places], { encoding: "utf8" });
  expect([found.status, found.stdout]).toEqual([1, ""]);
});
