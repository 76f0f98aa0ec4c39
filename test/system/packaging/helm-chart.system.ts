/** Renders the Helm chart without a cluster. `kubernetes.system.ts` installs it. */
import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { parseAllDocuments } from "yaml";
import { newKeyPair } from "../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { parseDirectoryFile } from "../../../adapters/daemon/config/directory-file.ts";
import { parseServerFile } from "../../../adapters/daemon/config/server-file.ts";
import { loadDaemonSet, loadManifests } from "../../repo/packaging/kubernetes-manifests.ts";
import type { ProcessResult } from "../../support/rig/child-processes.ts";

type Rendered = {
  readonly kind: string;
  readonly metadata: { readonly name: string };
  readonly data?: Readonly<Record<string, string>>;
};

const CHART = "packaging/helm/ciruela";
const keys = newKeyPair("test");
const VALID = {
  image: { repository: "registry.example.org/ciruela" },
  deployKeys: { master: keys.public },
  existingSecret: "ciruela",
};

function runTemplate(values: object): ProcessResult {
  const args = ["template", "ciruela", CHART, "--namespace", "ciruela", "--values", "-"];
  return spawnSync("helm", args, { encoding: "utf8", input: JSON.stringify({ ...VALID, ...values }) });
}

function render(values: object, kind: string, name = "ciruela"): Rendered | undefined {
  const { status, stdout, stderr } = runTemplate(values);
  expect(status, stderr).toBe(0);
  return parseAllDocuments(stdout)
    .map((each) => each.toJS() as Rendered)
    .find((each) => each.kind === kind && each.metadata.name === name);
}

test("helm lint accepts the chart", () => {
  const { status, stdout } = spawnSync("helm", ["lint", "--strict", CHART], { encoding: "utf8" });
  expect(status, stdout).toBe(0);
});

test("renders the service and the pods of the plain manifest, except that the cluster key is required", () => {
  const set = loadDaemonSet();
  const spec: unknown = JSON.parse(JSON.stringify(set.spec.template.spec).replace(',"optional":true', ""));
  const metadata = { ...set.spec.template.metadata, annotations: expect.anything() };
  expect(render({}, "DaemonSet")).toEqual({ ...set, spec: { ...set.spec, template: { metadata, spec } } });
  expect(render({}, "Service")).toEqual(loadManifests().service);
  expect(render({}, "Secret")).toBeUndefined();
});

test("passes the settings of the pods through", () => {
  const fields = {
    hostNetwork: true,
    nodeSelector: { role: "web" },
    affinity: { podAntiAffinity: {} },
    tolerations: [{ operator: "Exists" }],
    priorityClassName: "high",
  };
  const image = { repository: "localhost:5000/ciruela", tag: "2", pullSecrets: ["registry"] };
  const [seLinuxOptions, resources] = [{ type: "spc_t" }, { limits: { memory: "1Gi" } }];
  const values = {
    ...fields,
    image,
    seLinuxOptions,
    resources,
    podAnnotations: { a: "b" },
    podLabels: { team: "web" },
    extraArgs: ["--keep-replaced=10m"],
    hostPaths: { data: "/mnt/data" },
    existingSecret: "own",
  };
  const spec = {
    ...fields,
    dnsPolicy: "ClusterFirstWithHostNet",
    imagePullSecrets: [{ name: "registry" }],
    securityContext: { seLinuxOptions },
    containers: [
      {
        image: "localhost:5000/ciruela:2",
        resources,
        args: ["--override-hostname", "$(NODE)", "--keep-replaced=10m"],
      },
    ],
    volumes: expect.arrayContaining([
      { name: "images", hostPath: { path: "/mnt/data", type: "DirectoryOrCreate" } },
      { name: "database", hostPath: { path: "/var/lib/ciruela", type: "DirectoryOrCreate" } },
    ]),
  };
  const set = render(values, "DaemonSet");
  const metadata = { annotations: { a: "b" }, labels: { app: "ciruela", team: "web" } };
  expect(set).toMatchObject({ spec: { template: { metadata, spec } } });
  expect(JSON.stringify(set)).toContain('{"secret":{"name":"own"}}');
});

