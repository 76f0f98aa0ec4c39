/**
 * Lists the third-party packages that are bundled into the executables: their licence texts, and an SBOM for
 * vulnerability scanners, since `npm audit` cannot see bundled code.
 */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";

export type Package = {
  readonly folder: string;
  readonly name: string;
  readonly version: string;
  readonly license: string;
};

export async function packageAt(folder: string): Promise<Package> {
  const { name, version, license } = JSON.parse(
    await readFile(join(folder, "package.json"), "utf8"),
  ) as Package;
  return { folder, name, version, license };
}

/** Returns the packages that contain the given source files, whose paths are relative to `root`. */
export function packagesIn(root: string, sources: readonly string[]): Promise<readonly Package[]> {
  const folders = sources.flatMap((source) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(source) ?? []);
  return Promise.all([...new Set(folders)].toSorted().map((folder) => packageAt(join(root, folder))));
}

/** Concatenates the packages' licence texts, which must be distributed with their code. */
export async function licencesOf(packages: readonly Package[]): Promise<string> {
  const texts = packages.map(async ({ folder, name, version, license }) => {
    const names = (await readdir(folder)).filter((each) => /^licen[cs]e/i.test(each));
    const own = await Promise.all(names.map((each) => readFile(join(folder, each), "utf8")));
    return [`${name} ${version} (${license})`, ...own.map((text) => text.trim())].join("\n\n");
  });
  return `${(await Promise.all(texts)).join(`\n\n${"-".repeat(80)}\n\n`)}\n`;
}

/** Returns a CycloneDX 1.5 bill of materials. It has no timestamp, so that builds are reproducible. */
export function billOf(program: Package, packages: readonly Package[]): string {
  const components = new Map(packages.map((each) => [purlOf(each), componentOf(each, "library")]));
  const bill = {
    bomFormat: "CycloneDX",
    specVersion: "1.5",
    version: 1,
    metadata: { component: componentOf(program, "application") },
    components: [...components.values()],
  };
  return `${JSON.stringify(bill, null, 2)}\n`;
}

/** Adds Node.js to a bill of materials, for a package or image that bundles it. */
export function withNode(bill: string, version: string): string {
  const before = JSON.parse(bill) as { readonly components: readonly object[] };
  const cpe = `cpe:2.3:a:nodejs:node.js:${version}:*:*:*:*:*:*:*`;
  const node = { type: "application", name: "node", version, purl: `pkg:generic/node@${version}`, cpe };
  return `${JSON.stringify({ ...before, components: [...before.components, node] }, null, 2)}\n`;
}

function componentOf(own: Package, type: "application" | "library"): object {
  const { name, version, license: expression } = own;
  const purl = purlOf(own);
  return { type, "bom-ref": purl, name, version, purl, licenses: [{ expression }] };
}

function purlOf({ name, version }: Package): string {
  return `pkg:npm/${name.replace("@", "%40")}@${version}`;
}
