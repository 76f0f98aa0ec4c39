/**
 * Simulated attacker for chaos runs: a host without a key that targets the testbed's servers.
 *
 * It reads lines `ATTACK SERVER-ADDRESS MILLISECONDS` from stdin, runs each attack, and prints the result as a line of
 * JSON. It remembers the signed uploads that it sees in listings, so that it can replay them much later.
 *
 * Each attack must collect evidence that it reached the server: the server's counters of refused datagrams, its
 * responses, or connections that it closed. A server whose status page is unavailable before or after the attack counts
 * as "away".
 *
 *     hostile.ts OWN-ADDRESS PORT
 */
import { randomBytes, randomInt } from "node:crypto";
import type { Socket } from "node:net";
import { createInterface } from "node:readline";
import type { AttackResult } from "./attack-results.ts";
import { ATTACKS, type AttackKind } from "./fault-schedule.ts";
import type { DecodedFields } from "../../support/rig/raw-protocol/cbor.ts";
import { baseDirs, RawGossipSocket, forgedMessages } from "../../support/rig/raw-protocol/gossip-socket.ts";
import {
  dialRawSocket,
  forgedIndexResponse,
  RawConnection,
  type RawReply,
  type SignedUpload,
} from "../../support/rig/raw-protocol/connection.ts";
import { pause } from "../../support/rig/child-processes.ts";

const [ownAddress = "", portText = ""] = process.argv.slice(2);
const port = Number(portText);
const BASE = "/site";
const PAUSE_MS = 20;
const SOCKETS = 200;
const CAPTURED_MAX = 2_000;
const PAGE_TIMEOUT_MS = 5_000;

/** The number of attempts in an attack, and the evidence by kind that they reached the server. */
type AttackEvidence = { readonly tries: number; readonly seen: Readonly<Record<string, number>> };
type StatusPage = {
  readonly datagrams_refused: { readonly unlisted: number; readonly undecodable: number };
};

const captured = new Map<string, SignedUpload>();
const datagrams = await RawGossipSocket.from(ownAddress, port);
/** Returns the machine ID of a random real server. */
const randomServerId = () => String(randomInt(1, 6)).padStart(32, "0");

/**
 * The attacker's own machine ID. A server accepts only one ID per address, and ignores gossip from this address under
 * any other.
 */
const OWN_MACHINE_ID = "ee".repeat(16);

const running = new Set<Promise<void>>();
for await (const line of createInterface({ input: process.stdin })) {
  const [attack, target = "", forText = ""] = line.split(" ");
  const known = ATTACKS.find((each) => each === attack);
  if (known === undefined) throw new Error(`no such attack: ${line}`);
  // Attacks run concurrently, each until its deadline.
  const one = runAndClassify(known, target, performance.now() + Number(forText)).then((result) => {
    running.delete(one);
    process.stdout.write(`${JSON.stringify(result)}\n`);
  });
  running.add(one);
}
await Promise.all(running);
process.exit(0);

async function runAndClassify(attack: AttackKind, target: string, until: number): Promise<AttackResult> {
  const none = { attack, target, begun: Date.now(), tries: 0, seen: {} };
  const before = await fetchStatus(target);
  if (before === null) return { ...none, outcome: "away", how: "status page unavailable before the attack" };
  const sent = await runAttack(attack, target, until).catch((error: unknown) =>
    error instanceof Error ? error : new Error(String(error)),
  );
  const after = await fetchStatus(target);
  if (after === null) return { ...none, outcome: "away", how: "status page unavailable after the attack" };
  if (sent instanceof Error) {
    if (isUnreachable(sent)) return { ...none, outcome: "away", how: sent.message };
    // The server is up and rejected or reset the connection, which proves that the attack reached it.
    if (isConnectionRejected(sent))
      return { ...none, tries: 1, seen: { ended: 1 }, outcome: "reached", how: sent.message };
    return { ...none, outcome: "missed", how: sent.stack ?? sent.message };
  }
  const refused = {
    unlisted: after.datagrams_refused.unlisted - before.datagrams_refused.unlisted,
    undecodable: after.datagrams_refused.undecodable - before.datagrams_refused.undecodable,
  };
  if (refused.unlisted < 0 || refused.undecodable < 0)
    return { ...none, outcome: "away", how: "the server restarted during the attack" };
  const usesDatagrams = attack === "garbage" || attack === "forged_gossip";
  const seen = usesDatagrams ? { ...sent.seen, ...refused } : sent.seen;
  const reached = sent.tries > 0 && Object.values(seen).some((count) => count > 0);
  return { ...none, tries: sent.tries, seen, outcome: reached ? "reached" : "missed", how: "" };
}

async function runAttack(attack: AttackKind, target: string, until: number): Promise<AttackEvidence> {
  switch (attack) {
    case "garbage": {
      let tries = 0;
      for (; performance.now() < until; tries++) {
        await datagrams.send(target, randomBytes(1 + Math.floor(Math.random() * 1_400)));
        await pause(2);
      }
      return { tries, seen: {} };
    }
    case "forged_gossip":
      return forgeGossip(target, until);
    case "false_blocks":
      return serveFalseBlocks(target, until);
    case "replay":
      return replay(target, until);
    default:
      return holdConnectionsOpen(target, until);
  }
}

