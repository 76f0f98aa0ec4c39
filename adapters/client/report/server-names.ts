/** Chooses one short, unambiguous name for each server, so that all of a command's output uses the same name. */
import { asHostname } from "../../../kernel/client/survey/survey.ts";
import { printable } from "./text-formatting.ts";
import type { UploadStatus } from "./upload-state.ts";
import { compareNames, groupBy, joinNames } from "./format.ts";
import type { NamedServer } from "../../../kernel/client/outcome/server-identity.ts";

export type ServerNames = {
  readonly of: (server: NamedServer) => string;
  /** Joins the sorted server names into a phrase, such as "web1 and web2". */
  list(servers: readonly NamedServer[]): string;
  /** Joins server names into a phrase, given the servers' entries in another server's `peers.txt`. */
  listEntries(entries: readonly string[]): string;
};

/**
 * A server is named by its host name, else by its entry in `peers.txt`, else by its IP address. The address and port are shown only if
 * several servers would have the same name.
 *
 * @param known  every server that the command may name; of two entries for one server, the first that has a host name wins
 */
export function createServerNames(known: readonly NamedServer[]): ServerNames {
  const byAddress = new Map<string, NamedServer>();
  for (const server of known.toSorted((a, b) => Number(hostOf(a) === null) - Number(hostOf(b) === null)))
    for (const address of [server.address ?? [], server.addresses ?? []].flat())
      if (!byAddress.has(address)) byAddress.set(address, server);
  const byName = groupBy(new Set(byAddress.values()), shortNameOf);

  function of(server: NamedServer): string {
    const best = byAddress.get(server.address ?? "") ?? server;
    const [name, host] = [shortNameOf(best), hostOf(best)];
    if (best.address === null || (byName.get(name)?.length ?? 0) <= 1) return printable(name);
    return printable(host === null ? best.address : `${host} (${best.address})`);
  }

  function ofEntry(entry: string): string {
    const host = entry.replace(/:\d+$/, "");
    const matches = [...new Set(byAddress.values())].filter(
      ({ address, hostname }) =>
        address === entry ||
        address?.startsWith(`${entry}:`) === true ||
        (hostname !== null && `${host}.`.startsWith(`${hostname}.`)),
    );
    return matches.length === 1 && matches[0] !== undefined ? of(matches[0]) : printable(entry);
  }

  const join = (names: readonly string[]): string => joinNames([...new Set(names)].toSorted(compareNames));
  return {
    of,
    list: (servers) => join(servers.map(of)),
    listEntries: (entries) => join(entries.map(ofEntry)),
  };
}

export function serverNamesOf(upload: UploadStatus, preferred: readonly NamedServer[] = []): ServerNames {
  return createServerNames([...upload.survey, ...preferred, ...upload.holders, ...upload.missing]);
}

function shortNameOf(server: NamedServer): string {
  return hostOf(server) ?? server.address?.replace(/:\d+$/, "") ?? "an unnamed server";
}

function hostOf({ hostname, silence }: NamedServer): string | null {
  return hostname ?? asHostname(silence?.name.replace(/:\d+$/, "") ?? null);
}
