/**
 * Lists the third-party packages that are bundled into the executables: their licence texts, and an SBOM for
 * vulnerability scanners, since `npm audit` cannot see bundled code.
 */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";

export type PackageInfo = {
  readonly directory: string;
  readonly name: string;
  readonly version: string;
  readonly license: string;
};

export async function readPackageInfo(directory: string): Promise<PackageInfo> {
  const { name, version, license } = JSON.parse(
    await readFile(join(directory, "package.json"), "utf8"),
  ) as PackageInfo;
  return { directory, name, version, license };
}

/** Returns the packages that contain the given source files, whose paths are relative to `root`. */
export function packagesIn(root: string, sources: readonly string[]): Promise<readonly PackageInfo[]> {
  const directories = sources.flatMap((source) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(source) ?? []);
  return Promise.all(
    [...new Set(directories)].toSorted().map((directory) => readPackageInfo(join(root, directory))),
  );
}

/** Concatenates the packages' licence texts, which must be distributed with their code. */
export async function licencesOf(packages: readonly PackageInfo[]): Promise<string> {
  const texts = packages.map(async ({ directory, name, version, license }) => {
    const names = (await readdir(directory)).filter((each) => /^licen[cs]e/i.test(each));
    const own = await Promise.all(names.map((each) => readFile(join(directory, each), "utf8")));
    return [`${name} ${version} (${license})`, ...own.map((text) => text.trim())].join("\n\n");
  });
  return `${(await Promise.all(texts)).join(`\n\n${"-".repeat(80)}\n\n`)}\n`;
}

/** Returns a CycloneDX 1.5 bill of materials. It has no timestamp, so that builds are reproducible. */
export function buildSbom(program: PackageInfo, packages: readonly PackageInfo[]): string {
  const components = new Map(packages.map((each) => [purlOf(each), componentOf(each, "library")]));
  const sbom = {
    bomFormat: "CycloneDX",
    specVersion: "1.5",
    version: 1,
    metadata: { component: componentOf(program, "application") },
    components: [...components.values()],
  };
  return `${JSON.stringify(sbom, null, 2)}\n`;
}

/** Adds Node.js to a bill of materials, for a package or image that bundles it. */
export function addNodeToSbom(sbom: string, version: string): string {
  const before = JSON.parse(sbom) as { readonly components: readonly object[] };
  const cpe = `cpe:2.3:a:nodejs:node.js:${version}:*:*:*:*:*:*:*`;
  const node = { type: "application", name: "node", version, purl: `pkg:generic/node@${version}`, cpe };
  return `${JSON.stringify({ ...before, components: [...before.components, node] }, null, 2)}\n`;
}

function componentOf(own: PackageInfo, type: "application" | "library"): object {
  const { name, version, license: expression } = own;
  const purl = purlOf(own);
  return { type, "bom-ref": purl, name, version, purl, licenses: [{ expression }] };
}

function purlOf({ name, version }: PackageInfo): string {
  return `pkg:npm/${name.replace("@", "%40")}@${version}`;
}
