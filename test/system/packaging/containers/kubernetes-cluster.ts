/** Starts the cluster of `kubernetes.sh`, and keeps its DNS server's record of Ciruela's headless service current. */
import { spawn } from "node:child_process";
import { chmodSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { collectOutput, pause, until } from "../../../support/rig/child-processes.ts";
import { checkedPid } from "../../../support/rig/process-ids.ts";
import { TEST_TIMEOUT_MS } from "../../../support/time-limits.ts";
import { createShell, type Shell } from "./image-store.ts";

export const SERVICE_NAME = "ciruela.ciruela.svc.cluster.local";
const DNS_REFRESH_MS = 2_000;
const LIST_ENDPOINTS = `kubectl --namespace ciruela get endpointslices --selector kubernetes.io/service-name=ciruela \
  --output 'jsonpath={.items[*].endpoints[?(@.conditions.ready==true)].addresses[*]}'`;

export class KubernetesCluster {
  readonly #directory: string;
  readonly #script;
  readonly #ended;
  #isClosed = false;

  /** `directory` has the images for the nodes, as `*.tar`. */
  constructor(directory: string) {
    this.#directory = directory;
    chmodSync(directory, 0o755); // The nodes' root is an ordinary user here.
    this.#script = spawn("unshare", ["--mount", join(import.meta.dirname, "kubernetes.sh"), directory]);
    this.#ended = collectOutput(this.#script);
  }

  /** Runs a script in the cluster's network, with `directory` as its home and working directory. */
  readonly run: Shell = (script) => {
    const env = { HOME: this.#directory, KUBECONFIG: join(this.#directory, "kubeconfig") };
    return createShell(["nsenter", `--net=/proc/${this.#findUnshare()}/ns/net`], env)(`cd\n${script}`);
  };

  async waitUntilReady(): Promise<void> {
    let isStarted = false;
    this.#script.stdout.once("data", () => (isStarted = true));
    await until("the control plane runs", () => isStarted || this.#script.exitCode !== null, TEST_TIMEOUT_MS);
    if (!isStarted) throw new Error(`kubernetes.sh failed: ${(await this.#ended).stderr}`);
    await this.run(`for node in node1 node2 node3; do
      for state in create condition=Ready; do kubectl wait --timeout 5m --for $state node $node; done
    done`);
    void this.#publishEndpoints();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#script.stdin.end();
    await this.#ended;
  }

  /** The script's only child is the `unshare` process that has created the network namespace. */
  #findUnshare(): number {
    const pid = checkedPid(this.#script.pid);
    return checkedPid(Number(readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8")));
  }

  async #publishEndpoints(): Promise<void> {
    const [draft, file] = [join(this.#directory, "hosts"), join(this.#directory, "dns/hosts")];
    for (; !this.#isClosed; await pause(DNS_REFRESH_MS)) {
      const addresses = await this.run(LIST_ENDPOINTS).catch(() => null);
      if (addresses === null || this.#isClosed) continue;
      writeFileSync(draft, addresses.replaceAll(/(\S+) ?/g, `$1 ${SERVICE_NAME}\n`));
      renameSync(draft, file);
    }
  }
}
