/**
 * Installs the Helm chart as `docs/containers.md` prints it, and then the plain manifest, on three real kubelets. The
 * tests build on each other. `containers/kubernetes.sh` describes the cluster and its stand-ins.
 */
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { parseDocument } from "yaml";
import { newKeyPair } from "../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { loadDaemonSet } from "../../repo/packaging/kubernetes-manifests.ts";
import { SERVER_PROGRAM } from "../../support/rig/server-config.ts";
import { buildImage } from "./containers/image-store.ts";
import { KubernetesCluster, SERVICE_NAME } from "./containers/kubernetes-cluster.ts";
import { commandsOf } from "./containers/manual-commands.ts";

const TIMEOUT_MS = 1_200_000; // Allows for building the image, or for two rolling updates, on a busy machine.
vi.setConfig({ testTimeout: TIMEOUT_MS, hookTimeout: TIMEOUT_MS });

const NODE = "/usr/lib/ciruela/node";
const IMAGE = loadDaemonSet().spec.template.spec.containers[0].image;
const READER_IMAGE = /image: (.*)/.exec(readFileSync("packaging/kubernetes/reader.yaml", "utf8"))?.[1];
const WAIT_FOR_SERVERS = "kubectl --namespace ciruela rollout status daemonset ciruela";
const [master, ci] = [newKeyPair("master"), newKeyPair("ci")];
const values = parseDocument(commandsOf("deployKeys:"));
let directory = "";
let cluster: KubernetesCluster | undefined;
let fingerprint = "";

function run(script: string): Promise<string> {
  if (cluster === undefined) throw new Error("the cluster has not started");
  return cluster.run(`ciruela-server() { ${process.execPath} ${SERVER_PROGRAM} "$@"; }\n${script}`);
}

function installChart(): Promise<string> {
  writeFileSync(join(directory, "values.yaml"), values.toString());
  return run(commandsOf("helm upgrade"));
}

/** Runs a client command in a pod, in a directory that has `build/index.html` with the given content. */
function runClient(command: string, content: string, key = master): Promise<string> {
  const script = `process.chdir("/tmp"); fs.mkdirSync("build", { recursive: true });
    fs.writeFileSync("build/index.html", "${content}");
    const [program, ...args] = "${command}".split(" ");
    const env = { PATH: "/usr/bin", CIRUELA_KEY: "${btoa(key.private)}", CIRUELA_CLUSTER: "${fingerprint}" };
    process.exitCode = child_process.spawnSync(program, args, { env, stdio: "inherit" }).status ?? 1`;
  return run(`kubectl exec deployer -- ${NODE} -e '${script}'`);
}

async function deploy(path: string, content: string, key = master): Promise<void> {
  await runClient(`ciruela sync --confirm all --replace build:${path} ${SERVICE_NAME}`, content, key);
  await expectOnAllNodes(path, content);
}

function expectOnAllNodes(path: string, content: string): Promise<void> {
  const read = (n: number): string =>
    readFileSync(`${directory}/node${n}/srv/ciruela${path}/index.html`, "utf8");
  return expect.poll(() => [1, 2, 3].map(read)).toEqual([content, content, content]);
}

/** Returns the status of a request to a server from outside its pod. */
async function requestMetrics(scheme: "http" | "https", token = ""): Promise<number> {
  const address = await run(
    "kubectl --namespace ciruela get pods --output 'jsonpath={.items[0].status.podIP}'",
  );
  const request = `${scheme}.get("${scheme}://${address}:24783/metrics",
    { rejectUnauthorized: false, headers: { authorization: "Bearer ${token}" } },
    (response) => console.log(String(response.destroy().statusCode)))`;
  return Number(await run(`${process.execPath} -e '${request}'`));
}

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "ciruela-kubernetes-"));
  cpSync("packaging", join(directory, "packaging"), { recursive: true });
  const workstation = await buildImage(directory);
  await workstation(`tar -cC "$(dirname "$(command -v catatonit)")" --dereference catatonit |
      podman import --quiet --change 'ENTRYPOINT ["/catatonit", "-P"]' - localhost/pause
    podman tag ciruela ${IMAGE}
    podman save --multi-image-archive localhost/pause ${IMAGE} ${READER_IMAGE} > ${directory}/images.tar`);
  cluster = new KubernetesCluster(directory);
  await cluster.waitUntilReady();
  await run(`kubectl wait --timeout 5m --for create serviceaccount default
    kubectl run deployer --image ${IMAGE} --command -- ${NODE} -e 'setInterval(() => {}, 1e6)'
    kubectl wait --timeout 5m --for condition=Ready pod deployer`);
});

afterAll(async () => {
  await cluster?.close();
  rmSync(directory, { recursive: true, force: true });
});

