/** The checks of `ciruela doctor` for name resolution, the TCP and UDP ports, and TLS. */
import { splitAddress } from "../../../net/address.ts";
import { pluralise } from "../../../plural.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import { PROJECT_FILE_NAME } from "../../../client/project/target.ts";
import type { BrokenLink, ClusterFacts, ExaminedServer } from "../../../client/diagnosis/cluster-facts.ts";
import {
  type CheckResult,
  failure,
  type Finding,
  groupsOf,
  listOf,
  namesOf,
  skipped,
  subjectOf,
  warning,
} from "../../../client/diagnosis/findings.ts";
import { findBrokenLinks, identitiesOf } from "../../../client/diagnosis/peer-links.ts";
import { findStrayHosts } from "../../../client/diagnosis/target-check.ts";

/** An error that the TLS layer reported during the survey, in the form `[HOST: ]CAUSE: REMEDY`. */
export type TrustError = { readonly reason: string; readonly message: string };

const IF_RETIRED = `if it was retired, remove it from \`hosts\` in ${PROJECT_FILE_NAME} or from the command line`;

export function checkNames(cluster: ClusterFacts): CheckResult {
  const { unresolved, isProxied, up } = cluster;
  const strays = new Set(up.length === 0 ? [] : findStrayHosts(cluster).map(({ name }) => name));
  const local = unresolved.map((name) =>
    failure(
      [{ name }],
      `${printable(name)} does not resolve on this machine`,
      cluster.diagnostics.withProxyAdvice(
        `check its spelling, and its entry in DNS or /etc/hosts${strays.has(name) ? `; ${IF_RETIRED}` : ""}`,
        name,
      ),
    ),
  );
  const remote = groupsOf(up, ({ status }) => status?.unresolved ?? []).map(([name, servers]) =>
    failure(
      servers,
      `${printable(name)} does not resolve on ${namesOf(servers)}`,
      "check its spelling in peers.txt, and its entry in DNS or /etc/hosts on the servers",
    ),
  );
  const findings = [...local, ...remote];
  if (isProxied && up.length === 0 && findings.length === 0) return skipped("the proxy resolves the names");
  const here = isProxied ? "at the proxy" : "here";
  return { findings, summary: `all names resolve ${here}${up.length > 0 ? " and on the servers" : ""}` };
}

export function checkTcp(cluster: ClusterFacts): CheckResult {
  const { servers, up, isProxied, path, blockedLinks, diagnostics } = cluster;
  if (servers.length === 0) return skipped("no address to connect to");
  const down = servers.filter(({ isUp, survey }) => !isUp && survey.denial === null);
  const causes = down.map((server) => {
    const { cause, remedy } = explainUnreachable(server);
    if (server.survey.isUnlisted !== true) return { server, cause, remedy };
    const otherwise = "otherwise check its address, or start it and add it to peers.txt";
    return {
      server,
      cause: `${cause}, and it is in no server's peers.txt`,
      remedy: `${IF_RETIRED}; ${otherwise}`,
    };
  });
  const findings = groupsOf(causes, ({ cause }) => cause).map(([cause, members]) => {
    const affected = members.map(({ server }) => server);
    const remedy = members[0]?.remedy ?? "";
    // If no server responded, this machine may need the proxy that its environment names.
    const advice =
      down.length === servers.length && !isProxied ? diagnostics.withProxyAdvice(remedy) : remedy;
    return failure(affected, `${namesOf(affected)}: ${cause}`, advice);
  });
  findings.push(...blameServers(blockedLinks, "TCP"));
  const relayed = up.filter(({ survey }) => survey.relayedBy !== undefined);
  // Behind a bastion, every server that the user did not name is relayed. Any other pattern suggests a firewall rule.
  const hasDirectPeer = up.some((each) => !each.isEntryPoint && !relayed.includes(each));
  const blocked = relayed.filter(({ isEntryPoint }) => isEntryPoint || hasDirectPeer);
  if (blocked.length > 0)
    findings.push(
      warning(
        blocked,
        `${subjectOf(blocked, "is", "are")} reachable only through another server`,
        `open TCP port ${portOf(blocked[0])} there for this machine`,
      ),
    );
  // A survey of one path omits the stopped servers that do not have it, so only a survey of all paths must be complete.
  const unexamined = findUnexaminedPeers(servers, path === null);
  if (unexamined.length > 0)
    findings.push(
      warning(
        unexamined,
        `${subjectOf(unexamined, "is", "are")} in peers.txt, but cannot be examined from this machine`,
        "list the servers under addresses that clients can reach, or give all of them as hosts",
      ),
    );
  const route = `${isProxied ? " through the proxy" : ""}${relayed.length > 0 ? `, ${relayed.length} of them through a relay` : ""}`;
  return { findings, summary: `reached ${pluralise(servers.length, "server")}${route}` };
}

