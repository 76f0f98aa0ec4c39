/** The codes of problems with a server's configuration, its clock, its peers and the voters. */
import { type ConnectivityError, formatConnectivityError } from "../connectivity-errors.ts";
import type { ProblemFields } from "../problem-fields.ts";
import { define, listWithRest, type Message, toMinute, withRemedy } from "./definition.ts";

export const CLUSTER_CODES = {
  config_file: define(
    {
      configuration: ["delay", "current_version", "drift", "failure"],
      keys: ["delay", "drift", "failure"],
      peers: ["delay", "failure"],
      "cluster key": ["delay", "failure"],
      "page tokens": [],
      certificate: [],
    },
    ["detail"],
    ({ detail }) => detail,
  ),
  config_missed: define(
    { "applied configuration": ["delay", "current_version", "drift", "failure"] },
    ["generation", "peer_generation"],
    (fields) => {
      const { generation, peer_generation } = fields;
      const own =
        generation === 0
          ? "none"
          : generation === peer_generation
            ? "another with that number"
            : `number ${generation}`;
      return withRemedy(
        `this server has missed configuration number ${peer_generation} (it has ${own}), so it may still accept revoked keys`,
        "run `ciruela setup` in the project that has the cluster's directory",
      );
    },
  ),
  modes_differ: define({ modes: ["failure"] }, ["mode", "peer_mode", "servers", "count"], describeModes),
  key_file_missing: define(
    { "upload-keys of KEY": ["difference", "blocked_download", "failure"] },
    ["directory", "names"],
    ({ directory, names }) =>
      withRemedy(
        `missing key file ${names.map((name) => `keys/${name}.key`).join(", ")}`,
        `add the public key there, or remove its name from upload-keys in configs/${directory}.yaml`,
      ),
  ),
  key_name_has_extension: define(
    { "upload-keys of KEY": ["difference", "blocked_download", "failure"] },
    ["directory", "names"],
    ({ directory, names }) =>
      withRemedy(
        `upload-keys in configs/${directory}.yaml lists ${names[0]}`,
        "write the name without the .key extension",
      ),
  ),
  signer_unknown: define(
    { "upload-keys of KEY": ["difference", "blocked_download", "failure"] },
    ["path", "time", "expiry"],
    ({ path, time, expiry }) => {
      const cause = `${path}: another server has a version signed on ${toMinute(time)}, but not by any key that was valid on this server at that time`;
      const retire = `add it to retired-keys/master.key (or to retired-keys/NAME.key if it was in keys/NAME.key) as: expiry-time="${expiry.slice(0, 10).replaceAll("-", "")}Z" ssh-ed25519 AAAA...`;
      const otherwise = "otherwise give all servers the same keys and upload-keys";
      return {
        what: `${cause}: if you removed the key, and it was not stolen, ${retire}; if it was stolen, deploy a trusted copy with a current key; ${otherwise}`,
        cause,
        remedy: `if the key was revoked, deploy a trusted copy of ${path} again with a current key; if it was replaced but not stolen, ${retire}; ${otherwise}`,
      };
    },
  ),
  levels_differ: define(
    { "num-levels of KEY": ["difference", "blocked_download", "failure"] },
    ["address", "levels", "peer_levels"],
    ({ address, levels, peer_levels }) =>
      `${address} stores this base directory with num-levels ${peer_levels}, but this server uses ${levels}, so its versions are not replicated: use the same num-levels on all servers`,
  ),
  too_few_deploy_keys: define(
    { "policy of KEY": ["delay", "current_version", "failure"] },
    ["needed", "total", "servers", "count"],
    (fields) => {
      const { needed, total, count } = fields;
      const cause = `required-signatures is ${needed}, but the directory has ${total} deploy ${total === 1 ? "key" : "keys"}, so no new version can be deployed`;
      const remedy = "add deploy keys, or lower required-signatures in server.yaml";
      return count === 0
        ? withRemedy(cause, remedy)
        : withRemedy(`${cause}; ${describeOlderPeers(fields)}`, `${remedy}; ${UPGRADE_REMEDY}`);
    },
  ),
  policy_unsupported: define(
    { "policy of KEY": ["delay", "current_version", "failure"] },
    ["servers", "count"],
    (fields) => withRemedy(describeOlderPeers(fields), UPGRADE_REMEDY),
  ),
  keep_list_unusable: define(
    { "keep list of KEY": ["failure"] },
    ["directory", "place", "detail"],
    ({ directory, place, detail }) =>
      `${place}: ${detail}; nothing is removed from ${directory} until you fix this`,
  ),

  foreign_cluster: define(
    { "voters of KEY": ["delay", "failure"] },
    ["servers"],
    ({ servers }) =>
      `another cluster has the listed address ${servers.join(", ")}: remove it from peers.txt or, to merge the clusters, run \`ciruela voters reset\` with servers of both`,
  ),
  voters_differ: define(
    { "voters of KEY": ["delay", "failure"] },
    ["servers", "names"],
    ({ servers, names }) =>
      `the voters are still ${servers.join(", ")}, but server.yaml pins ${names.join(", ")}: give a majority of the current voters the same value, and start the new ones; if most voters are permanently lost, run \`ciruela voters reset\``,
  ),
  majority_lost: define(
    { "voter majority of KEY": ["failure"] },
    ["directory", "servers", "total"],
    (fields) =>
      `conditional changes of /${fields.directory} are blocked on this server (${countVoters(fields)}): start the missing voters and list them in peers.txt; if they are permanently lost, run \`ciruela voters reset\``,
  ),
  majority_at_risk: define(
    { "voter majority of KEY": ["failure"] },
    ["directory", "servers", "total", "mode"],
    (fields) => {
      const replacement =
        fields.mode === "pinned"
          ? "change `voters` in server.yaml"
          : fields.mode === "manual"
            ? "run `ciruela voters replace`"
            : "replace them in peers.txt";
      return `one more failure would block conditional changes of /${fields.directory} (${countVoters(fields)}): start the missing voters, or ${replacement}`;
    },
  ),

  clock_skewed: define(
    { "clocks of peers": ["delay", "blocked_download", "failure"] },
    ["time", "peer_time", "count", "total"],
    ({ time, peer_time, count, total }) =>
      `this server's clock shows ${time}, but ${count} of ${total} peers show about ${peer_time}: correct this server's clock, and keep it synchronised with chrony or systemd-timesyncd`,
  ),
  clock_jumped: define(
    { clock: ["delay"] },
    ["seconds", "pause_s"],
    (fields) => `the clock jumped by ${fields.seconds} s: ${describePause(fields)}`,
  ),
  clock_before_last_run: define(
    { clock: ["delay"] },
    ["seconds"],
    ({ seconds }) =>
      `the clock is ${seconds} s behind this server's last run: auto-clean is paused until the clock catches up; correct the clock or, if it is right, stop the server, delete the file "time" from its database directory and start it again`,
  ),
  last_run_long_ago: define(
    { clock: ["delay"] },
    ["seconds", "pause_s"],
    (fields) =>
      `this server last ran ${Math.floor(fields.seconds / 86_400)} days ago: ${describePause(fields)}`,
  ),
  last_run_unknown: define(
    { clock: ["delay"] },
    ["pause_s"],
    (fields) => `cannot read the time of the last run: ${describePause(fields)}`,
  ),

  machine_id_shared: define({ "machine id": ["delay", "failure"] }, ["groups"], ({ groups }) => {
    const faults = groups.map((servers) => `${servers.join(" and ")} have the same machine ID`);
    return `${faults.join("; ")}: they ignore each other until you give each its own /etc/machine-id (run systemd-machine-id-setup) and restart it`;
  }),
  udp_blocked: define(
    { network: ["delay", "isolation", "current_version", "failure"] },
    ["port", "last_seen"],
    ({ port, last_seen }) =>
      `no UDP traffic has arrived from any other server since ${last_seen ?? "start-up"}: if they are running, check that UDP port ${port} on this server is open in both directions, and that they list it in their peers.txt`,
  ),
  tcp_blocked: define(
    { network: ["delay", "isolation", "current_version", "failure"] },
    ["port"],
    ({ port }) =>
      `other servers are reachable over UDP, but none is reachable over TCP: open port ${port} for TCP in both directions, starting with this server's firewall`,
  ),
  peer_unreachable: define(
    { "peer ADDRESS": ["failure"] },
    ["server", "address", "last_seen", "mode"],
    (fields) => describeSilence("unreachable", fields),
  ),
  peer_tcp_only: define(
    { "peer ADDRESS": ["failure"] },
    ["server", "address", "last_seen", "mode", "servers"],
    (fields) => {
      const unlisted = `; this server is dropping datagrams from ${fields.servers.join(", ")}: if that is the peer's address, add it to peers.txt`;
      return describeSilence("tcp_only", fields) + (fields.servers.length === 0 ? "" : unlisted);
    },
  ),
  peer_udp_only: define(
    { "peer ADDRESS": ["failure"], "connections of ADDRESS": ["delay", "failure"] },
    ["server", "address"],
    ({ server, address }) => `${server} ${formatConnectivityError("udp_only", address)}`,
  ),
  name_unresolved: define({ "peer ADDRESS": ["failure"] }, ["server", "count"], ({ server, count }) => {
    const suffix = count > 0 ? "; its previous addresses stay in use" : "";
    return `${server}: the name does not resolve: check its spelling in peers.txt, and its entry in DNS or /etc/hosts${suffix}`;
  }),
  too_many_addresses: define(
    { "peer ADDRESS": ["failure"] },
    ["server", "total", "limit"],
    ({ server, total, limit }) =>
      `${server}: the name resolves to ${total} addresses, but only ${limit} are used: spread them over several names`,
  ),
  too_many_peers: define(
    { "peer ADDRESS": ["failure"] },
    ["total", "limit"],
    ({ total, limit }) =>
      `list: the names in peers.txt resolve to ${total} addresses, but only ${limit} are used: remove some entries`,
  ),
  peer_list_emptied: define(
    { "peer ADDRESS": ["failure"] },
    [],
    () => "peers.txt: the file no longer lists any server: the previous peers stay active for one minute",
  ),
  cantal_failed: define({ "peer ADDRESS": ["failure"] }, ["detail"], ({ detail }) => `cantal: ${detail}`),

  own_key_missing: define(
    { "key of ADDRESS": ["delay", "drift", "failure"] },
    ["server"],
    ({ server }) =>
      `${server} uses a cluster key, but this server has none: copy cluster.key from that server`,
  ),
  peer_key_differs: define(
    { "key of ADDRESS": ["delay", "drift", "failure"] },
    ["server"],
    ({ server }) =>
      `${server} uses a cluster key that this server does not have: give both servers the same cluster.key`,
  ),
  peer_key_missing: define(
    { "key of ADDRESS": ["delay", "drift", "failure"] },
    ["server"],
    ({ server }) =>
      `${server} sends datagrams without a cluster key, which a closed server ignores: ${COPY_KEY_REMEDY}`,
  ),
  peer_key_dropped: define(
    { "key of ADDRESS": ["delay", "drift", "failure"] },
    ["server", "reloadable"],
    ({ server, reloadable }) => {
      const reload =
        "; if you downgraded the peer, reload this server (SIGHUP) so that it accepts the peer without authentication";
      return `${server} has stopped using the cluster key, so this server ignores it and nothing is replicated between the two: ${COPY_KEY_REMEDY}${reloadable ? reload : ""}`;
    },
  ),
  large_packets_lost: define(
    { "connections of ADDRESS": ["delay", "failure"] },
    ["server", "address"],
    ({ server }) =>
      `${server} is reachable over UDP, but its large packets are lost over TCP before they reach this server: allow ICMP, or lower the MTU at both ends of the tunnel`,
  ),
  websocket_blocked: define(
    { "connections of ADDRESS": ["delay", "failure"] },
    ["server", "address"],
    ({ server, address }) =>
      `${server} is reachable over UDP, but WebSocket connections to it fail although HTTP works: allow WebSocket on port ${address.slice(address.lastIndexOf(":") + 1)} in the proxies and firewalls between the two servers`,
  ),
  connection_limit: define(
    { "refused connections": ["current_version"] },
    ["address", "protocol", "scope", "limit"],
    ({ address, protocol, scope, limit }) => {
      const [name, perAddress, inTotal] = protocol === "tcp" ? TCP_LIMIT : WEBSOCKET_LIMIT;
      return withRemedy(
        `refused a connection from ${address} at the limit of ${limit} ${name} connections ${scope === "address" ? "per address" : "in total"}`,
        scope === "address" ? perAddress : inTotal,
      );
    },
  ),
  watch_limit: define(
    { "refused connections": ["current_version"] },
    ["address", "scope", "limit"],
    ({ address, scope, limit }) =>
      withRemedy(
        `refused a watch from ${address} at the limit ${scope === "paths" ? "on watched paths" : `of ${limit} watching connections`}, so that client polls`,
        scope === "open_files"
          ? "raise the server's limit on open files (LimitNOFILE= in the systemd unit)"
          : "spread the watchers over more servers",
      ),
  ),
  listing_invalid: define(
    { "listing of PATH": ["difference", "failure"] },
    ["address", "reason"],
    ({ address, reason }) => `${address} sent an invalid listing (${reason}): upgrade or restart that server`,
  ),
} as const;

