/**
 * Runs the container image's files as two containers, using the configuration and commands from the Kubernetes
 * manifests. It uses namespaces directly, so no registry is needed. Requires root and the Debian package `iproute2`.
 */
import { type ChildProcess, execFileSync, spawn, spawnSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { newKeyPair } from "../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { build } from "../../support/ensure-built.ts";
import {
  type Container,
  configMapItemsOf,
  loadManifests,
} from "../../repo/packaging/kubernetes-manifests.ts";
import { until } from "../../support/rig/child-processes.ts";

const CONTAINERFILE = readFileSync("packaging/container/Containerfile", "utf8");
const SERVERS = [1, 2];
/** Pods 1 and 2 are servers, and pod 3 runs the client. */
const PODS = [...SERVERS, 3];
/**
 * Shell script that enters a container. Its arguments are the image root, the volume directory, the user and the
 * command.
 */
const ENTER_CONTAINER_SCRIPT = `root=$1 own=$2 user=$3; shift 3
mount --make-rprivate /; mount --bind "$root" "$root"; mount -o remount,bind,ro "$root"
for each in srv/ciruela var/lib/ciruela etc/ciruela; do mount --bind "$own/$each" "$root/$each"; done
mount -t proc proc "$root/proc"
exec chroot --userspec="$user" "$root" "$@"`;

const { configMap, set } = loadManifests();
const { spec } = set.spec.template;
const [server] = spec.containers;
const keys = newKeyPair("test");
const running: ChildProcess[] = [];
let directory = "";
let root = "";

/** Returns the argument list of a Containerfile instruction such as ENTRYPOINT. */
function instructionArgs(instruction: string): readonly string[] {
  const text = new RegExp(`^${instruction} .*?(\\[.*\\])$`, "m").exec(CONTAINERFILE)?.[1];
  return JSON.parse(text ?? "null") as readonly string[];
}

/** Returns the DNS name of the headless service, which resolves to all servers. */
const peerName = (): string => (configMap.data["peers.txt"] ?? "").trim();

/** Stands in for the base image by copying the required shared libraries and creating the mount points. */
function createBaseLayer(): void {
  const native = `node_modules/@koromix/koffi-linux-${process.arch}/linux_${process.arch}/koffi.node`;
  for (const program of [process.execPath, native])
    for (const [, file = ""] of execFileSync("ldd", [program], { encoding: "utf8" }).matchAll(
      /(\/\S+) \(0x/g,
    )) {
      mkdirSync(join(root, dirname(file)), { recursive: true });
      cpSync(file, join(root, file), { dereference: true });
    }
  for (const each of ["proc", "etc/ciruela"]) mkdirSync(join(root, each), { recursive: true });
  writeFileSync(join(root, "etc/hosts"), SERVERS.map((each) => `127.0.0.${each} ${peerName()}\n`).join(""));
}

/** Wraps a command so that it runs in the containers' isolated network namespace. */
function inNetwork(argv: readonly string[]): readonly string[] {
  return ["nsenter", `--target=${running[0]?.pid}`, "--net", ...argv];
}

function inContainer(
  number: number,
  { securityContext: user }: Container,
  argv: readonly string[],
): readonly string[] {
  const owner = `${user.runAsUser}:${user.runAsGroup ?? 0}`;
  const names = [
    "unshare",
    "--mount",
    "--pid",
    "--fork",
    "--kill-child",
    "sh",
    "-ec",
    ENTER_CONTAINER_SCRIPT,
    "sh",
  ];
  return inNetwork([...names, root, join(directory, String(number)), owner, ...argv]);
}

function run([program = "", ...argv]: readonly string[]): string {
  return execFileSync(program, argv, {
    encoding: "utf8",
    env: { ...process.env, CIRUELA_KEY: keys.private },
  });
}

function startBackground([program = "", ...argv]: readonly string[]): ChildProcess {
  const child = spawn(program, argv, { stdio: "ignore" });
  running.push(child);
  return child;
}

beforeAll(async () => {
  await build();
  directory = mkdtempSync(join(tmpdir(), "ciruela-container-"));
  root = join(directory, "root");
  run([process.execPath, "node_modules/tsx/dist/cli.mjs", "packaging/container/files.ts", root]);
  createBaseLayer();
  startBackground(["unshare", "--net", "sh", "-ec", "ip link set lo up; exec sleep 3600"]);
  await until("the network is up", () =>
    spawnSync("nsenter", inNetwork(["ip", "address", "show", "lo"]).slice(1)).stdout.includes("127.0.0.1"),
  );
  for (const number of PODS) {
    for (const each of ["srv/ciruela", "var/lib/ciruela", "etc/ciruela/configs"])
      mkdirSync(join(directory, String(number), each), { recursive: true });
    for (const { key, path } of configMapItemsOf(set))
      writeFileSync(
        join(directory, String(number), "etc/ciruela", path),
        `${configMap.data[key]}${key === "master.key" ? `${keys.public}\n` : ""}`,
      );
    const [initContainer] = spec.initContainers;
    run(inContainer(number, initContainer, initContainer.command ?? []));
  }
});
afterAll(() => {
  for (const child of running.toReversed()) child.kill("SIGKILL");
  rmSync(directory, { recursive: true, force: true });
});

const runHealthCheck = (): number | null => {
  const [program = "", ...argv] = inContainer(1, server, instructionArgs("HEALTHCHECK"));
  return spawnSync(program, argv).status;
};

test("two containers discover each other through the service name and replicate an upload", async () => {
  expect(runHealthCheck()).toBe(1);
  for (const number of SERVERS) {
    const args = (server.args ?? []).map((word) => word.replace("$(NODE)", `node${number}`));
    const identityFlags = [
      "--host",
      `127.0.0.${number}`,
      "--override-machine-id",
      String(number).padStart(32, "0"),
    ];
    startBackground(
      inContainer(number, server, [...instructionArgs("ENTRYPOINT"), ...args, ...identityFlags]),
    );
  }
  await until("the first server is healthy", () => runHealthCheck() === 0);
  await until("both servers see each other", () =>
    SERVERS.every((each) =>
      run(
        inNetwork([
          process.execPath,
          "-e",
          `fetch("http://127.0.0.${each}:24783/metrics").then(async (a) => console.log(await a.text()), () => {})`,
        ]),
      ).includes("ciruela_known_peers 1\n"),
    ),
  );
  writeFileSync(join(directory, "3/srv/ciruela/file"), "content");
  const upload = ["--confirm", "all", "--replace", "/srv/ciruela:/site/current", peerName()];
  run(
    inContainer(3, server, [instructionArgs("ENTRYPOINT")[0] ?? "", "/usr/bin/ciruela", "sync", ...upload]),
  );
  for (const number of SERVERS)
    expect(readFileSync(join(directory, String(number), "srv/ciruela/site/current/file"), "utf8")).toBe(
      "content",
    );
});

test("the Kubernetes readiness probe succeeds on both servers once they have the data", async () => {
  const path = server.readinessProbe?.httpGet.path;
  const statusOf = (number: number): string =>
    run(
      inNetwork([
        process.execPath,
        "-e",
        `fetch("http://127.0.0.${number}:24783${path}").then(({ status }) => console.log(status))`,
      ]),
    );
  await until("both servers are ready", () => SERVERS.every((each) => statusOf(each) === "200\n"));
});

test("a client that cannot resolve the service name still gets confirmation from both servers", () => {
  const source = join(directory, "3/srv");
  const client = [process.execPath, "dist/adapters/cli/main.js", "sync", "--confirm", "all"];
  run(inNetwork([...client, "--append", `${source}:/site/other`, "127.0.0.1"]));
  for (const number of SERVERS)
    expect(readFileSync(join(directory, String(number), "srv/ciruela/site/other/ciruela/file"), "utf8")).toBe(
      "content",
    );
});