/** Returns the listed peers that the survey did not contact, such as those at a remote server's loopback addresses. */
function findUnexaminedPeers(
  servers: readonly ExaminedServer[],
  includesSilent: boolean,
): readonly { readonly name: string }[] {
  const known = new Set(servers.flatMap(identitiesOf));
  const peers = servers
    .flatMap(({ peers: listed }) => listed ?? [])
    .filter(({ addr, machine_id: machine }) => !known.has(addr) && !known.has(machine ?? ""))
    .filter(({ silent_ms: silentMs }) => includesSilent || (silentMs !== null && silentMs < RECENT_MS));
  return [...new Set(peers.map(({ name }) => name))].map((name) => ({ name }));
}
const RECENT_MS = 2_000;

function explainUnreachable(server: ExaminedServer): { readonly cause: string; readonly remedy: string } {
  const { connectError, survey } = server;
  const port = portOf(server);
  const { contact, relayObstacle, isGone = false, name = "" } = survey.silence ?? {};
  const ifRetired = isGone ? `; if it no longer exists, remove ${printable(name)} from peers.txt` : "";
  if (relayObstacle !== undefined && connectError !== null)
    return {
      cause: "cannot be reached directly, and no server can relay to it",
      remedy: `open TCP port ${port} for this machine; to use a relay, upgrade the servers and give --cluster`,
    };
  if (connectError === null)
    return {
      cause: `TCP port ${port} accepts connections, but ciruela-server does not respond there`,
      remedy: "check that no other program uses this port, and that the server is not overloaded or frozen",
    };
  if (connectError.code === "") {
    // The proxy's error has the form `CAUSE; REMEDY`.
    const [cause = "", remedy = "check the proxy"] = printable(connectError.message).split("; ");
    return { cause, remedy };
  }
  if (contact === "udp_only")
    return {
      cause: `the server is running, but TCP port ${port} is blocked`,
      remedy: `open TCP port ${port} in every firewall along the route`,
    };
  if (connectError.code === "ECONNREFUSED")
    return {
      cause: `nothing is listening on TCP port ${port}`,
      remedy: `start ciruela-server there; if it is running, check its --host and --port, and the firewall${ifRetired}`,
    };
  return {
    cause: `no response on TCP port ${port} (${connectError.code})`,
    remedy: `check that the machine is running, and open port ${port} for TCP and UDP in its firewall${ifRetired}`,
  };
}

export function checkUdp({ up }: ClusterFacts): CheckResult {
  if (up.length < 2) return skipped("only one server responded");
  if (up.every(({ peers }) => peers === null))
    return skipped("this release of the servers does not report gossip");
  const findings = blameServers(findBrokenLinks(up).silent, "UDP");
  return { findings, summary: "the servers receive each other's gossip" };
}

type Protocol = "TCP" | "UDP";

