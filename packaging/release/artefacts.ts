/** Builds each kind of file that a release contains. Every builder writes into the release's directory and returns the paths. */
import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { parseDocument } from "yaml";
import { addNodeToSbom } from "../contents.ts";
import { licences } from "../layout.ts";

export type Release = {
  readonly directory: string;
  readonly version: string;
  /** Where the container image will be published, without a tag. Empty if the chart's user must supply it. */
  readonly imageRepository: string;
};

/** Runs a program and returns the last line of its output. */
function run(program: string, ...args: readonly string[]): string {
  const output = execFileSync(program, args, { encoding: "utf8", stdio: ["ignore", "pipe", "inherit"] });
  return output.trim().split("\n").at(-1) ?? "";
}

function buildImage({ directory, version }: Release): readonly string[] {
  const name = `localhost/ciruela:${version}-${process.arch}`;
  const file = join(directory, `ciruela-${version}-image-${process.arch}.tar`);
  // Only Docker's format keeps the health check.
  const build = [
    "build",
    "--format",
    "docker",
    "--file",
    "packaging/container/Containerfile",
    "--tag",
    name,
    ".",
  ];
  execFileSync("podman", build, { stdio: ["ignore", 2, 2] });
  rmSync(file, { force: true });
  run("podman", "save", "--quiet", "--format", "docker-archive", "--output", file, name);
  return [file];
}

function buildDebianPackage({ directory }: Release): readonly string[] {
  const built = run("npm", "run", "--silent", "deb", "--", directory);
  // GitHub would rename a file that has a tilde, which would then be missing from the checksums.
  const file = join(directory, basename(built).replace("~", "-"));
  renameSync(built, file);
  return [file];
}

function buildNpmPackage({ directory }: Release): readonly string[] {
  run("npm", "run", "--silent", "build"); // `npm pack` does not build if npm ignores scripts.
  return [join(directory, run("npm", "pack", "--silent", "--pack-destination", directory))];
}

function buildChart({ directory, version, imageRepository }: Release): readonly string[] {
  const chart = mkdtempSync(join(tmpdir(), "ciruela-chart-"));
  try {
    cpSync("packaging/helm/ciruela", chart, { recursive: true });
    const values = parseDocument(readFileSync(join(chart, "values.yaml"), "utf8"));
    values.setIn(["image", "repository"], imageRepository);
    writeFileSync(join(chart, "values.yaml"), values.toString({ lineWidth: 0 }));
    run("helm", "package", chart, "--version", version, "--app-version", version, "--destination", chart);
    // Helm's name for the file is the same as npm's.
    const file = join(directory, `ciruela-${version}-chart.tgz`);
    cpSync(join(chart, `ciruela-${version}.tgz`), file);
    return [file];
  } finally {
    rmSync(chart, { recursive: true, force: true });
  }
}

/** The licences and the bill of materials of the executables, which have no files of their own to keep them in. */
function buildNotices({ directory, version }: Release): readonly string[] {
  run("npm", "run", "--silent", "build");
  const contents = {
    "licences.txt": licences(process.execPath),
    "sbom.cdx.json": addNodeToSbom(readFileSync("dist/sbom.cdx.json", "utf8"), process.versions.node),
  };
  return Object.entries(contents).map(([name, text]) => {
    const file = join(directory, `ciruela-${version}-${name}`);
    writeFileSync(file, text);
    return file;
  });
}

export const BUILDERS: Readonly<Record<string, (release: Release) => readonly string[]>> = {
  image: buildImage,
  executable: ({ directory }) => [run("npm", "run", "--silent", "executable", "--", directory)],
  deb: buildDebianPackage,
  npm: buildNpmPackage,
  chart: buildChart,
  notices: buildNotices,
};
