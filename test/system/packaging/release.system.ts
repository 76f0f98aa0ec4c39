/**
 * Runs the release workflow's steps up to the point of publishing, with stand-ins for the container's base images. The
 * image is pushed to a directory. Requires root, podman, mmdebstrap, helm, actionlint and a package registry.
 */
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { newKeyPair } from "../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { readVersion } from "../../../adapters/process/package-version.ts";
import { buildImage, type Shell } from "./containers/image-store.ts";

const BUILD_TIMEOUT_MS = 1_800_000; // Allows for a busy machine.
const VERSION = readVersion();
const RELEASE = `NODE_EXTRA_CA_CERTS=$NPM_EXTRA_CA_CERTS npm run --silent release -- --image registry.example.org/Owner/Repository`;
const DEB = `ciruela_${VERSION}_${process.arch === "x64" ? "amd64" : process.arch}.deb`;
let directory = "";
let files = "";
let shell: Shell;

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "ciruela-release-"));
  files = join(directory, "merged");
  shell = await buildImage(directory);
  // Two results stand in for the workflow's two architectures.
  await shell(`${RELEASE} --tag v${VERSION} --output ${directory}/one image executable deb`);
  await shell(`${RELEASE} --output ${directory}/two npm chart notices`);
  await shell(`packaging/release/merge.sh ${files} ${directory}/one ${directory}/two`);
}, BUILD_TIMEOUT_MS);
afterAll(() => rmSync(directory, { recursive: true, force: true }));

test("builds every file under a name that GitHub keeps, and lists its checksum", async () => {
  const suffixes = [
    "-chart.tgz",
    `-image-${process.arch}.tar`,
    "-licences.txt",
    `-linux-${process.arch}`,
    "-sbom.cdx.json",
    ".tgz",
  ];
  const names = [...suffixes.map((suffix) => `ciruela-${VERSION}${suffix}`), DEB];
  expect(readdirSync(files).toSorted()).toEqual(["SHA256SUMS", ...names]);
  const checked = await shell(`cd ${files}; sha256sum --check SHA256SUMS`);
  expect(checked.trim().split("\n").toSorted()).toEqual(names.map((name) => `${name}: OK`));
});

test("each package has this version and the programs", async () => {
  expect(await shell(`${files}/ciruela-${VERSION}-linux-* --version`)).toBe(`${VERSION}\n`);
  expect(await shell(`dpkg-deb --field ${files}/${DEB} Version`)).toBe(`${VERSION.replace("-", "~")}\n`);
  expect(await shell(`tar -tf ${files}/ciruela-${VERSION}.tgz`)).toContain("package/dist/code/server.js\n");
});

test.for(["linux", "image"])("the smoke test deploys with the %s file", async (kind, { skip }) => {
  skip(kind === "image" && existsSync("/sys/fs/cgroup/unified"), "crun does not support hybrid cgroups");
  await shell(`packaging/release/smoke-test.sh ${files}/ciruela-${VERSION}-${kind}-*`);
});

test("the chart runs the image that the workflow pushes", async () => {
  const values = `--set existingSecret=key --set 'deployKeys.master=${newKeyPair("test").public.trim()}'`;
  const manifests = await shell(`helm template ciruela ${files}/*-chart.tgz ${values}`);
  expect(manifests).toContain(`registry.example.org/owner/repository:${VERSION}`);
});

test(
  "pushes a manifest list whose image keeps its health check, and prints the list's digest",
  async () => {
    const pushed = join(directory, "pushed");
    const digest = await shell(`packaging/release/push-image.sh ${files} dir:${pushed}`);
    expect(digest).toBe(`sha256:${(await shell(`sha256sum ${pushed}/manifest.json`)).slice(0, 64)}`);
    expect(JSON.parse(readFileSync(join(pushed, "manifest.json"), "utf8"))).toMatchObject({
      manifests: [{ platform: { os: "linux" } }],
    });
    expect(await shell(`grep --recursive --files-with-matches '"Healthcheck"' ${pushed}`)).not.toBe("");
  },
  BUILD_TIMEOUT_MS,
);

test("refuses a tag that is not the version", async () => {
  await expect(shell(`${RELEASE} --tag v0.0.1 --output ${directory}/wrong`)).rejects.toThrow(
    `tag it v${VERSION}`,
  );
});

test("the workflows pass actionlint", async () => {
  expect(await shell("actionlint .github/workflows/*.yml packaging/pipelines/github*.yml")).toBe("");
});
