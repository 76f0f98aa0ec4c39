/** Static checks of the Kubernetes manifests, CI pipeline examples and container files. */
import { execSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { parse, parseAllDocuments } from "yaml";
import { loadAllCommands } from "../../../adapters/cli/args/command-line.ts";
import { buildHelpModel } from "../../../adapters/cli/args/help-model.ts";
import { findPrivateKeys } from "../../../adapters/crypto/ssh-keys/private-keys.ts";
import { defineServerCommand } from "../../../adapters/daemon/config/command-line/server-options.ts";
import { parseDirectoryFile } from "../../../adapters/daemon/config/directory-file.ts";
import { parseServerFile } from "../../../adapters/daemon/config/server-file.ts";
import { healthOf } from "../../../kernel/server/monitoring/status/status.ts";
import { findInvalidCommands } from "../docs/command-checker.ts";
import { parseMarkdown } from "../docs/markdown-parser.ts";
import { createRig } from "../../unit/kernel/node-rig.ts";
import { loadDaemonSet, loadManifests } from "./kubernetes-manifests.ts";

const describeClient = await loadAllCommands();

const { node } = createRig();
const CONTAINERFILE = readFileSync("packaging/container/Containerfile", "utf8");

test("the Kubernetes manifests parse, and their names and ports are consistent with the server", () => {
  const { configMap, service, set } = loadManifests();
  const { spec } = set.spec.template;
  const [server] = spec.containers;
  expect(service.spec.clusterIP).toBe("None");
  expect(set.spec.template.metadata.labels).toEqual(service.spec.selector);
  const host = `${service.metadata.name}.${service.metadata.namespace}.svc.cluster.local`;
  expect(configMap.data["peers.txt"]).toBe(`${host}\n`);
  const ports = server.ports?.map(({ containerPort }) => containerPort);
  expect(ports).toEqual(service.spec.ports.map(({ port }) => port));
  for (const { volumeMounts } of [server, ...spec.initContainers])
    for (const { name } of volumeMounts) expect(spec.volumes.map((volume) => volume.name)).toContain(name);
});

test("the Kubernetes pods are closed, and wait for the cluster key", () => {
  const { configMap, set } = loadManifests();
  const parsed = parseServerFile("server.yaml", Buffer.from(configMap.data["server.yaml"]));
  expect(parsed).toMatchObject({ security: { mode: "closed" } });
  const sources = set.spec.template.spec.volumes.flatMap(({ projected }) => projected?.sources ?? []);
  expect(sources).toContainEqual({ secret: { name: "ciruela" } });
});

test("the init container gives the server the parent of each base directory, for its versions directory", () => {
  const [{ command }] = loadDaemonSet().spec.template.spec.initContainers;
  const owned: string[] = [];
  const files = {
    readdirSync: () => ["site.yaml", "shop.yaml"],
    readFileSync: (file: string) =>
      `directory: /srv/ciruela/${file.includes("site") ? "site" : "apps/eu/shop"}`,
    mkdirSync() {},
    chownSync: (path: string) => owned.push(path),
  };
  runInNewContext(command?.at(-1) ?? "", { require: () => files });
  expect(owned.toSorted()).toEqual([
    ...["", "/apps", "/apps/eu", "/apps/eu/shop", "/site"].map((each) => `/srv/ciruela${each}`),
    "/var/lib/ciruela",
  ]);
});

test("every Kubernetes probe leaves time to start Node.js on a busy node", () => {
  const [server] = loadDaemonSet().spec.template.spec.containers;
  for (const probe of [server.startupProbe, server.livenessProbe, server.readinessProbe])
    expect(probe?.timeoutSeconds).toBeGreaterThanOrEqual(5);
});

test.each(["packaging/pipelines/gitlab-ci.yml", "docs/deploy.md"])(
  "the command in %s encodes a key as one line that the client accepts",
  (file) => {
    const [, command = "false"] = /`(base64 .*?)`/.exec(readFileSync(file, "utf8")) ?? [];
    const line = command.replace("id_ciruela", "test/support/vectors/keys/test1_ed25519");
    const encoded = execSync(line, { encoding: "utf8" });
    expect(encoded).toMatch(/^\S+$/);
    expect(findPrivateKeys({ files: [], variables: [] }, { CIRUELA_KEY: encoded }).keys).toHaveLength(1);
  },
);

test("the namespace admits pods with hostPath volumes", () => {
  const [namespace] = parseAllDocuments(readFileSync("packaging/kubernetes/ciruela.yaml", "utf8"));
  expect(namespace?.toJS()).toMatchObject({
    kind: "Namespace",
    metadata: {
      name: loadDaemonSet().metadata.namespace,
      labels: { "pod-security.kubernetes.io/enforce": "privileged" },
    },
  });
});

test("the Kubernetes probes run the container's HEALTHCHECK command with their own paths, which works in closed mode", () => {
  const [server] = loadDaemonSet().spec.template.spec.containers;
  const [, check = "[]"] = /^HEALTHCHECK .* CMD (.*)$/m.exec(CONTAINERFILE) ?? [];
  for (const [probe, path] of [
    [server.startupProbe, "/livez"],
    [server.livenessProbe, "/livez"],
    [server.readinessProbe, "/caught-up"],
  ] as const) {
    expect(probe?.exec.command).toEqual(JSON.parse(check.replace("/readyz", path)));
    expect(healthOf(node, path), path).not.toBeNull();
  }
});

test("every container of the manifest requests CPU time and memory", () => {
  const { initContainers, containers } = loadDaemonSet().spec.template.spec;
  for (const { resources } of [...initContainers, ...containers])
    expect(Object.keys(resources?.requests ?? {})).toEqual(["cpu", "memory"]);
});

test("the packaged directory configurations are valid and point to a location that the service can write", () => {
  const { configs, set } = loadManifests();
  const files = [configs.data["site.yaml"] ?? "", readFileSync("packaging/etc/configs/site.yaml", "utf8")];
  for (const text of files) {
    expect(parseDirectoryFile("site.yaml", "site", Buffer.from(text))).toMatchObject({ ok: true });
    expect((parse(text) as { directory: string }).directory).toMatch(/^\/srv\/ciruela\//);
  }
  const [server] = set.spec.template.spec.containers;
  expect(server.volumeMounts.map(({ mountPath }) => mountPath)).toContain("/srv/ciruela");
  expect(readFileSync("packaging/ciruela-server.service", "utf8")).toMatch(
    /^ReadWritePaths=-\/srv\/ciruela$/m,
  );
});

test("the container image's user, ports and health check match the manifests and the server", () => {
  const { set } = loadManifests();
  const [server] = set.spec.template.spec.containers;
  const { runAsUser, runAsGroup } = server.securityContext;
  expect(CONTAINERFILE).toContain(`\nUSER ${runAsUser}:${runAsGroup}\n`);
  expect(CONTAINERFILE).toContain(
    `\nEXPOSE ${server.ports?.map((each) => `${each.containerPort}/${each.name}`).join(" ")}\n`,
  );
  const [, path = ""] = /fetch\('http:\/\/127\.0\.0\.1:24783(\/\w+)'\)/.exec(CONTAINERFILE) ?? [];
  expect(healthOf(node, path)).not.toBeNull();
});

type Job = { readonly steps?: readonly { readonly run?: string }[]; readonly script?: readonly string[] };

test("the pipelines and manifests use only command-line options that exist", () => {
  const client = buildHelpModel((write) => describeClient("1.2.3", write));
  const server = buildHelpModel((write) => defineServerCommand("1.2.3", write));
  const inventory = { client, server, scripts: {}, sourcesOf: () => null, exists: () => false };
  const github = parse(readFileSync("packaging/pipelines/github.yml", "utf8")) as { jobs: { deploy: Job } };
  const gitlab = parse(readFileSync("packaging/pipelines/gitlab-ci.yml", "utf8")) as { deploy: Job };
  const setup = parse(readFileSync("packaging/pipelines/github-setup.yml", "utf8")) as {
    jobs: { setup: Job };
  };
  const lines = [
    ...(setup.jobs.setup.steps ?? []).map(({ run }) => run ?? ""),
    ...(github.jobs.deploy.steps ?? []).map(({ run }) => run ?? ""),
    ...(gitlab.deploy.script ?? []),
  ];
  const clientLines = lines.flatMap(
    (text) => text.replaceAll("\\\n", "").match(/(?<=^ *)ciruela .*/gm) ?? [],
  );
  expect(clientLines).toHaveLength(2);
  const start = ["ciruela-server", ...(loadDaemonSet().spec.template.spec.containers[0].args ?? [])].join(
    " ",
  );
  for (const line of [...clientLines, start])
    expect(findInvalidCommands([parseMarkdown("a.md", `\`\`\`sh\n${line}\n\`\`\`\n`)], inventory)).toEqual(
      [],
    );
});

test("both pipeline examples pass CIRUELA_CLUSTER to the client, empty by default", () => {
  const read = (name: string): unknown => parse(readFileSync(`packaging/pipelines/${name}.yml`, "utf8"));
  const upload = expect.objectContaining({
    uses: expect.any(String),
    with: expect.objectContaining({ cluster: expect.stringContaining("vars.CIRUELA_CLUSTER") }),
  });
  expect(read("github")).toMatchObject({ jobs: { deploy: { steps: expect.arrayContaining([upload]) } } });
  expect(read("gitlab-ci")).toMatchObject({ deploy: { variables: { CIRUELA_CLUSTER: "" } } });
});

test.each(["github", "gitlab-ci"])(
  "the %s pipeline builds in a job without the deploy key, and prints concise output",
  (name) => {
    type Jobs = Readonly<Record<"build" | "deploy", object>>;
    const pipeline = parse(readFileSync(`packaging/pipelines/${name}.yml`, "utf8")) as Jobs & { jobs?: Jobs };
    const { build, deploy } = pipeline.jobs ?? pipeline;
    expect(JSON.stringify(build)).toContain("npm run build");
    expect(JSON.stringify(build)).not.toMatch(/CIRUELA_KEY|"environment"/);
    expect(deploy).toMatchObject({ environment: "production" });
    expect(JSON.stringify(deploy)).not.toMatch(/npm (?:ci|run)/);
    const script =
      name === "github" ? readFileSync("packaging/action/deploy.sh", "utf8") : JSON.stringify(deploy);
    expect(script).toMatch(/(arguments=\(|ciruela sync [^"]*)--concise/);
  },
);

test("the systemd unit and the Debian package make the database private and the images world-readable", () => {
  expect(readFileSync("packaging/ciruela-server.service", "utf8")).toContain("\nStateDirectoryMode=0750\n");
  const script = readFileSync("packaging/deb/postinst", "utf8");
  expect(script).toMatch(/install -d .* -m 0750 \/var\/lib\/ciruela\n/);
  expect(script).toMatch(/for directory in \/srv\/ciruela \S+; do\n.* -m 0755 /);
});

test("the YAML files in packaging/ parse without errors", () => {
  for (const file of [
    "kubernetes/ciruela.yaml",
    "kubernetes/reader.yaml",
    "pipelines/github.yml",
    "pipelines/github-setup.yml",
    "pipelines/gitlab-ci.yml",
    "prometheus/alerts.yml",
  ])
    for (const document of parseAllDocuments(readFileSync(`packaging/${file}`, "utf8")))
      expect("errors" in document ? document.errors : [], file).toEqual([]);
});
