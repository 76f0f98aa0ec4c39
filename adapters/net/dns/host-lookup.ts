/**
 * Resolves host names to addresses, trying three sources in order:
 *
 * 1. `/etc/hosts`, as every other program on the machine does.
 * 2. DNS servers, queried directly over sockets.
 * 3. The system resolver, for names that only it knows (search domains, other name services). Each such lookup occupies
 *    one of Node's four pool threads, so only a few run at a time.
 *
 * On macOS and Windows, only the system resolver knows the hosts file and the DNS servers of a VPN, so only it is used.
 */
import { lookup } from "node:dns/promises";
import { statSync } from "node:fs";
import { isIP } from "node:net";
import type { Address } from "../../../kernel/core/model/ids.ts";
import { readUtf8 } from "../../process/io/utf8-file.ts";
import {
  isMalformedIPv4,
  isUsablePort,
  normaliseHost,
  normaliseDnsName,
  normaliseAddress,
} from "../address.ts";
import type { NameResolver } from "../../runtime/ports.ts";
import { createDnsClient } from "./resolver.ts";
import { IS_LINUX } from "../../process/platform.ts";
import { tryOr } from "../../process/io/os-error.ts";

const CONCURRENT_DNS_QUERIES_MAX = 32; // Limits the number of open sockets.
const CONCURRENT_SYSTEM_LOOKUPS_MAX = 2; // Half of Node's thread pool; the rest verifies signatures.
const WAITING_MAX = 10_000; // The maximum size of `peers.txt`. Further lookups fail.
const ADDRESSES_MAX = 4_096; // Per name: as many as fit in a DNS response.
const SERVICE_TARGETS_MAX = 1_024; // Per SRV name.
const HOSTS_FILE = "/etc/hosts";
const HOSTS_BYTES_MAX = 1024 * 1024;

export type HostResolverOptions = {
  /** The port for names that specify none, unless an SRV record supplies one. */
  readonly port: number;
  readonly hostsFile?: string;
  /** DNS servers as `IP[:PORT]`, to use instead of the system's. */
  readonly servers?: readonly string[];
};

export type HostResolver = NameResolver & {
  /** Returns a string that changes whenever the system's list of DNS servers changes. */
  readonly version: () => string;
};

export function createHostResolver(options: HostResolverOptions): HostResolver {
  const hostsFile = options.hostsFile ?? HOSTS_FILE;
  const { servers } = options;
  const nameServers = createDnsClient(servers === undefined ? undefined : () => servers);
  const limitDns = createSemaphore(CONCURRENT_DNS_QUERIES_MAX);
  const limitSystem = createSemaphore(CONCURRENT_SYSTEM_LOOKUPS_MAX);

  async function queryDns(host: string): Promise<readonly string[]> {
    const [four, six] = await Promise.all([
      nameServers.query((resolver) => resolver.resolve4(host)),
      nameServers.query((resolver) => resolver.resolve6(host)),
    ]);
    return [...four, ...six];
  }

  /**
   * Resolves the SRV name `_service._protocol.domain`. A record with port 0, which RFC 2782 allows, gets the default
   * port.
   */
  async function findService(service: string, defaultPort: number): Promise<readonly Address[]> {
    const records = await limitDns(() => nameServers.query((resolver) => resolver.resolveSrv(service)));
    // A target of "." means that the service is not available (RFC 2782). Node reports it as an empty name.
    const targets = (records ?? []).filter(
      ({ name }) => name !== "" && name !== "." && !isMalformedIPv4(name),
    );
    const found = await Promise.all(
      targets.slice(0, SERVICE_TARGETS_MAX).map(async ({ name, port }) => {
        const addresses = isIP(name) === 0 ? await find(name) : [name];
        return addresses.map((each) => normaliseAddress(each, isUsablePort(port) ? port : defaultPort));
      }),
    );
    return [...new Set(found.flat())].toSorted().slice(0, ADDRESSES_MAX);
  }

  async function find(host: string): Promise<readonly string[]> {
    if (!IS_LINUX) return (await limitSystem(() => lookUpWithSystem(host))) ?? [];
    const listed = lookUpInHostsFile(hostsFile, host);
    if (listed.length > 0) return listed;
    const dnsAddresses = await limitDns(() => queryDns(host));
    // Drop loopback addresses, or the owner of a DNS zone could make us connect to services that listen only locally.
    if (dnsAddresses === null || dnsAddresses.length > 0)
      return (dnsAddresses ?? []).filter((address) => !isLoopback(normaliseHost(address)));
    return (await limitSystem(() => lookUpWithSystem(host))) ?? [];
  }

  return {
    version: () => nameServers.version(),
    resolve(name, done, defaultPort = options.port) {
      const { host, port } = splitHostPort(name, defaultPort);
      const addresses = (found: readonly string[]): readonly Address[] => [
        ...new Set(found.slice(0, ADDRESSES_MAX).map((each) => normaliseAddress(each, port))),
      ];
      if (isIP(host) !== 0) return done(addresses([host]));
      // The name may be invalid, because older servers send us the lines of their `peers.txt` without validating them.
      if (host === "" || isMalformedIPv4(host)) return done([]);
      if (host.startsWith("_")) return void findService(host, port).then(done);
      void find(host).then((found) => done(addresses(found)));
    },
  };
}

/** Splits `HOST`, `HOST:PORT`, a bare IPv6 address, or a bracketed one with an optional port. */
export function splitHostPort(name: string, port: number): { readonly host: string; readonly port: number } {
  const brackets = /^\[([^\]]*)\](?::([0-9]{1,5}))?$/.exec(name);
  const pair = brackets ?? /^([^:]*):([0-9]{1,5})$/.exec(name);
  return pair === null
    ? { host: name, port }
    : { host: pair[1] ?? "", port: pair[2] === undefined ? port : Number(pair[2]) };
}

/**
 * Returns a semaphore that runs `concurrency` tasks concurrently and queues the rest. A task gets null if the queue is full.
 */
function createSemaphore(concurrency: number): <T>(work: () => Promise<T>) => Promise<T | null> {
  const waiting: (() => void)[] = [];
  let running = 0;
  return async (work) => {
    if (running >= concurrency) {
      if (waiting.length >= WAITING_MAX) return null;
      await new Promise<void>((start) => waiting.push(start));
    } else {
      running += 1;
    }
    try {
      return await work();
    } finally {
      const start = waiting.shift();
      if (start === undefined) running -= 1;
      else start();
    }
  };
}

function isLoopback(address: string): boolean {
  return /^(127\.|0\.0\.0\.0$|::1?$)/.test(address);
}

async function lookUpWithSystem(host: string): Promise<readonly string[]> {
  try {
    return (await lookup(host, { all: true })).map((found) => found.address);
  } catch {
    return [];
  }
}

/**
 * Looks up a name in the hosts file. The file is read every time, because it is small, cached by Linux and may be
 * edited.
 */
function lookUpInHostsFile(file: string, host: string): readonly string[] {
  const text = tryOr("", () => (statSync(file).size > HOSTS_BYTES_MAX ? "" : readUtf8(file)));
  const wanted = normaliseDnsName(host);
  return text.split("\n").flatMap((line) => {
    const [address = "", ...names] = line.replace(/#.*/, "").trim().split(/\s+/);
    return isIP(address) !== 0 && names.some((name) => normaliseDnsName(name) === wanted) ? [address] : [];
  });
}
