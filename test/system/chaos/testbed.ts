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
import { newKeyPair } from "../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { type AttackResult, AttackTally } from "./attack-results.ts";
import { ChaosChecker } from "./disk-checker.ts";
import { ATTACKER_HOSTS, ChaosNetwork } from "./network.ts";
import { ATTACK_ORIGINS, type AttackOrigin, SERVERS } from "./fault-schedule.ts";
import { ChaosServer } from "./server.ts";
import type { FaultTargets } from "./fault-injector.ts";
import { UploadWorkload } from "./upload-workload.ts";

/** The complete testbed. `busy` holds the last fault queued for each server. */
export type ChaosTestbed = FaultTargets & {
  readonly attacks: AttackTally;
  readonly uploads: UploadWorkload;
  readonly busy: Map<number, Promise<void>>;
};

/** Destroys the testbed, including its disks and network namespaces, when a run is interrupted. */
let teardown: () => Promise<void> = async () => undefined;
export function abortTestbed(): Promise<void> {
  return teardown();
}

export async function createTestbed(
  directory: string,
  seed: number,
  reportViolation: (message: string) => void,
  log: (message: string) => void,
): Promise<ChaosTestbed> {
  const keys = newKeyPair("chaos");
  const keyFile = join(directory, "key");
  writeFileSync(keyFile, keys.private, { mode: 0o600 });
  const network = new ChaosNetwork();
  const checker = new ChaosChecker();
  const servers = SERVERS.map((number): ChaosServer => {
    const server: ChaosServer = new ChaosServer(number, network, directory, keys.public, {
      onUnexpectedExit(message) {
        // A server may fail to start on a full disk. Any other unrequested exit is a violation.
        if (server.needsSweep) log(message);
        else reportViolation(message);
        setTimeout(
          () => void server.start().catch((error: unknown) => reportViolation(String(error))),
          1_000,
        );
      },
      onStopTimeout: reportViolation,
    });
    return server;
  });
  const uploads = new UploadWorkload(directory, network, checker, keyFile, seed);
  const attacks = new AttackTally();
  const attackers = ATTACK_ORIGINS.map((origin) =>
    spawnAttacker(origin, network, servers, attacks, reportViolation),
  );
  const [peer, unlisted] = attackers;
  if (peer === undefined || unlisted === undefined) throw new Error("both attackers must have been started");
  const killAll = (): void => {
    for (const each of attackers) each.kill("SIGKILL");
    uploads.kill();
    for (const each of servers) each.kill();
    network.close();
  };
  // Leave no process or network namespace behind, however the harness exits.
  process.once("exit", killAll);
  teardown = async () => {
    for (const each of attackers) each.removeAllListeners("exit").kill("SIGKILL");
    uploads.kill();
    await Promise.all(servers.map((each) => each.drop()));
    rmSync(directory, { recursive: true });
  };
  await Promise.all(servers.map((each) => each.start()));
  return {
    servers,
    network,
    checker,
    attackers: { peer, stranger: unlisted },
    attacks,
    uploads,
    busy: new Map(),
  };
}

/** Starts an attacker process in its own network namespace, and records the results that it prints. */
function spawnAttacker(
  origin: AttackOrigin,
  network: ChaosNetwork,
  servers: readonly ChaosServer[],
  attacks: AttackTally,
  reportViolation: (message: string) => void,
): ChildProcess {
  const [command = "", ...first] = network.namespacePrefix(ATTACKER_HOSTS[origin]);
  const file = fileURLToPath(new URL("./hostile.ts", import.meta.url));
  const args = [...process.execArgv, file, network.addressOf(ATTACKER_HOSTS[origin]), String(network.port)];
  const child = spawn(command, [...first, process.execPath, ...args], {
    stdio: ["pipe", "pipe", "inherit"],
    detached: true, // Keeps Ctrl-C in a terminal from reaching the child.
  });
  createInterface({ input: child.stdout }).on("line", (line) => {
    const result = JSON.parse(line) as AttackResult;
    const server = servers.find(({ number }) => network.addressOf(number) === result.target);
    const violation = attacks.add(origin, result, server?.upSince ?? 0);
    if (violation !== null) reportViolation(violation);
  });
  child.once("exit", (status) => {
    if (status !== 0) reportViolation(`the hostile ${origin} exited with ${status}`);
  });
  return child;
}

/** Waits for the running attacks to finish, then shuts down the servers. */
export async function closeTestbed({ servers, attackers }: ChaosTestbed): Promise<void> {
  await Promise.all(
    Object.values(attackers).map(async (each) => {
      const ended = once(each, "close");
      each.stdin?.end();
      await ended;
    }),
  );
  for (const each of servers) await each.close();
}
