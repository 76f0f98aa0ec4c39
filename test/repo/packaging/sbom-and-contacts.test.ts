/** Checks the software bill of materials (SBOM), and that no contact address is a placeholder. */
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { listManualFiles } from "../../../adapters/demo/manual-files.ts";
import { addNodeToSbom } from "../../../packaging/contents.ts";
import { build } from "../../support/ensure-built.ts";

type Sbom = { readonly components: readonly { readonly name: string; readonly purl: string }[] };
const readJson = (file: string): unknown => JSON.parse(readFileSync(file, "utf8"));

test("the SBOM lists every bundled package at the version in the lock file", async () => {
  await build();
  const sbom = readFileSync("dist/sbom.cdx.json", "utf8");
  const { packages } = readJson("package-lock.json") as { packages: Record<string, { version: string }> };
  const sources = ["client", "server"].flatMap(
    (code) => (readJson(`dist/code/${code}.js.map`) as { sources: string[] }).sources,
  );
  const matches = sources.flatMap(
    (source) => /node_modules\/(?:.*node_modules\/)?((?:@[^/]+\/)?[^/]+)/.exec(source) ?? [],
  );
  const bundled = matches.filter((each) => each.startsWith("node_modules/"));
  const expected = [...new Set([...bundled, "node_modules/koffi"])].map((directory) => {
    const name = directory.replace(/.*node_modules\//, "").replace("@", "%40");
    return `pkg:npm/${name}@${packages[directory]?.version}`;
  });
  expect(expected.length).toBeGreaterThan(10);
  expect((JSON.parse(sbom) as Sbom).components.map(({ purl }) => purl)).toEqual(
    expect.arrayContaining(expected),
  );
  expect((JSON.parse(addNodeToSbom(sbom, "22.1.0")) as Sbom).components.at(-1)).toMatchObject({
    name: "node",
    version: "22.1.0",
  });
});

test("no documentation page or manifest contains a placeholder email address", () => {
  const paths = ["package.json", "README.md", "SECURITY.md", ...listManualFiles(), "packaging", "adapters"];
  const found = spawnSync("grep", ["-rlF", "@example.invalid", ...paths], { encoding: "utf8" });
  expect([found.status, found.stdout]).toEqual([1, ""]);
});
