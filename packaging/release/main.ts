/** Entry point of `npm run release`: builds the files of a release for this machine's architecture, and lists their checksums. */
import { createHash } from "node:crypto";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { readVersion } from "../../adapters/process/package-version.ts";
import { BUILDERS } from "./artefacts.ts";

const KINDS = Object.keys(BUILDERS);
const HELP = `npm run release [-- [OPTION...] [KIND...]]

Builds a release for this machine's architecture, and writes SHA256SUMS. It publishes nothing.
KIND is one of ${KINDS.join(", ")} (default: all). The image needs podman, and the chart needs helm.

  --output DIRECTORY   where to write the files (default: release)
  --image REPOSITORY   where the image will be published, which becomes the chart's default
  --tag TAG            fail unless TAG is "v" followed by the version in package.json
`;

function main(): void {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      output: { type: "string", default: "release" },
      image: { type: "string", default: "" },
      tag: { type: "string" },
      help: { type: "boolean" },
    },
  });
  if (values.help) return void process.stdout.write(HELP);
  const unknown = positionals.find((kind) => !KINDS.includes(kind));
  if (unknown !== undefined) throw new Error(`unknown kind "${unknown}": use ${KINDS.join(", ")}`);
  const version = readVersion();
  if (values.tag !== undefined && values.tag !== `v${version}`)
    throw new Error(
      `the tag is ${values.tag}, but package.json has the version ${version}: tag it v${version}`,
    );

  // An image's name must be in lower case, unlike the GitHub repository from which the workflow derives it.
  const release = { directory: resolve(values.output), version, imageRepository: values.image.toLowerCase() };
  const checksums = join(release.directory, "SHA256SUMS");
  mkdirSync(release.directory, { recursive: true });
  rmSync(checksums, { force: true }); // A failed build must not look complete.
  const lines = Object.entries(BUILDERS)
    .filter(([kind]) => positionals.length === 0 || positionals.includes(kind))
    .flatMap(([, build]) => build(release))
    .map((file) => `${createHash("sha256").update(readFileSync(file)).digest("hex")}  ${basename(file)}\n`);
  writeFileSync(checksums, lines.join(""));
  process.stdout.write(lines.join(""));
}

try {
  main();
} catch (error) {
  process.stderr.write(`error: ${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
}
