/**
 * Checks whether other servers have a newer version than the one on which a change is about to be based.
 *
 * A server is behind if it was down or its check hook rejected a version. A change based on its copy would undo the
 * newer version on all other servers.
 */
import { setTimeout } from "node:timers/promises";
import type { Address, ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import {
  isJsonObject,
  type JsonPage,
  stringFieldOf,
} from "../../../../kernel/boundary/status/status-page-parser.ts";
import type { ReadResult } from "../../../../kernel/client/read/reader.ts";
import { createStatusClient } from "../cluster/status-client.ts";
import { isNewerServedVersion, type ServedVersion } from "../read/served-version.ts";

type Origin = Extract<ReadResult, { ok: true }>["origin"];

/** Maximum number of peers to query. A small sample is enough, because few servers are behind at the same time. */
const QUERIED_PEERS_MAX = 8;
/** Stop waiting for unresponsive peers after this time, provided that half of the peers have responded or failed. */
const PEER_WAIT_MS = 500;

/** Returns the address of a peer that has a newer version, or null if none of the queried peers has one. */
export async function findServerWithNewerVersion(
  path: VPath,
  image: ImageId,
  { timestamp, address: from }: Pick<Origin, "timestamp" | "address">,
  port: number,
): Promise<Address | null> {
  const { get, resolve } = createStatusClient(port);
  const baseVersion = { image, signed: timestamp ?? 0 };
  const queryPeer = async (name: string): Promise<Address | null> => {
    const [address] = await resolve(name);
    if (address === undefined) return null;
    const peerVersion = versionIn(await get(address, `/overview/?path=${encodeURIComponent(path)}`), path);
    return peerVersion !== null && isNewerServedVersion(peerVersion, baseVersion) ? address : null;
  };
  const timer = new AbortController();
  const minimumWait = setTimeout(PEER_WAIT_MS, null, { signal: timer.signal }).catch(() => null);
  const requests = addressesIn(await get(from, "/peers/"))
    .slice(0, QUERIED_PEERS_MAX)
    .map(queryPeer);
  const cutoff = Promise.all([minimumWait, waitForHalf(requests)]).then(() => null);
  const responses = await Promise.all(requests.map((each) => Promise.race([each, cutoff])));
  timer.abort();
  return responses.find((address) => address !== null) ?? null;
}

/**
 * Resolves once half of the requests have settled, which adapts the wait to a busy machine or slow link. Each request
 * has its own timeout.
 */
function waitForHalf(requests: readonly Promise<unknown>[]): Promise<void> {
  return new Promise((done) => {
    let count = 0;
    const onSettled = (): void => {
      if (2 * ++count >= requests.length) done();
    };
    for (const each of requests) each.then(onSettled, onSettled);
  });
}

function addressesIn(peers: JsonPage | null): readonly string[] {
  return Object.values(peers ?? {}).flatMap((peer) =>
    isJsonObject(peer) ? (stringFieldOf(peer, "addr") ?? []) : [],
  );
}

function versionIn(page: JsonPage | null, path: VPath): ServedVersion | null {
  const paths = page?.["paths"];
  const version = isJsonObject(paths) ? paths[path] : null;
  const image = isJsonObject(version) ? stringFieldOf(version, "image") : null;
  if (!isJsonObject(version) || image === null) return null;
  return { image: image as ImageId, signed: Date.parse(stringFieldOf(version, "timestamp") ?? "") };
}
