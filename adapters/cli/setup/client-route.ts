/**
 * Finds out how this machine reaches running servers: at their peer addresses, at the hosts that SSH uses, or only
 * through SSH. A jump host is the preferred proxy, because it does not depend on any one server.
 */
import type { ServerEntry } from "../../../kernel/client/setup/git-history.ts";
import type { Server } from "../../../kernel/client/setup/hosts/host.ts";
import { DEFAULT_PORT } from "../../client/input/hosts.ts";
import { formatAddress } from "../../net/address.ts";
import { parseProxyUrl } from "../../net/proxy/proxy-url.ts";
import { openTcpConnection } from "../../net/proxy/tunnel.ts";
import { isPlainAddress } from "./host-argument.ts";
import { sshSettingOf } from "./ssh-settings.ts";

export type Route = { readonly servers: readonly ServerEntry[]; readonly proxy: string | null };

const PROXIES_MAX = 3;

export const entryFor = ({ address, label }: Server): ServerEntry => ({
  address,
  ssh: label,
  client: address,
});

export function proxyThrough(servers: readonly ServerEntry[]): string {
  return servers
    .slice(0, PROXIES_MAX)
    .map(({ ssh }) => `ssh://${ssh}`)
    .join(" ");
}

async function connects(host: string, url: string | null): Promise<boolean> {
  const proxy = url === null ? null : parseProxyUrl(url);
  if (proxy?.ok === false) return false;
  const socket = await openTcpConnection(formatAddress(host, DEFAULT_PORT), proxy?.value ?? null).catch(
    () => null,
  );
  socket?.destroy();
  return socket !== null;
}

/** Returns the host at which this machine reaches the server directly, or null. */
export async function findClientHost({ address, label }: Server): Promise<string | null> {
  if (await connects(address, null)) return address;
  const host = await sshSettingOf(label, "hostname");
  return host !== null && host !== address && isPlainAddress(host) && (await connects(host, null))
    ? host
    : null;
}

/** Returns the peer addresses if no route works, so that the final check reports the closed port. */
export async function chooseRoute(servers: readonly Server[]): Promise<Route> {
  const entries = servers.map(entryFor);
  const [first] = servers;
  if (first === undefined || process.env["CIRUELA_PROXY"]) return { servers: entries, proxy: null };
  const hosts = await Promise.all(servers.map(findClientHost));
  if (hosts.includes(null)) {
    const jump = await sshSettingOf(first.label, "proxyjump");
    for (const proxy of [...(jump === null ? [] : [`ssh://${jump}`]), proxyThrough(entries)])
      if (await connects(first.address, proxy)) return { servers: entries, proxy };
  }
  return { servers: entries.map((each, at) => ({ ...each, client: hosts[at] ?? each.client })), proxy: null };
}
