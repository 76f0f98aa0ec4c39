/**
 * Compares two clusters of three servers, of which one has a full log: the CPU time of a small deployment, and idle traffic.
 *
 *   npx tsx test/bench/long-log.ts [ENTRIES] [IDLE SECONDS]
 *
 * The first server of that cluster starts with the entries on its disk, and the others fetch them. Each entry has a version's
 * signature and a record with a message and a commit. The script needs `strace`, prints its results and asserts nothing.
 */
import { spawn } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { blake2b } from "@noble/hashes/blake2.js";
import { findPrivateKeys } from "../../adapters/crypto/ssh-keys/private-keys.ts";
import type { ImageId, VPath } from "../../kernel/core/model/ids.ts";
import type { SignedPayload } from "../../kernel/core/model/record.ts";
import { bucketOf } from "../../kernel/reconciliation/record-log.ts";
import { recordPayload, uploadPayload } from "../../kernel/signatures/payload.ts";
import { encodeBucket } from "../../kernel/storage/database/record-files.ts";
import { build } from "../support/ensure-built.ts";
import { pause, until } from "../support/rig/child-processes.ts";
import { ClusterRig, writeFileTree } from "../support/rig/cluster-rig.ts";
import { memoryMiBOf, processorSecondsOf, runMeasured } from "./harness/process-usage.ts";

const SERVERS = [1, 2, 3];
const PATH = "/site/current" as VPath;
const [WARM_UP, DEPLOYMENTS] = [10, 60];
const [entries = 10_000, idleSeconds = 60] = process.argv.slice(2).map(Number);
const printLine = (text: string): void => void process.stdout.write(`${text}\n`);
const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);
const serverSecondsOf = (rig: ClusterRig): number =>
  sum(SERVERS.map((each) => processorSecondsOf(rig.pidOf(each))));

async function writeLog(rig: ClusterRig): Promise<void> {
  const key = findPrivateKeys({ files: [rig.keyFile], variables: [] }, {}).keys[0]!;
  const buckets = new Map<number, SignedPayload[]>();
  const startedAt = Date.now();
  for (let nth = 1; nth <= entries; nth++) {
    const [time, image] = [startedAt - nth * 60_002, nth.toString(16).padStart(64, "0") as ImageId];
    const annotations = {
      message: `Release ${nth} of the site`,
      meta: { commit: image.slice(24), dirty: "false" },
    };
    const bucket = buckets.get(bucketOf(time)) ?? [];
    buckets.set(bucketOf(time), bucket);
    for (const payload of [
      uploadPayload(PATH, image, time),
      recordPayload({ kind: "deploy", path: PATH, time, image, ...annotations }),
    ])
      bucket.push({ payload, key: key.publicKey, signature: await key.sign(payload) });
  }
  mkdirSync(`${rig.dbOf(1)}/records/site`, { recursive: true });
  for (const [number, records] of buckets) {
    const body = encodeBucket(records);
    writeFileSync(
      `${rig.dbOf(1)}/records/site/${number}`,
      Buffer.concat([body, blake2b(body, { dkLen: 32 })]),
    );
  }
}

/** Deploys one small file, and returns the client's CPU time and its duration. */
async function deploy(
  rig: ClusterRig,
  nth: number,
): Promise<{ readonly cpu: number; readonly seconds: number }> {
  const source = writeFileTree(rig.path("source"), { file: `content ${nth}` });
  const words = rig.signed(
    "sync",
    "--replace",
    `${source}:${PATH}`,
    "--message",
    `Deployment ${nth}`,
    rig.addressOf(1),
  );
  const { processorSeconds: cpu, seconds } = await runMeasured(
    ["sh", "-c", rig.commandLine(words)],
    rig.environment(),
  );
  return { cpu, seconds };
}

/** Returns the bytes that the servers write to sockets while they are idle. */
async function countIdleBytes(rig: ClusterRig): Promise<number> {
  const pids = SERVERS.flatMap((each) => ["-p", String(rig.pidOf(each))]);
  const options = [
    "-f",
    "-qq",
    "-yy",
    "-e",
    "trace=sendmsg,sendmmsg,sendto,write,writev",
    "-o",
    rig.path("calls"),
  ];
  const strace = spawn("strace", [...options, ...pids], { stdio: "inherit" });
  await pause(idleSeconds * 1_000);
  await new Promise((done) => strace.once("close", done).kill("SIGINT"));
  const lines = readFileSync(rig.path("calls"), "utf8")
    .split("\n")
    .filter((line) => /<(UDP|TCP)/.test(line));
  return sum(
    lines.flatMap((line) =>
      Array.from(line.matchAll(/iov_len=(\d+)|write\(.*, (\d+)[) ]/g), ([, a, b]) => Number(a ?? b)),
    ),
  );
}

await build();
const rigs = [await ClusterRig.create("127.0.243"), await ClusterRig.create("127.0.244")] as const;
try {
  const full = rigs[1];
  await writeLog(full);
  await rigs[0].startAll(SERVERS.length);
  const startedAt = performance.now();
  await full.startAll(SERVERS.length);
  for (const server of SERVERS)
    await until(
      "the log has been replicated",
      async () => {
        await pause(1_000);
        return (
          ((await full.page(server, "/log/site/")) as { records: unknown[] }).records.length === 2 * entries
        );
      },
      120_000,
    );
  printLine(
    `Two new servers had ${entries} entries after ${((performance.now() - startedAt) / 1_000).toFixed(0)} s.`,
  );
  for (let nth = 0; nth < WARM_UP; nth++) for (const rig of rigs) await deploy(rig, -nth - 1);
  await pause(60_000); // A server trims no log in its first minute.
  const before = rigs.map(serverSecondsOf);
  const runs = rigs.map(() => [] as Awaited<ReturnType<typeof deploy>>[]);
  for (let nth = 0; nth < DEPLOYMENTS; nth++)
    for (const [at, rig] of rigs.entries()) runs[at]!.push(await deploy(rig, nth));
  const servers = rigs.map((rig, at) => (serverSecondsOf(rig) - before[at]!) / DEPLOYMENTS);
  const meanOf = (field: "cpu" | "seconds") =>
    runs.map((each) => sum(each.map((run) => run[field])) / DEPLOYMENTS);
  await pause(15_000);
  const idle = await Promise.all(rigs.map(countIdleBytes));
  const rows = {
    "CPU time of the servers per deployment (ms)": servers.map((each) => each * 1_000),
    "CPU time of the client per deployment (ms)": meanOf("cpu").map((each) => each * 1_000),
    "Time per deployment (ms)": meanOf("seconds").map((each) => each * 1_000),
    "Idle traffic of a server (B/s)": idle.map((each) => each / idleSeconds / SERVERS.length),
    "Memory of a server (MiB)": rigs.map((rig) => memoryMiBOf(rig.pidOf(2), "VmRSS")),
  };
  printLine(`| Measurement | Short log | ${entries} entries | Ratio |\n| --- | --- | --- | --- |`);
  for (const [name, [short = 0, long = 0]] of Object.entries(rows))
    printLine(`| ${name} | ${short.toFixed(0)} | ${long.toFixed(0)} | ${(long / short).toFixed(2)} |`);
} finally {
  await Promise.all(rigs.map((rig) => rig.close()));
}
