/** Addresses of the other servers of a directory, as the one knows them that has sent its index: they answer when that one does not. */
import type { Origin } from "../../../kernel/client/reader.ts";
import type { Address } from "../../../kernel/ids.ts";
import { isPage, type Page, pageOf, textIn } from "../../../kernel/page.ts";
import { isIP } from "node:net";
import { splitAddress } from "../../net/address.ts";
import { createPages } from "../../net/pages.ts";
import { accessOfRun } from "../access.ts";

const OTHERS_MAX = 4;
const WAIT_MS = 1_000;

export async function serversBeside({ address, hosts }: Origin): Promise<readonly Address[]> {
  if (address === null) return [];
  const access = accessOfRun();
  const pages = createPages({
    localHost: "0.0.0.0",
    ...(access === null ? {} : { dialler: access.dialler }),
  });
  const peers = await new Promise<Page | null>((done) => {
    setTimeout(done, WAIT_MS, null).unref();
    pages.get(address, "/peers/", (body) => done(pageOf(body)));
  });
  return serversIn(peers, (machine) => hosts.has(machine as never));
}

/** @param peers  the page `/peers/` of a server */
export function serversIn(
  peers: Page | null,
  isWanted: (machine: string, address: Address) => boolean,
): readonly Address[] {
  return Object.entries(peers ?? {})
    .flatMap(([machine, peer]) => {
      const address = isPage(peer) ? textIn(peer, "addr") : null;
      return isAddress(address) && isWanted(machine, address) ? [address] : [];
    })
    .slice(0, OTHERS_MAX);
}

function isAddress(text: string | null): text is Address {
  if (text === null) return false;
  const { host, port } = splitAddress(text as Address);
  return isIP(host) !== 0 && Number.isInteger(port) && port > 0 && port < 2 ** 16;
}