const UPGRADE_REMEDY = "upgrade every server, and give each the same policy in server.yaml";
const COPY_KEY_REMEDY =
  "copy cluster.key from this server, and check that the peer does not have mode: open or --mode open";
const WEBSOCKET_LIMIT = [
  "WebSocket",
  "run fewer clients at that address, or raise --max-connections, of which an address gets an eighth",
  "raise --max-connections, or spread the clients over more servers",
] as const;
const TCP_LIMIT = [
  "TCP",
  "run fewer clients at that address, or spread them over more servers",
  "spread the clients over more servers, or block unwanted ones in the firewall",
] as const;

function describeModes(fields: Pick<ProblemFields, "mode" | "peer_mode" | "servers" | "count">): Message {
  const since = `for more than a day this server has been in ${fields.mode} mode`;
  const names = listWithRest(fields.servers, fields.count);
  if (fields.peer_mode === "mixed")
    return `${since} while these servers are in mixed mode: ${names}; any host that can reach them can read their files: set mode: closed in their server.yaml, and reload them`;
  if (fields.peer_mode === "closed")
    return `${since} while these servers are in closed mode: ${names}; any host that can reach this server can read its files: set mode: closed in its server.yaml, and reload it`;
  return `${since} while these servers have no cluster key: ${names}; give them cluster.key and close the cluster, or remove the key from this server and start it with --mode open`;
}

function describeOlderPeers({ servers, count }: Pick<ProblemFields, "servers" | "count">): string {
  return `the release on ${listWithRest(servers, count)} ignores required-signatures and environment, so any one deploy key can deploy there`;
}

function countVoters({ servers, total }: Pick<ProblemFields, "servers" | "total">): string {
  return `${total - servers.length} of ${total} voters available; missing: ${servers.join(", ")}`;
}

function describePause({ pause_s }: Pick<ProblemFields, "pause_s">): string {
  return `auto-clean is paused for ${pause_s / 60} minutes; check the clock`;
}

function describeSilence(
  contact: ConnectivityError,
  { server, address, last_seen, mode }: Pick<ProblemFields, "server" | "address" | "last_seen" | "mode">,
): string {
  const seen = last_seen === null ? "not seen since this server started" : `last seen ${last_seen}`;
  const key = mode === "closed" ? ", and that both servers have the same cluster.key" : "";
  return `${server} ${formatConnectivityError(contact, address, seen)}${key}`;
}
