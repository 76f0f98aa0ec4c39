/**
 * Whether other servers have a newer version than the one that a change was to be based on. A server that was down, or whose check has
 * refused a version, is behind: a change of what it has would take the newer version back on all others.
 */
import { setTimeout } from "node:timers/promises";
import type { Address, ImageId, VPath } from "../../../kernel/ids.ts";
import { isPage, type Page, textIn } from "../../../kernel/page.ts";
import type { Reading } from "../../../kernel/client/reader.ts";
import { createServerPages } from "./server-pages.ts";
import { isLater, type There } from "./version-there.ts";

type Origin = Extract<Reading, { ok: true }>["origin"];

/** Few servers are behind at the same time. */
const ASKED_MAX = 8;
/** Servers that are down take no more time than this, once half of the others have answered or failed. */
const WAIT_MS = 500;

/** The address of such a server; null when none of those asked has a newer one. */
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

/** On a busy machine or a long line all answers are late. Each page has its own limit of time. */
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
