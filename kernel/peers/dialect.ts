/**
 * Which listed servers run our program, as their status pages show. A server of 0.6.12 ends at an image with a file whose path is
 * not UTF-8, and again at each start. So such an image is taken only after all listed servers have shown that they are ours, and
 * its index is given only to those that have. A server may go back to 0.6.12: each connection from or to its machine that begins or
 * ends is a reason to ask it again.
 *
 * 0.6.12 ends because it cannot encode such a path as the hint of a block request.
 */
import { type Address, type ConnId, type MonoMs, type VPath, hostOf } from "../ids.ts";
import { operation } from "../operations.ts";
import { isOfOurs, pageOf } from "../page.ts";
import { compareText } from "../text.ts";
import type { NodeState } from "../node/state.ts";

const ASKED_MAX = 32;
const AGAIN_MS = 1_000;
/** An answer counts so long at least: else clients that connect from there all the time would keep each image out. */
const FRESH_MS = 5_000;
/** Answers of servers that are in no list; beyond that all of them are asked anew. */
const UNLISTED_MAX = 256;

/** Whether every listed server can hold names of any bytes. */
export function allTakeBytes(node: NodeState): boolean {
  for (const address of node.gossip.view.listed.keys()) if (!isShown(node, address)) return false;
  return true;
}

/** The listed servers that have not shown that they are ours, sorted. */
function unshown(node: NodeState): readonly Address[] {
  return [...node.gossip.view.listed.keys()]
    .filter((address) => !isShown(node, address))
    .toSorted(compareText);
}

function isShown(node: NodeState, address: Address): boolean {
  if (isOwn(node, address)) return true;
  const dialect = node.peers.dialects.get(address);
  if (dialect?.isOurs !== true) return false;
  return dialect.askedAt >= dialect.doubtedAt || node.life.clock.mono - dialect.askedAt < FRESH_MS;
}

/** A connection with a program on that machine has begun or ended: another program may be the server there now. */
export function doubtDialects({ peers: { dialects }, now }: NodeState, place: Address | undefined): void {
  if (dialects.size === 0 || place === undefined) return;
  const host = hostOf(place);
  for (const [address, dialect] of dialects) if (hostOf(address) === host) dialect.doubtedAt = now.mono;
}

/** A packet of a listed server says no more that it speaks features: 0.6.12 has taken its place, or all are switched off. */
export function forgetDialect({ peers: { dialects } }: NodeState, address: Address): void {
  dialects.delete(address);
}

function isOwn({ peers, gossip }: NodeState, address: Address): boolean {
  return peers.ownAddresses.has(address) || gossip.view.selfTold.has(address);
}

/** An image has such a name: asks those that have not shown what they are. */
export function askDialects(node: NodeState): void {
  for (const address of unshown(node)) askDialect(node, address);
}

function askDialect(node: NodeState, address: Address): void {
  const before = node.peers.dialects.get(address);
  if (before?.isAsked === true || (before !== undefined && node.now.mono - before.askedAt < AGAIN_MS)) return;
  if ([...node.peers.dialects.values()].filter(({ isAsked }) => isAsked).length >= ASKED_MAX) return;
  if (before === undefined && node.peers.dialects.size >= node.gossip.view.listed.size + UNLISTED_MAX)
    forgetDialects(node);
  const { isOurs = null, doubtedAt = node.now.mono } = before ?? {};
  node.peers.dialects.set(address, { isOurs, askedAt: node.now.mono, isAsked: true, doubtedAt });
  node.out.push({
    kind: "http_get",
    op: operation(node.life.operations, { kind: "dialect", address }),
    address,
    path: "/status/",
  });
}

export function readDialect(node: NodeState, address: Address, body: Uint8Array | null): void {
  const dialect = node.peers.dialects.get(address);
  if (dialect === undefined) return;
  dialect.isAsked = false;
  const page = pageOf(body);
  if (page !== null) dialect.isOurs = isOfOurs(page);
  askDialects(node); // of a large cluster the next ones
}

/** Of those that are in no list, or not any more. */
export function forgetDialects({ peers: { dialects }, gossip: { view } }: NodeState): void {
  for (const address of dialects.keys()) if (!view.listed.has(address)) dialects.delete(address);
}

/**
 * Whether a server that asks for an index may get names of any bytes: it has shown since it connected that it is ours, so
 * that 0.6.12 is known that was put in its place. If not, it is asked, and its next question finds the answer. A server that
 * is in no list is asked at the port that all have.
 */
export function takesBytes(node: NodeState, conn: ConnId): boolean {
  const line = node.links.conns.get(conn);
  if (line === undefined) return false;
  const host = hostOf(line.address);
  const listed = [...node.gossip.view.listed.keys()].filter((address) => hostOf(address) === host);
  const places = listed.length > 0 ? listed : [`${host}:${node.config.port}` as Address];
  const open = places
    .filter((address) => !isOwn(node, address) && !hasShownSince(node, address, line.openedAt))
    .toSorted(compareText);
  for (const address of open) askDialect(node, address);
  return open.length === 0;
}

function hasShownSince({ peers: { dialects } }: NodeState, address: Address, at: MonoMs): boolean {
  const dialect = dialects.get(address);
  return dialect?.isOurs === true && dialect.askedAt >= at;
}

/** For the operator: why an image with such a name does not come. */
export function wordsOfNoText(node: NodeState, path: VPath, file: string): string {
  // The peer may have identified itself since the stage was refused.
  const [first = "a server listed in peers.txt", ...others] = unshown(node);
  const who = others.length === 0 ? first : `${first} and ${others.length} other servers`;
  const why = `the file name ${file} is not valid UTF-8, and ${who} may be running ciruela 0.6.12, which crashes on such names`;
  return `${path}: ${why}: rename the file in the source directory, or upgrade every server in peers.txt`;
}
