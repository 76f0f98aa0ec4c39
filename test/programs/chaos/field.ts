/**
 * Sets up and tears down the testbed of a chaos run: servers, network, uploading clients, checker and simulated
 * attackers.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { newKeyPair } from "../../../adapters/keys/pair.ts";
import { type Attacked, Attacks } from "./attacks.ts";
import { Judge } from "./judge.ts";
import { HOSTILE, Lines } from "./lines.ts";
import { FROM, type From, SERVERS } from "./plan.ts";
import { ChaosServer } from "./server.ts";
import type { Field } from "./trouble.ts";
import { Uploads } from "./uploads.ts";

/** The complete testbed. `busy` holds the last fault queued for each server. */
export type Whole = Field & {
  readonly attacks: Attacks;
  readonly uploads: Uploads;
  readonly busy: Map<number, Promise<void>>;
};

/** Destroys the testbed, including its disks and network namespaces, when a run is interrupted. */
let undo: () => Promise<void> = async () => undefined;
export function stopAll(): Promise<void> {
  return undo();
}

export async function makeField(
  folder: string,
  seed: number,
  blame: (what: string) => void,
  say: (what: string) => void,
): Promise<Whole> {
  const keys = newKeyPair("chaos");
  const keyFile = join(folder, "key");
  writeFileSync(keyFile, keys.private, { mode: 0o600 });
  const lines = new Lines();
  const judge = new Judge();
  const servers = SERVERS.map((number): ChaosServer => {
    const server: ChaosServer = new ChaosServer(number, lines, folder, keys.public, {
      onUnexpectedExit(what) {
        // A server may fail to start on a full disk. Any other unrequested exit is a violation.
        if (server.needsSweep) say(what);
        else blame(what);
        setTimeout(() => void server.start().catch((error: unknown) => blame(String(error))), 1_000);
      },
      onStopTimeout: blame,
    });
    return server;
  });
  const uploads = new Uploads(folder, lines, judge, keyFile, seed);
  const attacks = new Attacks();
  const attackers = FROM.map((from) => spawnHostile(from, lines, servers, attacks, blame));
  const [peer, stranger] = attackers;
  if (peer === undefined || stranger === undefined) throw new Error("both attackers must have been started");
  const killAll = (): void => {
    for (const each of attackers) each.kill("SIGKILL");
    uploads.kill();
    for (const each of servers) each.kill();
    lines.close();
  };
  // Leave no process or network namespace behind, however the harness exits.
  process.once("exit", killAll);
  undo = async () => {
    for (const each of attackers) each.removeAllListeners("exit").kill("SIGKILL");
    uploads.kill();
    await Promise.all(servers.map((each) => each.drop()));
    rmSync(folder, { recursive: true });
  };
  await Promise.all(servers.map((each) => each.start()));
  return { servers, network: lines, checker: judge, attackers: { peer, stranger }, attacks, uploads, busy: new Map() };
}

/** Starts an attacker process in its own network namespace, and records the results that it prints. */
function spawnHostile(
  from: From,
  lines: Lines,
  servers: readonly ChaosServer[],
  attacks: Attacks,
  blame: (what: string) => void,
): ChildProcess {
  const [command = "", ...first] = lines.namespacePrefix(HOSTILE[from]);
  const file = fileURLToPath(new URL("./hostile.ts", import.meta.url));
  const words = [...process.execArgv, file, lines.addressOf(HOSTILE[from]), String(lines.port)];
  const child = spawn(command, [...first, process.execPath, ...words], {
    stdio: ["pipe", "pipe", "inherit"],
    detached: true, // Keeps Ctrl-C in a terminal from reaching the child.
  });
  createInterface({ input: child.stdout }).on("line", (line) => {
    const told = JSON.parse(line) as Attacked;
    const server = servers.find(({ number }) => lines.addressOf(number) === told.target);
    const wrong = attacks.add(from, told, server?.upSince ?? 0);
    if (wrong !== null) blame(wrong);
  });
  child.once("exit", (status) => {
    if (status !== 0) blame(`the hostile ${from} has ended with ${status}`);
  });
  return child;
}

/** Waits for the running attacks to finish, then shuts down the servers. */
export async function close({ servers, attackers: hostile }: Whole): Promise<void> {
  await Promise.all(
    Object.values(hostile).map(async (each) => {
      const ended = once(each, "close");
      each.stdin?.end();
      await ended;
    }),
  );
  for (const each of servers) await each.close();
}
