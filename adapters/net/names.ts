/**
 * Names to addresses. `/etc/hosts` first, as everywhere on the machine; then name servers, asked on sockets, because
 * the system's own resolver holds one of Node's four threads for each question; that one is asked last, a few at a
 * time, for what only it knows (search domains, other sources).
 */
import { lookup } from "node:dns/promises";
import { statSync } from "node:fs";
import { isIP } from "node:net";
import type { Address } from "../../kernel/ids.ts";
import { readUtf8 } from "../utf8-file.ts";
import { isOddAddress, isUsablePort, normalHost, normalName, writtenAddress } from "./address.ts";
import type { Names } from "../port.ts";
import { createNameServers } from "./resolver.ts";

const ASKED_AT_ONCE_MAX = 32; // sockets
const SYSTEM_AT_ONCE_MAX = 2; // of four threads: the others verify signatures meanwhile
const WAITING_MAX = 10_000; // as many as a peer file has lines; what is beyond does not resolve
const ADDRESSES_MAX = 4_096; // of one name: as many as an answer has room for
const SERVICE_TARGETS_MAX = 1_024; // servers of one service
const HOSTS_FILE = "/etc/hosts";
const HOSTS_BYTES_MAX = 1024 * 1024;

export type NamesOptions = {
  /** For names without a port, when no SRV record has one. */
  readonly port: number;
  readonly hostsFile?: string;
  /** `IP[:PORT]` of name servers, instead of the system's. */
  readonly servers?: readonly string[];
};

export type SystemNames = Names & {
  /** Another text when other name servers are asked than before. */
  readonly version: () => string;
};

export function createNames(options: NamesOptions): SystemNames {
  const hostsFile = options.hostsFile ?? HOSTS_FILE;
  const { servers } = options;
  const nameServers = createNameServers(servers === undefined ? undefined : () => servers);
  const asking = createGate(ASKED_AT_ONCE_MAX);
  const asksSystem = createGate(SYSTEM_AT_ONCE_MAX);

  async function ask(host: string): Promise<readonly string[]> {
    const [four, six] = await Promise.all([
      nameServers.ask((resolver) => resolver.resolve4(host)),
      nameServers.ask((resolver) => resolver.resolve6(host)),
    ]);
    return [...four, ...six];
  }

  /** Resolves `_service._protocol.domain`. A record with port 0, which RFC 2782 allows, gets the default port. */
  async function findService(service: string, defaultPort: number): Promise<readonly Address[]> {
    const records = await asking(() => nameServers.ask((resolver) => resolver.resolveSrv(service)));
    // A target of "." means that there is no such service (RFC 2782); its name comes as an empty one.
    const targets = (records ?? []).filter(({ name }) => name !== "" && name !== "." && !isOddAddress(name));
    const found = await Promise.all(
      targets.slice(0, SERVICE_TARGETS_MAX).map(async ({ name, port }) => {
        const addresses = isIP(name) === 0 ? await find(name) : [name];
        return addresses.map((each) => writtenAddress(each, isUsablePort(port) ? port : defaultPort));
      }),
    );
    return [...new Set(found.flat())].toSorted().slice(0, ADDRESSES_MAX);
  }

  async function find(host: string): Promise<readonly string[]> {
    const listed = hostsNamed(hostsFile, host);
    if (listed.length > 0) return listed;
    const told = await asking(() => ask(host));
    // The owner of a name's zone could otherwise make us connect to services that listen on this machine alone.
    if (told === null || told.length > 0)
      return (told ?? []).filter((address) => !isLoopback(normalHost(address)));
    return (await asksSystem(() => askSystem(host))) ?? [];
  }

  return {
    version: () => nameServers.version(),
    resolve(name, done, usual = options.port) {
      const { host, port } = splitName(name, usual);
      const addresses = (found: readonly string[]): readonly Address[] => [
        ...new Set(found.slice(0, ADDRESSES_MAX).map((each) => writtenAddress(each, port))),
      ];
      if (isIP(host) !== 0) return done(addresses([host]));
      if (host === "" || isOddAddress(host)) return done([]); // older servers tell any line of their peers.txt
      if (host.startsWith("_")) return void findService(host, port).then(done);
      void find(host).then((found) => done(addresses(found)));
    },
  };
}

/** `HOST`, `HOST:PORT`, an IPv6 address, or one in brackets with or without a port. */
export function splitName(name: string, port: number): { readonly host: string; readonly port: number } {
  const brackets = /^\[([^\]]*)\](?::([0-9]{1,5}))?$/.exec(name);
  const pair = brackets ?? /^([^:]*):([0-9]{1,5})$/.exec(name);
  return pair === null
    ? { host: name, port }
    : { host: pair[1] ?? "", port: pair[2] === undefined ? port : Number(pair[2]) };
}

/** Runs so many at once; the rest waits in order, and beyond the bound gets null. */
function createGate(atOnce: number): <T>(work: () => Promise<T>) => Promise<T | null> {
  const waiting: (() => void)[] = [];
  let running = 0;
  return async (work) => {
    if (running >= atOnce) {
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

async function askSystem(host: string): Promise<readonly string[]> {
  try {
    return (await lookup(host, { all: true })).map((found) => found.address);
  } catch {
    return [];
  }
}

/** Read each time: it is small, cached by the system, and edited while we run. */
function hostsNamed(file: string, host: string): readonly string[] {
  let text: string;
  try {
    if (statSync(file).size > HOSTS_BYTES_MAX) return [];
    text = readUtf8(file);
  } catch {
    return [];
  }
  const wanted = normalName(host);
  return text.split("\n").flatMap((line) => {
    const [address = "", ...names] = line.replace(/#.*/, "").trim().split(/\s+/);
    return isIP(address) !== 0 && names.some((name) => normalName(name) === wanted) ? [address] : [];
  });
}
