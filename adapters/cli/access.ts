/**
 * How this run of the client reaches servers that speak TLS: which clusters it believes, and with which keys it proves its user. A
 * process runs one command, so that this is set once, before the first connection.
 */
import { isIP } from "node:net";
import { setTimeout } from "node:timers/promises";
import type { Address } from "../../kernel/ids.ts";
import type { KeyId } from "../../kernel/security.ts";
import { type Result, accepted, refused } from "../../kernel/result.ts";
import { readTextFile, wideEncoding } from "../config/text-file.ts";
import { gatherKeys, usableKeys } from "../keys/gather.ts";
import { type KeyChoice, KeysWrong, type SigningKey } from "../keys/private.ts";
import type { AgentWarning } from "../keys/sign.ts";
import { splitAddress, writtenAddress } from "../net/address.ts";
import type { Names } from "../port.ts";
import { createClientDialler, type TrustNews } from "../trust/client-dialler.ts";
import type { Dialler } from "../trust/dialler.ts";
import { knownClustersFile, parseFingerprints, readKnownClusters } from "../trust/known-clusters.ts";
import { quoted } from "./output/text.ts";
import { noteRefusal, noteTry } from "./output/unreachable.ts";

export type Access = {
  readonly dialler: Dialler;
  /** The same names, whose addresses are known by them from then on. */
  readonly naming: (names: Names) => Names;
  /**
   * Whether a question to the user has held up this process since that moment of `performance.now()`: it may have missed answers of
   * servers. Waits for the user's answer if there is none yet.
   */
  readonly wasHeldUp: (since: number) => Promise<boolean>;
  /** Whether a closed cluster knows none of the user's keys. */
  readonly isKeyRefused: () => boolean;
  /** Prints each warning once. */
  readonly warn: (warning: AgentWarning) => void;
  /** Hears from now on why the command cannot go on: its keys. */
  readonly onFailure: (failed: (error: unknown) => void) => void;
};

export type AccessOptions = KeyChoice & {
  /** Of `--cluster`. */
  readonly cluster: string | null;
  readonly isOneCluster: boolean;
  /** Those that are gathered already; null: when a server wants a proof. */
  readonly keys: readonly SigningKey[] | null;
  readonly tell: (news: TrustNews, file: string | null) => void;
  readonly warn: (warning: AgentWarning) => void;
};

/** Servers close connections that were kept waiting, within this time: a new one that comes meanwhile may end, too. */
const CLOSED_MS = 5_000;
const AGAIN_MS = 500;
/** Without a question keys are found in some milliseconds. */
const HELD_UP_MS = 300;

type Environment = Readonly<Record<string, string | undefined>>;

let access: Access | null = null;

/** Null for a program that speaks in plain alone. */
export function accessOfRun(): Access | null {
  return access;
}

export function openAccess(options: AccessOptions, environment: Environment): Result<null, "usage"> {
  const [name, value] =
    options.cluster === null
      ? (["CIRUELA_CLUSTER", environment["CIRUELA_CLUSTER"] ?? ""] as const)
      : (["--cluster", options.cluster] as const);
  const named = value === "" && options.cluster === null ? accepted(null) : fingerprintsOf(name, value);
  if (!named.ok) return named;
  const file = knownClustersFile(environment);
  const hosts = new Map<Address, string>();
  const gathered = new Map<boolean, Promise<readonly SigningKey[]>>();
  const gather = async (mayAsk: boolean): Promise<readonly SigningKey[]> => {
    if (options.keys !== null) return options.keys;
    if (!mayAsk) return usableKeys(options, environment);
    const startedAt = performance.now();
    const gathering = gatherKeys(options, environment);
    answered = gathering.catch(() => {}); // the next session meets it
    const { keys, problems } = await gathering;
    if (performance.now() - startedAt > HELD_UP_MS) heldUpTo = performance.now();
    if (problems.length > 0) throw new KeysWrong(problems.join("; "));
    return keys;
  };
  let failed: Parameters<Access["onFailure"]>[0] = () => {};
  let heldUpTo = 0;
  let answered: Promise<unknown> = Promise.resolve();
  let isKeyRefused = false;
  const warned = new Set<string>();
  const warn = (warning: AgentWarning): void => {
    if (!warned.has(warning.message)) options.warn(warning);
    warned.add(warning.message);
  };
  access = {
    warn,
    isKeyRefused: () => isKeyRefused,
    async wasHeldUp(since) {
      await answered;
      if (heldUpTo === 0 || heldUpTo + CLOSED_MS <= since) return false;
      await setTimeout(AGAIN_MS);
      return true;
    },
    onFailure(next) {
      failed = next;
    },
    naming: (names) => ({
      resolve(text, done, port) {
        const known = (addresses: readonly Address[]): void => {
          for (const address of addresses) if (!hosts.has(address)) hosts.set(address, hostOf(text, address));
          done(addresses);
        };
        names.resolve(text, known, port);
      },
    }),
    dialler: createClientDialler({
      known: readKnownClusters(file),
      named: named.value,
      isOneCluster: options.isOneCluster,
      hostOf: (address) => hosts.get(address) ?? address,
      keys(mayAsk) {
        const found = gathered.get(mayAsk) ?? gather(mayAsk);
        gathered.set(mayAsk, found);
        return found;
      },
      tell(news) {
        isKeyRefused ||= news.kind === "key_not_allowed";
        noteRefusal(news.host, news);
        for (const [address, host] of hosts) if (host === news.host) noteRefusal(address, news);
        options.tell(news, file);
      },
      tried: noteTry,
      warn,
      failed: (error) => failed(error),
    }),
  };
  return accepted(null);
}

/** The name that was written, with the port that it has led to. */
function hostOf(text: string, address: Address): string {
  const name = isIP(text) === 0 ? text.replace(/:[0-9]+$/, "").toLowerCase() : text;
  if (name.startsWith("[") || isIP(name) !== 0) return address;
  return writtenAddress(name, splitAddress(address).port);
}

const IN_TEXT = /SHA256:[A-Za-z0-9+/]{43}/g;

/** Fingerprints, or those in a file, such as what `ciruela-server keygen` has printed. */
function fingerprintsOf(name: string, value: string): Result<readonly KeyId[], "usage"> {
  const written = parseFingerprints(value);
  if (written !== null) return accepted(written);
  const advice = "give the fingerprint printed by `ciruela-server keygen`, or a file that contains it";
  if (value === "" || value.startsWith("SHA256:"))
    return refused("usage", `${name} ${quoted(value)} is not a fingerprint; ${advice}`);
  const read = readTextFile(value);
  const wrong =
    read.kind === "read"
      ? (wideEncoding(value, read.bytes)?.what ?? "contains no fingerprint")
      : read.kind === "wrong"
        ? read.what
        : "no such file";
  const found = read.kind === "read" ? read.bytes.toString("utf8").match(IN_TEXT) : null;
  if (found === null) return refused("usage", `${name} ${quoted(value)}: ${wrong}; ${advice}`);
  return accepted(found as readonly string[] as readonly KeyId[]);
}
