/**
 * Keys of a cluster without their mathematics: a sealed datagram names its key, its run and its count, and only a station that
 * has the key gets what is inside. A connection proves what both sides have.
 */
import type { Address } from "../../kernel/ids.ts";
import type { KeyId, Proof, Seal, Security, SecurityMode } from "../../kernel/security.ts";
import type { PublicKey } from "../../kernel/signature/public-key.ts";

/** What a process has for its proofs. */
export type Secrets = {
  security: Security;
  /** Of a client: the public parts of its user's keys. */
  user: readonly PublicKey[];
  /** Of this process alone. */
  run: string;
  /** Datagrams that it has sealed. */
  count: number;
};

/** A datagram on its way. `isWhole`: no bit of it has changed. */
export type Sealed = { readonly seal: Seal; readonly isWhole: boolean };

/** Where a seal was made, for which address, and when, in virtual microseconds. */
export type Origin = {
  readonly host: string;
  readonly address: Address;
  readonly to: Address;
  readonly at: number;
  /** Of its sender then. */
  readonly mode: SecurityMode;
};

const origins = new WeakMap<Seal, Origin>();

/** Undefined for a seal that no process has made. */
export function originOf(seal: Seal): Origin | undefined {
  return origins.get(seal);
}

export function keyNamed(name: string): KeyId {
  return `SHA256:${name.padEnd(43, "A")}` as KeyId;
}

export function sealedBy(secrets: Secrets, origin: Omit<Origin, "mode">): Sealed | undefined {
  const [key] = secrets.security.keys;
  if (key === undefined) return undefined;
  secrets.count += 1;
  const seal: Seal = { key, run: secrets.run, count: secrets.count };
  origins.set(seal, { ...origin, mode: secrets.security.mode });
  return { seal, isWhole: true };
}

export function opens({ security }: Secrets, { seal, isWhole }: Sealed): boolean {
  return isWhole && security.mode !== "open" && security.keys.includes(seal.key);
}

export type Proofs = { readonly ofDialler?: Proof; readonly ofAcceptor?: Proof };

/**
 * What two sides prove to each other; null when they do not come together. A closed server refuses a connection in plain, and a
 * dialler with a key then tries it with TLS, unless it is new and follows.
 */
export function proofsOf(
  dialler: Secrets,
  acceptor: Secrets,
  tls: boolean,
  isClient: boolean,
): Proofs | null {
  const { mode, keys } = acceptor.security;
  if (isClient) return mode === "closed" ? { ofDialler: { by: "user", keys: dialler.user } } : {};
  if (!tls && mode !== "closed") return {};
  if (!tls && dialler.security.follows === true) return null;
  // The acceptor shows the key that is asked for if it has it, and else its first one.
  const [asked] = dialler.security.keys;
  const key = asked !== undefined && keys.includes(asked) ? asked : keys[0];
  if (key === undefined || mode === "open" || !dialler.security.keys.includes(key)) return null;
  return { ofDialler: { by: "cluster", key }, ofAcceptor: { by: "cluster", key } };
}