test.each([
  ["", "shop-ciruela"],
  ["files", "files"],
])("a subchart with fullnameOverride %j uses the name %s throughout", (fullnameOverride, name) => {
  const parent = mkdtempSync(join(tmpdir(), "ciruela-parent-"));
  onTestFinished(() => rmSync(parent, { recursive: true }));
  writeFileSync(join(parent, "Chart.yaml"), "{ apiVersion: v2, name: shop, version: 1.0.0 }");
  cpSync(CHART, join(parent, "charts/ciruela"), { recursive: true });
  const input = JSON.stringify({ ciruela: { ...VALID, fullnameOverride } });
  const { stdout } = spawnSync("helm", ["template", "shop", parent, "--values", "-"], {
    encoding: "utf8",
    input,
  });
  expect(stdout).toContain(`app: "${name}"`);
  expect(stdout.replace(/^#.*/gm, "").replaceAll(name, "")).not.toContain("shop");
});

test("renders files that the server accepts", () => {
  const retired = `expiry-time="20270101Z" ${keys.public}\n`;
  const values = {
    deployKeys: { named: { ci: `# CI\n${keys.public}\n` }, retired: { master: retired } },
    directories: { site: null, builds: { "append-only": true, "num-levels": 2, "upload-keys": ["ci"] } },
    server: {
      "upload-rate": 10_000_000,
      "voter-count": "off",
      directories: { builds: { "keep-versions": 0, "voter-count": false } },
    },
  };
  const { "builds.yaml": builds = "", ...others } =
    render(values, "ConfigMap", "ciruela-configs")?.data ?? {};
  expect(others).toEqual({});
  expect(parseDirectoryFile("builds.yaml", "builds", Buffer.from(builds))).toMatchObject({
    directory: { root: "/srv/ciruela/builds", appendOnly: true, numLevels: 2, uploadKeys: ["ci"] },
  });
  const server = render(values, "ConfigMap")?.data?.["server.yaml"] ?? "";
  expect(server.match(/voter-count: "off"/g)).toHaveLength(2);
  expect(parseServerFile("server.yaml", Buffer.from(server))).toMatchObject({ security: { mode: "closed" } });
  expect(render(values, "ConfigMap", "ciruela-retired-keys")?.data).toEqual({ "master.key": retired });
});

test.each<[mistake: string, values: object, message: RegExp]>([
  ["no image", { image: {} }, /image.repository is empty/],
  ["a tag in the repository", { image: { repository: "example.org/ciruela:1" } }, /image.repository/],
  ["no deploy key", { deployKeys: {} }, /no deploy key is configured/],
  [
    "a private key",
    { deployKeys: { master: keys.private } },
    /line 1 of deployKeys.master is not an Ed25519/,
  ],
  ["a file name as a key", { deployKeys: { named: { ci: "ci.pub" } } }, /line 1 of deployKeys.named.ci/],
  [
    "a retired key without a date",
    { deployKeys: { master: keys.public, retired: { master: keys.public } } },
    /write expiry-time=/,
  ],
  ["a token in place of its digest", { pageTokens: "ops pages secret-token" }, /not the token itself/],
  ["an unknown key name", { directories: { site: { "upload-keys": ["ci"] } } }, /upload-keys lists ci/],
  ["an unknown base directory", { server: { "enforce-download-keys": ["blog"] } }, /base directory blog/],
  ["a path as a base directory", { directories: { "/blog": {} } }, /\/blog/],
  ["no base directory", { directories: { site: null } }, /directories/],
  ["a misspelt value", { directory: {} }, /directory.* not allowed/],
  ["a misspelt setting", { server: { keepVersions: 1 } }, /keepVersions.* not allowed/],
  ["the selector as a label", { podLabels: { app: "web" } }, /podLabels.app/],
  ["a relative path", { hostPaths: { data: "data" } }, /hostPaths.data/],
  ["open mode", { server: { mode: "open" } }, /server.mode.*closed.*mixed/],
  ["a generated key that could not be kept", { existingSecret: "" }, /--dry-run=server.*set existingSecret/],
])("refuses %s, and prints no secret", (_, values, message) => {
  const { status, stderr } = runTemplate(values);
  expect({ status, stderr }).toEqual({ status: 1, stderr: expect.stringMatching(message) });
  expect(stderr).not.toMatch(/PRIVATE KEY|secret-token/);
});
