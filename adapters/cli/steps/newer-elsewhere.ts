/**
 * Checks whether other servers have a newer version than the one on which a change is about to be based.
 *
 * A server is behind if it was down or its check hook rejected a version. A change based on its copy would undo the
 * newer version on all other servers.
 */
import { setTimeout } from "node:timers/promises";
import type { Address, ImageId, VPath } from "../../../kernel/ids.ts";
import { isPage, type Page, textIn } from "../../../kernel/page.ts";
import type { Reading } from "../../../kernel/client/reader.ts";
import { createServerPages } from "./server-pages.ts";
import { isLater, type There } from "./version-there.ts";

type Origin = Extract<Reading, { ok: true }>["origin"];

/** Maximum number of peers to query. A small sample is enough, because few servers are behind at the same time. */
const ASKED_MAX = 8;
/** Stop waiting for unresponsive peers after this time, provided that half of the peers have responded or failed. */
const WAIT_MS = 500;

/** Returns the address of a peer that has a newer version, or null if none of the queried peers has one. */
export async function newerElsewhere(
  path: VPath,
  image: ImageId,
  { timestamp, address: from }: Pick<Origin, "timestamp" | "address">,
  port: number,
): Promise<Address | null> {
  const { get, resolve } = createServerPages(port);
  const here = { image, signed: timestamp ?? 0 };
  const ask = async (name: string): Promise<Address | null> => {
    const [address] = await resolve(name);
    if (address === undefined) return null;
    const there = versionIn(await get(address, `/overview/?path=${encodeURIComponent(path)}`), path);
    return there !== null && isLater(there, here) ? address : null;
  };
  const late = new AbortController();
  const waited = setTimeout(WAIT_MS, null, { signal: late.signal }).catch(() => null);
  const asked = addressesIn(await get(from, "/peers/"))
    .slice(0, ASKED_MAX)
    .map(ask);
  const nothing = Promise.all([waited, halfOf(asked)]).then(() => null);
  const answers = await Promise.all(asked.map((each) => Promise.race([each, nothing])));
  late.abort();
  return answers.find((address) => address !== null) ?? null;
}

/**
 * Resolves once half of the requests have settled, which adapts the wait to a busy machine or slow link. Each request
 * has its own timeout.
 */
function halfOf(asked: readonly Promise<unknown>[]): Promise<void> {
  return new Promise((done) => {
    let count = 0;
    const ended = (): void => {
      if (2 * ++count >= asked.length) done();
    };
    for (const each of asked) each.then(ended, ended);
  });
}

function addressesIn(peers: Page | null): readonly string[] {
  return Object.values(peers ?? {}).flatMap((peer) => (isPage(peer) ? (textIn(peer, "addr") ?? []) : []));
}

function versionIn(page: Page | null, path: VPath): There | null {
  const paths = page?.["paths"];
  const version = isPage(paths) ? paths[path] : null;
  const image = isPage(version) ? textIn(version, "image") : null;
  if (!isPage(version) || image === null) return null;
  return { image: image as ImageId, signed: Date.parse(textIn(version, "timestamp") ?? "") };
}
