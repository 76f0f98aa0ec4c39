/**
 * The workload of a chaos run: clients that continuously upload to random servers, and record which servers confirm
 * each upload.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { randomBelow, chance, keyedPrng, type Prng, sample } from "../../../kernel/core/base/prng.ts";
import { CLIENT_PROGRAM } from "../../support/rig/server-config.ts";
import { computeTreeImageId } from "../rig/disk-inspection.ts";
import type { ChaosChecker, TrackedUpload } from "./disk-checker.ts";
import type { ChaosNetwork } from "./network.ts";
import { SERVERS, type ServerNumber } from "./fault-schedule.ts";

const NAMES = Array.from({ length: 12 }, (_, at) => `dir-${at}`);
export const PATHS = NAMES.map((name) => `/site/${name}`);
const SIZES = [0, 1, 500, 20_000, 32_768, 65_537, 200_000]; // File sizes up to a few blocks.
const CONCURRENT_UPLOADS_MAX = 12;
const DEADLINE = "25s";
/**
 * Maximum value for `--confirm`. Only direct confirmations count, because a listed attacker can forge receipts in
 * gossip.
 */
const CONFIRMED_MAX = 3;

export class UploadWorkload {
  readonly #directory: string;
  readonly #network: ChaosNetwork;
  readonly #checker: ChaosChecker;
  readonly #keyFile: string;
  readonly #prng: Prng;
  /** The source directory of the first upload to each path. */
  readonly firstTrees = new Map<string, string>();
  readonly startTimes: number[] = [];
  /** Completion times of the uploads that at least one server confirmed. */
  readonly confirmedTimes: number[] = [];
  readonly #clients = new Set<ChildProcess>();
  #running = 0;
  #nth = 0;

  constructor(directory: string, lines: ChaosNetwork, checker: ChaosChecker, keyFile: string, seed: number) {
    this.#directory = join(directory, "sources");
    this.#network = lines;
    this.#checker = checker;
    this.#keyFile = keyFile;
    this.#prng = keyedPrng(seed, "uploads");
    mkdirSync(this.#directory);
  }

  /** Starts one random upload, or sometimes two concurrent uploads to the same path. */
  startRandomUploads(): void {
    const [path = ""] = sample(this.#prng, PATHS, 1);
    const twice = chance(this.#prng, 1, 6);
    for (let left = twice ? 2 : 1; left > 0 && this.#running < CONCURRENT_UPLOADS_MAX; left--) {
      const count = 1 + randomBelow(this.#prng, 3);
      const confirm = String(1 + randomBelow(this.#prng, CONFIRMED_MAX));
      void this.upload(path, sample(this.#prng, SERVERS, count), confirm);
    }
  }

  /** Uploads a new tree, and returns the client's exit status and the image ID. */
  async upload(
    path: string,
    to: readonly ServerNumber[],
    confirm: string,
  ): Promise<{ status: number | null; image: string }> {
    this.#running += 1;
    const tree = this.#createTree(path);
    const upload: TrackedUpload = {
      path,
      image: computeTreeImageId(tree),
      from: Date.now(),
      to: Number.POSITIVE_INFINITY,
      accepted: false,
      received: new Map(),
    };
    this.#checker.addUpload(upload);
    this.startTimes.push(upload.from);
    const args = [
      "--port",
      String(this.#network.port),
      "sync",
      "-i",
      this.#keyFile,
      "--json",
      "-t",
      DEADLINE,
    ];
    args.push("--confirm", confirm);
    const hosts = to.map((each) => this.#network.addressOf(each));
    const child = spawn(
      process.execPath,
      [CLIENT_PROGRAM, ...args, "--replace", `${tree}:${path}`, ...hosts],
      {
        stdio: ["ignore", "pipe", "ignore"],
      },
    );
    this.#clients.add(child);
    let partialLine = "";
    child.stdout.on("data", (bytes: Buffer) => {
      const lines = (partialLine + bytes.toString()).split("\n");
      partialLine = lines.pop() ?? "";
      for (const line of lines) recordClientEvent(this.#network, upload, line);
    });
    const status = await new Promise<number | null>((done) => child.once("close", done));
    this.#clients.delete(child);
    upload.to = Math.min(upload.to, Date.now());
    if (upload.received.size > 0) this.confirmedTimes.push(Date.now());
    this.#running -= 1;
    if (tree !== this.firstTrees.get(path)) rmSync(tree, { recursive: true });
    return { status, image: upload.image };
  }

  /** Kills all clients without waiting for them to exit. */
  kill(): void {
    for (const each of this.#clients) each.kill("SIGKILL");
  }

  get running(): number {
    return this.#running;
  }

  /** Creates a unique source tree that shares many of its files with earlier trees for the same path. */
  #createTree(path: string): string {
    const tree = join(this.#directory, String(++this.#nth));
    mkdirSync(join(tree, "in"), { recursive: true });
    writeFileSync(join(tree, "number"), String(this.#nth));
    for (const at of [1, 2, 3, 4]) {
      const version = chance(this.#prng, 1, 2) ? this.#nth : 0;
      const size = SIZES[version === 0 ? at : randomBelow(this.#prng, SIZES.length)] ?? 0;
      const line = `${path} ${at} ${version}\n`;
      writeFileSync(
        join(tree, at % 2 === 0 ? `in/${at}` : String(at)),
        line.repeat(Math.ceil(size / line.length)).slice(0, size),
      );
    }
    if (!this.firstTrees.has(path)) this.firstTrees.set(path, tree);
    return tree;
  }
}

function recordClientEvent(network: ChaosNetwork, upload: TrackedUpload, line: string): void {
  const event = JSON.parse(line) as { readonly type: string; readonly host?: string };
  if (event.type === "accepted") {
    upload.accepted = true;
    upload.to = Math.min(upload.to, Date.now());
  }
  if (event.type !== "confirmed") return;
  const server = SERVERS.find((each) => event.host?.startsWith(`${network.addressOf(each)}:`));
  if (server === undefined) throw new Error(`confirmed by ${event.host}, which is not a server`);
  if (!upload.received.has(server)) upload.received.set(server, Date.now());
}