test("the chart installs a closed cluster, and the commands in its notes work", async () => {
  values.setIn(["deployKeys", "master"], master.public);
  await run(commandsOf("kubectl create namespace"));
  const notes = (await installChart()).match(/(?<=^ {5})\S.*/gm) ?? [];
  const [label, wait, printFingerprint = "", sync = "", printToken = ""] = notes;
  await run(`${label}\n${wait}`);
  fingerprint = (await run(printFingerprint)).replace("cluster key ", "").trim();
  expect(fingerprint).toMatch(/^SHA256:\S{43}$/);
  await runClient(sync, "first");
  await expectOnAllNodes("/site/current", "first");
  expect(await requestMetrics("http")).toBe(426);
  expect(await requestMetrics("https", "wrong")).toBe(401);
  expect(await requestMetrics("https", (await run(printToken)).trim())).toBe(200);
  await runClient(`ciruela doctor ${SERVICE_NAME}`, "");
});

test("the example reader follows ten deployments under the restricted level", async () => {
  await run(`kubectl apply --warnings-as-errors --filename packaging/kubernetes/reader.yaml
    kubectl --namespace ciruela-reader rollout status deployment reader`);
  const readAll = `for pod in $(kubectl --namespace ciruela-reader get pods --output name); do
    kubectl get --raw /api/v1/namespaces/ciruela-reader/pods/\${pod#*/}:8080/proxy/; echo
  done`;
  for (let version = 1; version <= 10; version++) {
    await deploy("/site/current", `version ${version}`);
    expect(await run(readAll)).toBe(`version ${version}\n`.repeat(2));
  }
});

test("a reader cannot change the files, even as the server's user and without readOnly", async () => {
  await run(`sed 's/, readOnly: true//; s/65534/24783/' packaging/kubernetes/reader.yaml |
      sed 's/ciruela-reader/writer/' | kubectl apply --filename -
    kubectl --namespace writer rollout status deployment reader`);
  const write = `kubectl --namespace writer exec deployment/reader -- touch /site/current/index.html`;
  await expect(run(write)).rejects.toThrow("Read-only file system");
});

test("an upgrade adds a base directory, a named key and a token, and keeps the cluster key", async () => {
  const token = (await run("ciruela-server token --add ops -c .")).trim();
  values.set("pageTokens", readFileSync(join(directory, "page-tokens.txt"), "utf8"));
  values.setIn(["directories", "blog"], { "upload-keys": ["ci"] });
  values.setIn(["deployKeys", "named"], { ci: ci.public });
  await installChart();
  await run(WAIT_FOR_SERVERS);
  await deploy("/blog/current", "post", ci); // The client pins the first fingerprint.
  await expect(deploy("/site/current", "forged", ci)).rejects.toThrow("signature_mismatch");
  await expectOnAllNodes("/site/current", "version 10");
  expect(await requestMetrics("https", token)).toBe(200);
});

test("a change of keys reaches the servers without a restart", async () => {
  const listPods = "kubectl --namespace ciruela get pods --output name";
  const before = await run(listPods);
  values.setIn(["deployKeys", "named"], { ci: "" });
  await installChart();
  // The servers started with two keys.
  const countReloads = `for pod in $(${listPods}); do
    kubectl --namespace ciruela logs $pod --container server | grep -c '"keys":1,"event":"keys_loaded"' || true
  done`;
  await expect.poll(() => run(countReloads), { interval: 2_000 }).toBe("1\n1\n1\n");
  await expect(deploy("/blog/current", "revoked", ci)).rejects.toThrow("accepts none of your keys");
  expect(await run(listPods)).toBe(before);
});

test("the plain manifest waits for its key, and takes a base directory and a named key", async () => {
  // The last command fails if the uninstallation has deleted the cluster key.
  await run(`kubectl delete namespace ciruela-reader writer --wait=false
    helm uninstall ciruela --namespace ciruela --wait --cascade foreground
    rm -r node?/srv/ciruela node?/var/lib/ciruela
    kubectl --namespace ciruela delete secret ciruela`);
  const apply = (text: string): Promise<string> => {
    writeFileSync(join(directory, "ciruela.yaml"), text);
    return run("kubectl apply --filename ciruela.yaml");
  };
  const manifest = readFileSync("packaging/kubernetes/ciruela.yaml", "utf8").replace(
    /# ssh-ed25519 .*/,
    master.public,
  );
  await apply(manifest);
  await expect(run(`${WAIT_FOR_SERVERS} --timeout 20s`)).rejects.toThrow("timed out");
  fingerprint = (await run(commandsOf("ciruela-server keygen"))).split("\n")[0] ?? "";
  const [site = ""] = /^ {2}site\.yaml: \|\n(?: {4}.*\n)+/m.exec(manifest) ?? [];
  await apply(
    manifest
      .replace(site, site + site.replaceAll("site", "blog").replace("[]", "[ci]"))
      .replace("data: {}", `data: { ci.key: "${ci.public}" }`),
  );
  await run(`kubectl --namespace ciruela rollout restart daemonset ciruela; ${WAIT_FOR_SERVERS}`);
  await deploy("/blog/current", "closed", ci);
  expect(await requestMetrics("http")).toBe(426);
});
