/** Checks the packaging: the install step of the pipeline examples, the base images and the dependencies. */
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { parse } from "yaml";

const read = (file: string): string => readFileSync(file, "utf8");

/** Shell stubs: `curl` writes the URL into the output file, and `install` prints the content of its source. */
const SHELL_STUBS = `
curl() { while [ "$1" != --output ]; do shift; done; printf %s "$3" > "$2"; }
install() { echo "installed $(cat "$1")"; }
`;

test("the GitLab CI example installs the executable only if its checksum matches", () => {
  const gitlab = parse(read("packaging/pipelines/gitlab-ci.yml")) as { deploy: { script: string[] } };
  const script = gitlab.deploy.script.slice(0, -1).join("\n");
  const directory = mkdtempSync(join(tmpdir(), "ciruela-pipeline-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, "step"), SHELL_STUBS + script.replaceAll("/tmp/", `${directory}/`));
  const run = (checksum: string) =>
    spawnSync("bash", ["-e", join(directory, "step")], {
      encoding: "utf8",
      env: { ...process.env, CIRUELA_URL: "package", CIRUELA_SHA256: checksum },
    });
  const right = createHash("sha256").update("package").digest("hex");
  expect(run(right)).toMatchObject({ status: 0, stdout: expect.stringContaining("installed package") });
  for (const wrong of ["0".repeat(64), ""])
    expect(run(wrong)).toMatchObject({ status: 1, stdout: expect.not.stringContaining("installed") });
});

test.each([
  ["GitHub", parse(read("packaging/pipelines/github.yml")).jobs.deploy.steps.at(-1).with.test],
  ["GitLab", parse(read("packaging/pipelines/gitlab-ci.yml")).deploy.script.at(-1)],
])("the test of the %s CI example fails only if SITE_URL is set and does not respond", (_, script) => {
  const run = (curlStatus: number, url: string) =>
    spawnSync(
      "bash",
      ["-ec", `curl() { return ${curlStatus}; }; ciruela() { eval "\${@: -1}"; }\n${script}`],
      {
        env: { ...process.env, SITE_URL: url },
      },
    ).status;
  expect([run(0, "site"), run(22, "site"), run(22, "")]).toEqual([0, 22, 0]);
});

test("the Containerfile uses Debian 13 base images for both its build stage and its runtime stage", () => {
  const bases = Array.from(
    read("packaging/container/Containerfile").matchAll(/^FROM (\S+)/gm),
    ([, base]) => base,
  );
  expect(bases).toEqual([expect.stringMatching(/-trixie-slim$/), expect.stringMatching(/cc-debian13$/)]);
});

test("pins each runtime dependency to the tested version, because a global installation has no lock file", () => {
  const { optionalDependencies } = JSON.parse(read("package.json")) as {
    optionalDependencies: Record<string, string>;
  };
  const { packages } = JSON.parse(read("package-lock.json")) as {
    packages: Record<string, { version: string }>;
  };
  for (const [name, version] of Object.entries(optionalDependencies))
    expect(version).toBe(packages[`node_modules/${name}`]?.version);
});

test("the Debian package depends on procps, because the systemd unit runs /bin/kill", () => {
  expect(read("packaging/ciruela-server.service")).toContain("ExecReload=/bin/kill ");
  expect(read("packaging/deb/build.ts")).toMatch(/^Depends: .*"procps"/m);
});
