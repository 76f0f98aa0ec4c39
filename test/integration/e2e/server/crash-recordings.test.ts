/**
 * Replays recordings of real servers in the simulator. The recording in a user's bug report must reproduce the crash
 * without leaking file contents or keys.
 */
import { execFile } from "node:child_process";
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { inflateRawSync } from "node:zlib";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, test } from "vitest";
import { parseRecording } from "../../../../sim/cli/commands/replay-recording.ts";
import { build } from "../../../support/ensure-built.ts";
import { buildMutantServer } from "../../recording/mutant-server.ts";
import { type ProcessResult, until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

const ROOT = fileURLToPath(new URL("../../../..", import.meta.url));
const MUTANT = "accepted_before_stored";
const CONTENT = "the content of a file, which no recording has";
let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.96");
});
afterAll(() => rig.close());

function recordingsOf(server: number): readonly string[] {
  const directory = rig.path(`server-${server}`, "db/recordings");
  return readdirSync(directory)
    .toSorted()
    .map((name) => join(directory, name));
}

function runSimulator(...args: readonly string[]): Promise<ProcessResult> {
  return new Promise((done) => {
    execFile(
      process.execPath,
      [join(ROOT, "node_modules/tsx/dist/cli.mjs"), join(ROOT, "sim/start.ts"), ...args],
      { cwd: rig.path() },
      (error, stdout, stderr) => done({ status: error === null ? 0 : Number(error.code), stdout, stderr }),
    );
  });
}

/** Returns the raw public key, which is the last 32 bytes of the OpenSSH key blob. */
function publicKeyOf({ publicKey }: ClusterRig): Buffer {
  return Buffer.from(publicKey.split(" ")[1] ?? "", "base64").subarray(-32);
}

function createSource(name: string): string {
  const directory = rig.path(name);
  mkdirSync(directory);
  writeFileSync(join(directory, "file"), CONTENT.repeat(2_000));
  return directory;
}

/**
 * Returns the decompressed contents of a recording as text. The format has no other compression, so names appear
 * literally.
 */
function contentOf(file: string): string {
  return parseRecording(readFileSync(file))
    .parts.map((part) => inflateRawSync(part).toString("latin1"))
    .join("\n");
}

function expectNoSecrets(content: string): void {
  expect(content).not.toContain(CONTENT.slice(0, 20));
  for (const line of readFileSync(rig.keyFile, "utf8")
    .split("\n")
    .filter((each) => each !== ""))
    expect(content).not.toContain(line);
  expect(content).not.toContain(publicKeyOf(rig).toString("latin1"));
  expect(content).not.toContain(publicKeyOf(rig).toString("hex"));
}

test("a crashed server writes a recording that reproduces the same crash on another machine", async () => {
  const mutantServer = await buildMutantServer(rig.path("planted"), MUTANT);
  for (const each of [1, 2, 3]) rig.configure(each, [1, 2, 3]);
  await Promise.all([rig.start(1), rig.start(2)]);
  await rig.startUnder(["sh", "-c", `node=$1; shift 2; exec "$node" ${mutantServer} "$@"`, "sh"], 3);
  // Do not wait for these clients: their behaviour after a server crash is not under test here.
  const clients = [1, 3].map((server) =>
    rig.spawnClient(
      rig.signed(
        "sync",
        "--replace",
        `${createSource(`from-${server}`)}:/site/to-${server}`,
        rig.addressOf(server),
      ),
    ),
  );
  await until("server 3 crashes", () => rig.logOf(3).includes('"crashed"'));
  for (const client of clients) client.kill("SIGKILL");
  expect(await rig.stop(3)).toBe(70);

  const [file = ""] = recordingsOf(3);
  expect(statSync(file).mode & 0o777).toBe(0o600);
  expect(rig.logOf(3)).toContain(file);
  const elsewhere = rig.path("report");
  copyFileSync(file, elsewhere);
  rmSync(rig.path("server-3"), { recursive: true });

  const bug = /"error":"(invariant broken: [^"]+)"/.exec(rig.logOf(3))?.[1] ?? "no bug in the log";
  expect(parseRecording(readFileSync(elsewhere)).header["failure"]).toContain(bug);
  const page = rig.path("page.html");
  const withMutant = await runSimulator("replay", elsewhere, "--mutant", MUTANT, "--html", page);
  expect(withMutant).toMatchObject({ status: 1 });
  expect(withMutant.stdout).toContain(`The server crashed with the same error: ${bug}`);
  expect(withMutant.stdout).toContain("client 127.0.0.1 sends ReplaceDir to n3");
  expect(withMutant.stdout).toMatch(/n3 accepts \/site\/to-[13]\n[^]* Invariant violated: machine_failed /);
  expect(withMutant.stdout).not.toContain("diverges");
  expect(readFileSync(page, "utf8")).toContain('id="recording"');

  const withoutMutant = await runSimulator("replay", elsewhere);
  expect(withoutMutant).toMatchObject({ status: 2 });
  expect(withoutMutant.stdout).toContain(`The server crashed with: ${bug}\nThe current code does not fail.`);

  const content = contentOf(elsewhere);
  expect(content).toContain("/site/to-");
  expectNoSecrets(content);
});

test("writes a recording on SIGUSR2 and keeps only the newest three", async () => {
  const before = existsSync(rig.path("server-1/db/recordings")) ? recordingsOf(1) : [];
  expect(before).toEqual([]);
  const written = (): number => rig.logOf(1).split('"event":"recorded"').length - 1;
  for (let count = 1; count <= 4; count++) {
    process.kill(rig.pidOf(1), "SIGUSR2");
    await until("the recording is written", () => written() === count);
  }
  const recordings = recordingsOf(1);
  expect(recordings.length).toBe(3);
  expect(recordings.every((file) => rig.logOf(1).includes(file))).toBe(true);
  expect(recordings.map((file) => statSync(file).mode & 0o777)).toEqual([0o600, 0o600, 0o600]);
  const replayed = await runSimulator("replay", recordings[2] ?? "");
  expect(replayed).toMatchObject({ status: 0 });
  expect(replayed.stdout).toContain("The server did not crash.");
});

test("keeps running when the recordings directory cannot be written", async () => {
  const directory = rig.path("server-2/db/recordings");
  writeFileSync(directory, "not a directory");
  process.kill(rig.pidOf(2), "SIGUSR2");
  await until("the error is logged", () => rig.logOf(2).includes(`${directory} cannot be written`));
  expect(await rig.page(2)).toMatchObject({ hostname: "n2" });
});

test("--record captures a run without secrets, and refuses to overwrite a file that is not a recording", async () => {
  rig.configure(4, [4]);
  const file = rig.path("run");
  await rig.start(4, "--record", file);
  await rig.sync("--replace", `${createSource("three")}:/site/three`, rig.addressOf(4));
  expect(await rig.stop(4)).toBe(0);
  expect(contentOf(file)).toContain("/site/three");
  expectNoSecrets(contentOf(file));

  const notes = rig.path("notes");
  writeFileSync(notes, "mine");
  await rig.start(4, "--record", notes);
  await expect.poll(() => rig.logOf(4)).toContain(`${notes} exists and is not a recording`);
  expect(readFileSync(notes, "utf8")).toBe("mine");
});

test("the simulator replays the run that --record captured", async () => {
  expect(await runSimulator("replay", rig.path("run"))).toMatchObject({ status: 0 });
});
