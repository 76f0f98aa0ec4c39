/**
 * Measures the cost of durability by uploading many single-file images to one server.
 *
 *   npx tsx test/bench/durable.ts [IMAGES]
 *
 * The baseline is the minimum disk work for the same number of files: write a temporary file, fsync it, rename it and
 * fsync its directory. Both run with 1 to 8 threads. The script prints its results and asserts nothing.
 */
import { spawn } from "node:child_process";
import { closeSync, fsyncSync, mkdirSync, openSync, readFileSync, renameSync, writeSync } from "node:fs";
import { join } from "node:path";
import { Worker } from "node:worker_threads";
import { build } from "../support/ensure-built.ts";
import { type ProcessResult } from "../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../support/rig/cluster-rig.ts";

const [imagesArgument = "200"] = process.argv.slice(2);
if (!/^[1-9][0-9]{0,4}$/.test(imagesArgument)) {
  process.stderr.write(`bench: ${imagesArgument} is not a number of images from 1 to 99999\n`);
  process.exit(64);
}
const images = Number(imagesArgument);
const THREADS = [1, 2, 4, 8];
const printLine = (text: string): void => void process.stdout.write(`${text}\n`);

/** Durably creates the numbered files from `first` up to `end`. Workers run this function from its source text. */
function makeDurable(directory: string, first: number, end: number): void {
  mkdirSync(directory, { recursive: true });
  const dir = openSync(directory, "r");
  for (let at = first; at < end; at++) {
    const temporaryPath = join(directory, `.tmp.${at}`);
    const file = openSync(temporaryPath, "wx");
    writeSync(file, `content ${at}`);
    fsyncSync(file);
    closeSync(file);
    renameSync(temporaryPath, join(directory, String(at)));
    fsyncSync(dir);
  }
  closeSync(dir);
}

const WORKER = `
const { closeSync, fsyncSync, mkdirSync, openSync, renameSync, writeSync } = require("node:fs");
const { join } = require("node:path");
const { workerData } = require("node:worker_threads");
(${makeDurable.toString()})(workerData.directory, workerData.first, workerData.end);
`;

/** Returns the seconds that `threads` workers need to durably write one file per image, each in its own directory. */
async function timeDiskBaseline(directory: string, threads: number): Promise<number> {
  const before = performance.now();
  const each = Math.ceil(images / threads);
  await Promise.all(
    Array.from({ length: threads }, (_, nth) => {
      const workerData = {
        directory: join(directory, `limit-${threads}-${nth}`),
        first: nth * each,
        end: Math.min(images, (nth + 1) * each),
      };
      const worker = new Worker(WORKER, { eval: true, workerData });
      return new Promise((done, fail) => worker.once("exit", done).once("error", fail));
    }),
  );
  return (performance.now() - before) / 1_000;
}

/** Returns the seconds that one client command needs to upload all images. */
async function timeUploads(rig: ClusterRig, name: string): Promise<number> {
  const args = Array.from({ length: images }, (_, at) => {
    const source = writeFileTree(rig.path(`source-${at}`), { file: `content ${at}` });
    return ["--append", `${source}:/site/${name}-${at}`];
  });
  const before = performance.now();
  const sent: ProcessResult = await rig.sync(...args.flat(), rig.addressOf(1));
  if (sent.status !== 0) throw new Error(sent.stderr);
  return (performance.now() - before) / 1_000;
}

/**
 * Counts a process's fsync, fdatasync and syncfs calls while `during` runs. Returns null if strace is not installed.
 */
async function countSyncCalls(
  pid: number,
  file: string,
  during: () => Promise<unknown>,
): Promise<number | null> {
  const args = ["-f", "-qq", "-p", String(pid), "-e", "trace=fsync,fdatasync,syncfs", "-o", file];
  const strace = spawn("strace", args, { stdio: ["ignore", "ignore", "inherit"] });
  const isStraceMissing = new Promise<boolean>((done) => {
    strace.once("error", () => done(true));
    strace.once("spawn", () => setTimeout(() => done(false), 1_000));
  });
  if (await isStraceMissing) {
    printLine("strace is not installed, so syncs are not counted (apt-get install strace)");
    return null;
  }
  const ended = new Promise((done) => strace.once("close", done));
  await during();
  strace.kill("SIGINT");
  await ended;
  return readFileSync(file, "utf8").match(/ (fsync|fdatasync|syncfs)\(/g)?.length ?? 0;
}

await build();
const rig = await ClusterRig.create("127.0.98");
try {
  printLine(`${images} images of one file`);
  printLine("| threads | uploads: s | per second | disk alone: s | ratio |");
  for (const threads of THREADS) {
    const disk = await timeDiskBaseline(rig.directory, threads);
    rig.configure(1, [1]);
    await rig.start(1, "--disk-threads", String(threads));
    const seconds = await timeUploads(rig, `t${threads}`);
    await rig.stop(1);
    const row = [threads, seconds.toFixed(2), (images / seconds).toFixed(0), disk.toFixed(2)];
    printLine(`| ${[...row, (seconds / disk).toFixed(1)].join(" | ")} |`);
  }
  await rig.start(1);
  const syncs = await countSyncCalls(rig.pidOf(1), rig.path("strace"), () => timeUploads(rig, "counted"));
  if (syncs !== null) printLine(`syncs per image: ${(syncs / images).toFixed(1)}`);
  await rig.stop(1);
} finally {
  await rig.close();
}