/**
 * Sends forged gossip about every known upload, under the attacker's own ID and under the IDs of real servers, which
 * must be ignored.
 *
 * A server counts the datagrams of an unlisted host as refused. For a listed host, the evidence is that the fake
 * machine appears among its peers.
 */
async function forgeGossip(target: string, until: number): Promise<AttackEvidence> {
  await captureUploads(target);
  let tries = 0;
  while (performance.now() < until && captured.size > 0) {
    for (const { path, image } of captured.values()) {
      const forged = forgedMessages(path, image);
      for (const message of forged) {
        await datagrams.sendGossip(target, OWN_MACHINE_ID, message);
        await datagrams.sendGossip(target, randomServerId(), message);
      }
      tries += 2 * forged.length;
      await pause(PAUSE_MS);
      if (performance.now() > until) break;
    }
  }
  for (let left = 3; left > 0; left--, tries++) {
    await datagrams.sendGossip(target, OWN_MACHINE_ID, baseDirs());
    await pause(PAUSE_MS);
  }
  const peers = await fetchPage(target, "/peers/");
  return { tries, seen: { believed: peers?.includes(OWN_MACHINE_ID) === true ? 1 : 0 } };
}

/**
 * Announces every known image and one that does not exist, then responds to index and block requests with bogus data.
 */
async function serveFalseBlocks(target: string, until: number): Promise<AttackEvidence> {
  await captureUploads(target);
  const liar = await RawConnection.to(target, port, falseReply);
  const images = [...captured.values()].map(({ image }) => image);
  for (const image of [...images, randomBytes(32).toString("hex")]) liar.announce(image);
  const heard = await liar.barrier();
  await pause(Math.max(0, until - performance.now()));
  const asked = liar.requests.length;
  liar.close();
  return { tries: images.length + 1, seen: { [heard ?? "unheard"]: heard === null ? 0 : 1, asked } };
}

function falseReply(type: string, fields: DecodedFields): RawReply {
  if (type === "GetIndex") return forgedIndexResponse(fields);
  return type === "GetBlock" ? { data: randomBytes(32_768) } : null;
}

/** Replays every upload seen so far, and sends one with an invalid signature. */
async function replay(target: string, until: number): Promise<AttackEvidence> {
  await captureUploads(target);
  const link = await RawConnection.to(target, port);
  const unsigned: SignedUpload = {
    path: `${BASE}/unsigned`,
    image: randomBytes(32).toString("hex"),
    timestamp: Date.now(),
    signatures: [randomBytes(64)],
  };
  let [tries, refused, known] = [0, 0, 0];
  for (const upload of [unsigned, ...captured.values()]) {
    if (performance.now() > until || link.closed) break;
    for (const type of ["ReplaceDir", "AppendDir"] as const) {
      tries += 1;
      const response = await link.offer(type, upload);
      if (response === "accepted") known += 1;
      else if (response !== null && response !== "error") refused += 1;
    }
  }
  const ended = link.closed ? 1 : 0;
  link.close();
  return { tries, seen: { refused, known, ended } };
}

/**
 * Opens many connections with an unfinished HTTP header. At the deadline it completes the headers, and counts the
 * closed and the answered connections.
 */
async function holdConnectionsOpen(target: string, until: number): Promise<AttackEvidence> {
  const partialHeader = "GET / HTTP/1.1\r\nHost: x\r\nX-Slow: ";
  const answered = new Set<Socket>();
  const sockets = await Promise.all(
    Array.from({ length: SOCKETS }, async () => {
      const socket = await dialRawSocket(target, port, partialHeader);
      socket.once("data", () => answered.add(socket));
      return socket;
    }),
  );
  await pause(Math.max(0, until - performance.now()));
  const ended = sockets.filter((socket) => socket.closed && socket.bytesWritten > 0).length;
  for (const socket of sockets) if (!socket.closed) socket.write("x\r\n\r\n");
  const late = performance.now() + PAGE_TIMEOUT_MS;
  while (ended + answered.size === 0 && performance.now() < late) await pause(PAUSE_MS);
  for (const socket of sockets) socket.destroy();
  return { tries: SOCKETS, seen: { ended, answered: answered.size } };
}

async function captureUploads(target: string): Promise<void> {
  const link = await RawConnection.to(target, port);
  const uploads = await link.listing(BASE);
  link.close();
  if (captured.size <= CAPTURED_MAX)
    for (const each of uploads) captured.set(`${each.path} ${each.image}`, each);
}

async function fetchStatus(target: string): Promise<StatusPage | null> {
  const text = await fetchPage(target, "/status/");
  return text === null ? null : (JSON.parse(text) as StatusPage);
}

/** Fetches a status page as text. Returns null if the page is unavailable. */
async function fetchPage(target: string, path: string): Promise<string | null> {
  try {
    const signal = AbortSignal.timeout(PAGE_TIMEOUT_MS);
    const response = await fetch(`http://${target}:${port}${path}`, { signal });
    return response.ok ? await response.text() : null;
  } catch {
    return null; // Any error counts as an unavailable server.
  }
}

function codeOf(error: Error): string {
  return "code" in error ? String(error.code) : "";
}

function isUnreachable(error: Error): boolean {
  return ["ECONNREFUSED", "EHOSTUNREACH", "ENETUNREACH", "ETIMEDOUT"].includes(codeOf(error));
}

function isConnectionRejected(error: Error): boolean {
  return codeOf(error) === "ECONNRESET" || error.message.startsWith("Unexpected server response");
}
