/** Tests that Helm keeps the cluster key, against a real API server in its own network namespace. No pod runs. */
import { type ChildProcess, spawn } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { newKeyPair } from "../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { WAIT_TIMEOUT_MS } from "../../support/time-limits.ts";
import { createShell, type Shell } from "./containers/image-store.ts";

const START = `ip link set lo up; echo isolated
etcd --data-dir etcd &
exec kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 192.0.2.1 \
  --endpoint-reconciler-type none --cert-dir tls --token-auth-file tokens --service-account-issuer test \
  --service-account-key-file account.key --service-account-signing-key-file account.key`;
const VALUES = {
  image: { repository: "example.org/ciruela" },
  deployKeys: { master: newKeyPair("test").public },
};
let directory = "";
let server: ChildProcess;
let run: Shell;

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "ciruela-helm-"));
  cpSync("packaging/helm/ciruela", join(directory, "parent/charts/ciruela"), { recursive: true });
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const files = {
    "account.key": privateKey.export({ type: "sec1", format: "pem" }),
    tokens: "test,admin,1,system:masters\n",
    kubeconfig: `current-context: test
clusters: [{ name: test, cluster: { server: "https://127.0.0.1:6443", certificate-authority: tls/apiserver.crt } }]
users: [{ name: test, user: { token: test } }]
contexts: [{ name: test, context: { cluster: test, user: test } }]`,
    "values.yaml": JSON.stringify(VALUES),
    "parent/values.yaml": JSON.stringify({ ciruela: VALUES }),
    "parent/Chart.yaml": `{ apiVersion: v2, name: parent, version: 1.0.0,
      dependencies: [{ name: ciruela, version: ">=0.0.0-0", condition: ciruela.enabled }] }`,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
  const started = spawn("unshare", ["--net", "--pid", "--kill-child", "sh", "-ec", START], {
    cwd: directory,
    stdio: ["ignore", "pipe", "ignore"],
  });
  server = started;
  await once(started.stdout, "data");
  run = createShell(["nsenter", `--net=/proc/${server.pid}/ns/net`, `--wd=${directory}`], {
    HOME: directory,
    KUBECONFIG: join(directory, "kubeconfig"),
  });
  await vi.waitFor(() => run("kubectl get namespace default"), { interval: 1_000, timeout: WAIT_TIMEOUT_MS });
});
afterAll(async () => {
  if (server.kill("SIGKILL")) await once(server, "close");
  rmSync(directory, { recursive: true, force: true });
});

const upgrade = (args: string) =>
  run(`helm upgrade --install ${args} parent/charts/ciruela --values values.yaml`);
const keyOf = (secret: string) => run(`kubectl get secret ${secret} --output 'jsonpath={.data}'`);

test("keeps a generated key, allows dry runs, and refuses to replace a deleted Secret", async () => {
  await upgrade("one");
  const key = await keyOf("one");
  for (const options of ["", "--dry-run=client", "--dry-run=server"]) await upgrade(`one ${options}`);
  expect(await keyOf("one")).toBe(key);
  await run("kubectl delete secret one");
  await expect(upgrade("one")).rejects.toThrow("cluster key is missing: restore it");
});

test("refuses an upgrade that omits existingSecret, even if a generated Secret remains", async () => {
  await upgrade("two");
  await upgrade("two --set existingSecret=own");
  await expect(upgrade("two")).rejects.toThrow("set existingSecret to own");
});

test("refuses an unrelated Secret with the name of the release", async () => {
  await run("kubectl create secret generic three");
  await expect(upgrade("three")).rejects.toThrow("has no entry cluster.key");
});

test("generates a key when a parent enables the chart, but not when the objects are renamed", async () => {
  await run("helm install shop parent --set ciruela.enabled=false; ! kubectl get daemonset shop-ciruela");
  await run("helm upgrade shop parent --set ciruela.fullnameOverride=shop");
  expect(await keyOf("shop")).toContain("cluster.key");
  await expect(run("helm upgrade shop parent --reset-values")).rejects.toThrow("set existingSecret to shop");
});
