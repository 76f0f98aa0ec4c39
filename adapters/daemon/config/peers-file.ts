/**
 * Parses `peers.txt`, which lists one host per line. An invalid line is skipped and never prevents start-up.
 *
 * Ciruela 0.6.12 accepts only letters, digits, `.`, `_` and `-`, and reports and skips other lines. We also accept IPv6
 * addresses, HOST:PORT, DNS SRV names (`_ciruela._tcp.example.org`), comments, commas, list dashes, quotes and terminal
 * colour codes.
 */
import { isIP } from "node:net";
import { isIPv6, isMalformedIPv4, normaliseHost } from "../../net/address.ts";
import { type ConfigProblem, quoteForMessage, fileProblem } from "../../config/config-problem.ts";
import { markdownFenceProblem } from "../../config/text-file.ts";

export type PeerEntry = {
  /** The entry as the operator wrote it. This exact text is sent to 0.6.12 clients. */
  readonly text: string;
  /** The host to resolve: in lower case, and without brackets if it is an IPv6 address. */
  readonly host: string;
  /** The peer's port, or null if it uses the same port as this server. */
  readonly port: number | null;
};

export const PEER_ENTRIES_MAX = 10_000; // The largest cluster that the design supports.

const HOST_NAME = /^[A-Za-z0-9._-]+$/;
const NAME_AND_PORT = /^([A-Za-z0-9._-]+):(.*)$/;
const BRACKETED_IPV6 = /^\[([^\]]*)\](?::(.*))?$/;
const LEADING_ZERO = /(?:^|\.)0\d/;
const ADDRESS_RANGE = /\.\.|^(?:\d+\.){3}\d+-[\d.]+$/;
const INVALID_LINE_REMEDY =
  "write one host name or address per line, such as web1.example.org, 10.0.0.1, ::1 or [::1]:24783";

export function parsePeers(
  file: string,
  text: string,
): { readonly peers: readonly PeerEntry[]; readonly warnings: readonly ConfigProblem[] } {
  const peers: PeerEntry[] = [];
  const warnings: ConfigProblem[] = [];
  const lines = text.replace(/^\ufeff/, "").split("\n");
  for (const [index, rawLine] of lines.entries()) {
    const position = { file, line: index + 1, col: rawLine.length - rawLine.trimStart().length + 1 };
    const fence = markdownFenceProblem(file, index + 1, rawLine);
    if (fence !== null) {
      warnings.push(fence);
      continue;
    }
    for (const host of hostsOf(rawLine)) {
      if (peers.length === PEER_ENTRIES_MAX) {
        const what = `more than ${PEER_ENTRIES_MAX} hosts`;
        warnings.push({ ...position, what, remedy: "remove some; the rest of the file is ignored" });
        return { peers, warnings };
      }
      const entry = parsePeer(host);
      if (typeof entry !== "string") peers.push(entry);
      else
        warnings.push({
          ...position,
          what: `${entry} ${quoteForMessage(host)}, line skipped`,
          remedy: INVALID_LINE_REMEDY,
        });
    }
  }
  return { peers, warnings };
}

/**
 * Returns the hosts on one line of `peers.txt`, usually just one. Commas, quotes and `#` can be treated as syntax
 * because no host contains them.
 */
function hostsOf(line: string): readonly string[] {
  const bare = line.replace(ANSI_COLOURS, "").replace(/#.*/s, "");
  const items = bare.split(/[,;]/).map((item) => item.trim().replace(/^-\s+/, ""));
  return items.map((item) => /^(["'])(.*)\1$/s.exec(item)?.[2]?.trim() ?? item).filter((item) => item !== "");
}
// eslint-disable-next-line no-control-regex
const ANSI_COLOURS = /\u001b\[[0-9;]*m/g;

/** Returns the parsed entry, or an error message. */
export function parsePeer(text: string): PeerEntry | string {
  if (isIPv6(text)) return { text, host: text.toLowerCase(), port: null };
  const brackets = BRACKETED_IPV6.exec(text);
  if (brackets !== null) {
    const [, address = "", port] = brackets;
    return isIPv6(address) ? withPort(text, address, port ?? null) : "invalid IPv6 address in";
  }
  if (text.includes("://")) return "expected a host, but found the URL";
  if (HOST_NAME.test(text)) return withPort(text, text, null);
  const pair = NAME_AND_PORT.exec(text);
  return pair === null ? "invalid host" : withPort(text, pair[1] ?? "", pair[2] ?? "");
}

function withPort(text: string, host: string, port: string | null): PeerEntry | string {
  if (isMalformedIPv4(host))
    return LEADING_ZERO.test(host)
      ? "leading zeros (which mean octal) in the address"
      : "invalid IPv4 address";
  if (ADDRESS_RANGE.test(host)) return "expected a host, but found the range";
  if (host.startsWith("_") && port !== null) return "a port is not allowed after the SRV name in";
  if (port === null) return { text, host: host.toLowerCase(), port: null };
  const number = /^[0-9]{1,5}$/.test(port) ? Number(port) : 0;
  if (number < 1 || number > 65_535) return "the port must be from 1 to 65535 in";
  return { text, host: host.toLowerCase(), port: number };
}

/**
 * Warns about peers that a socket bound to `host` cannot reach. An IPv4 socket cannot reach IPv6 addresses, and an IPv6
 * socket reaches IPv4 addresses only if it is bound to `::`. Host names are not checked, because they may resolve to
 * both families.
 */
export function unreachablePeerWarnings(
  file: string,
  peers: readonly PeerEntry[],
  host: string,
): readonly ConfigProblem[] {
  const own = normaliseHost(host);
  if (own === ANY_ADDRESS) return [];
  const [first, ...more] = peers.filter(
    (peer) => isIP(peer.host) !== 0 && isIP(normaliseHost(peer.host)) !== isIP(own),
  );
  if (first === undefined) return [];
  const rest = more.length === 0 ? "" : ` (and ${more.length} more)`;
  const what = `--host ${host} cannot reach ${quoteForMessage(first.text)}${rest}`;
  return [fileProblem(file, what, "start the server with --host :: to use both IPv4 and IPv6")];
}
const ANY_ADDRESS = "::";
