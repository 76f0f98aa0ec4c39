/**
 * Finds fallback servers for a directory, for use when the server that sent its index stops responding. The addresses
 * come from that server's peer list.
 */
import { isIP } from "node:net";
import { setTimeout } from "node:timers/promises";
import type { Origin } from "../../../kernel/client/reader.ts";
import type { Address } from "../../../kernel/ids.ts";
import { isPage, type Page, textIn } from "../../../kernel/page.ts";
import { splitAddress } from "../../net/address.ts";
import { createServerPages } from "./server-pages.ts";

const OTHERS_MAX = 4;
const WAIT_MS = 1_000;

export async function serversBeside({ address, hosts }: Origin): Promise<readonly Address[]> {
  if (address === null) return [];
  const { get } = createServerPages(splitAddress(address).port);
  const peers = await Promise.race([get(address, "/peers/"), setTimeout(WAIT_MS, null, { ref: false })]);
  return serversIn(peers, (machine) => hosts.has(machine as never));
}

/** Returns a few peer addresses that match the filter, given a server's `/peers/` response. */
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