/** Blames the server that is part of the most broken links, and repeats with the links that remain. */
function blameServers(broken: readonly BrokenLink[], protocol: Protocol): readonly Finding[] {
  const findings: Finding[] = [];
  for (let links = broken; links.length > 0;) {
    const ends = links.flatMap(({ receiver, sender }) => [receiver, sender]);
    const all = [...new Set(ends)].toSorted((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
    const [first] = all;
    if (all.length > 2 && links.length === all.length * (all.length - 1)) {
      const remedy = `open ${protocol} port ${portOf(first)} between these servers, in both directions`;
      return [...findings, failure(all, `${protocol} traffic is blocked between ${namesOf(all)}`, remedy)];
    }
    const [suspect] = groupsOf(ends, ({ name }) => name)[0]?.[1] ?? [];
    if (suspect === undefined) break;
    findings.push(describeSilence(suspect, links, protocol));
    links = links.filter(({ receiver, sender }) => receiver !== suspect && sender !== suspect);
  }
  return findings;
}

function describeSilence(suspect: ExaminedServer, links: readonly BrokenLink[], protocol: Protocol): Finding {
  const senders = links.flatMap(({ receiver, sender }) => (receiver === suspect ? [sender] : []));
  const receivers = links.flatMap(({ receiver, sender }) => (sender === suspect ? [receiver] : []));
  const others = [...new Set([...senders, ...receivers])];
  const name = printable(suspect.name);
  const message =
    receivers.length === 0
      ? `${name} receives no ${protocol} traffic from ${namesOf(others)}`
      : senders.length === 0
        ? `no ${protocol} traffic from ${name} reaches ${namesOf(others)}`
        : `${protocol} traffic is blocked between ${name} and ${namesOf(others)}`;
  // 0.6.12 does not report its peer list, so a missing entry there looks the same as a closed port.
  const unknown = others.filter(({ peers }) => peers === null);
  const listing =
    unknown.length === 0 ? "" : `, and check that peers.txt on ${namesOf(unknown)} lists ${name}`;
  const where = others.length > 1 ? name : "both servers";
  return failure(
    [suspect, ...others],
    message,
    `open ${protocol} port ${portOf(suspect)} on ${where}, in both directions${listing}`,
  );
}

export function checkTls({ servers, up }: ClusterFacts, errors: readonly TrustError[]): CheckResult {
  const deniedBy = (denial: string) => servers.filter(({ survey }) => survey.denial === denial);
  const [foreign, plaintext] = [deniedBy("other_cluster"), deniedBy("no_tls")];
  const isTrusted = up.length > 0 || deniedBy("key_not_allowed").length > 0;
  // If no server is trusted, the client's own expectation is the likely cause, and the TLS layer knows its source.
  const findings = isTrusted
    ? errors.filter(({ reason }) => reason === "outdated_fingerprint").map(describeOutdatedFingerprint)
    : errors.filter(({ reason }) => reason !== "key_not_allowed").map(splitTrustError);
  const copyKey = "copy /etc/ciruela from a working server, and reload ciruela-server";
  if (isTrusted && foreign.length > 0)
    findings.push(
      failure(
        foreign,
        `${subjectOf(foreign, "has", "have")} a different cluster key from the other servers`,
        `${copyKey}; if you did change the key, update known_clusters`,
      ),
    );
  if (isTrusted && plaintext.length > 0)
    findings.push(failure(plaintext, `${subjectOf(plaintext, "has", "have")} no cluster key`, copyKey));
  if (findings.length === 0 && !isTrusted) return skipped("no server responded");
  if (up.length === 0) return { findings, summary: "the cluster is closed, and its fingerprint is trusted" };
  // A server that reports no mode runs 0.6.12, which is always open.
  const exposed = up.filter(({ mode }) => mode !== "closed");
  const fingerprints = groupsOf(up, ({ fingerprint }) => fingerprint).map(([fingerprint]) => fingerprint);
  if (exposed.length > 0)
    findings.push(
      (exposed.length < up.length ? failure : warning)(
        exposed,
        `${subjectOf(exposed, "accepts", "accept")} unencrypted traffic, so anyone who can connect can read the deployed files`,
        "give every server cluster.key, set mode: closed in server.yaml, and reload ciruela-server",
      ),
    );
  return { findings, summary: `closed cluster ${listOf(fingerprints)}` };
}

function splitTrustError({ message }: TrustError): Finding {
  const [name = "", cause = "", ...remedy] = message.split(": ");
  return failure([{ name }], `${name} is ${cause}`, remedy.join(": "));
}

function describeOutdatedFingerprint({ message }: TrustError): Finding {
  const at = message.lastIndexOf(": ");
  return failure([], message.slice(0, at), message.slice(at + 2));
}

function portOf(server: ExaminedServer | undefined): number {
  return server === undefined ? 0 : splitAddress(server.survey.address).port;
}
