/**
 * Remembers the deploy keys that this server has accepted, so that it can still name the signer of a version after the
 * key has been revoked. A signature does not identify its key.
 *
 * These keys grant nothing: only the key files authorise. An unreadable or unwritable file therefore loses only names.
 */
import type { KeyRing } from "../../../kernel/boundary/config.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import { readDatabaseFile, storeDatabaseFile } from "../../disk/database-file.ts";
import { tryOr } from "../../process/io/os-error.ts";

const FILE_NAME = "known-keys.json";
/** Limits the keys that are tried for a signature which no current key has made. */
const FORMER_KEYS_MAX = 200;

/** Maps each key to its comment. Current keys come first, followed by the most recently removed ones. */
export type KeyComments = ReadonlyMap<PublicKey, string | null>;

/** Returns a function that records a key ring and returns all known keys. Its result is the same object until they change. */
export function openKnownKeys(db: string): (ring: KeyRing) => KeyComments {
  let known = readKnownKeys(db);
  let saved = serialise(known);
  let lastRing: KeyRing | null = null;
  return (ring) => {
    if (ring === lastRing) return known;
    lastRing = ring;
    const keys = [...ring.master, ...[...ring.named.values()].flat(), ...ring.ending.map(({ key }) => key)];
    const current = new Map(keys.map((key) => [key, ring.comments?.get(key) ?? null]));
    const former = [...known].filter(([key]) => !current.has(key)).slice(0, FORMER_KEYS_MAX);
    known = new Map([...current, ...former]);
    const text = serialise(known);
    try {
      if (text !== saved) storeDatabaseFile(db, FILE_NAME, text);
      saved = text;
    } catch {
      // The next change of the keys writes the file again.
    }
    return known;
  };
}

function serialise(keys: KeyComments): string {
  return JSON.stringify(Object.fromEntries(keys));
}

function readKnownKeys(db: string): KeyComments {
  const entries = tryOr([], () => Object.entries(JSON.parse(readDatabaseFile(db, FILE_NAME)) as object));
  return new Map(
    entries
      .filter(([key]) => /^[0-9a-f]{64}$/.test(key))
      .map(([key, comment]) => [key as PublicKey, typeof comment === "string" ? comment : null]),
  );
}
