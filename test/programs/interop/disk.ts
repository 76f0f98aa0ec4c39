/** Reads and writes a server's database files, whose format is common to 0.6.12 and this implementation. */
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { asArray, asHex, asMap, decode, encode, map } from "../../rig/speaker/cbor.ts";
import { imageOf, isSignedBy, type UploadKeyPair, signedPayloadOf, sign } from "./image.ts";
import { findTreeDifference, type FixtureTree, writeTree } from "./tree.ts";

export type StoredState = {
  readonly image: string;
  readonly signatures: readonly { readonly timestamp: number; readonly bytes: Buffer }[];
};

export const stateFile = (db: string, path: string): string => `${db}/signatures${path}.state`;
export const uploadRecordFile = (db: string, path: string): string => `${db}/signatures${path}.new.state`;
export const indexFile = (db: string, id: string): string => `${db}/indexes/${id.slice(0, 2)}/${id}.ds1`;

/** Reads a state file. Returns null if the file does not exist, and throws if it is invalid. */
export function readState(file: string): StoredState | null {
  if (!existsSync(file)) return null;
  const fields = asMap(decode(readFileSync(file)));
  const signatures = asArray(fields.get("signatures")).map((each) => {
    const [timestamp, pair] = asArray(each);
    const bytes = asArray(pair)[1];
    return {
      timestamp: Number(timestamp),
      bytes: bytes instanceof Uint8Array ? Buffer.from(bytes) : Buffer.of(),
    };
  });
  return { image: asHex(fields.get("image")), signatures };
}

/**
 * Checks that a server has a complete image at `path`: files, index, state and a valid signature. Returns the first
 * mismatch, or null.
 */
export function findImageMismatch(
  db: string,
  directory: string,
  path: string,
  content: FixtureTree,
  keys: readonly UploadKeyPair[],
): string | null {
  const files = findTreeDifference(directory, content);
  if (files !== null) return files;
  const { id, index } = imageOf(content);
  const state = readState(stateFile(db, path));
  if (state === null) return `there is no state of ${path}`;
  if (state.image !== id) return `the state of ${path} names ${state.image}, not ${id}`;
  const good = state.signatures.some(({ timestamp, bytes }) =>
    keys.some((key) => isSignedBy(key, signedPayloadOf(path, id, timestamp), bytes)),
  );
  if (!good) return `no signature in the state of ${path} holds`;
  if (existsSync(uploadRecordFile(db, path))) return `${path} is still being downloaded`;
  if (!existsSync(indexFile(db, id))) return `there is no index of ${id}`;
  return readFileSync(indexFile(db, id)).equals(index)
    ? null
    : `the index of ${id} is not what the tree makes`;
}

/**
 * Writes an image and its database files directly to a server's disk, as if it had been uploaded. The server must be
 * stopped.
 */
export function writeStoredImage({
  db,
  directory,
  path,
  content,
  signedAt,
  key,
}: {
  readonly db: string;
  readonly directory: string;
  readonly path: string;
  readonly content: FixtureTree;
  readonly signedAt: number;
  readonly key: UploadKeyPair;
}): void {
  const { id, index } = imageOf(content);
  const signature = ["ssh-ed25519", sign(key, signedPayloadOf(path, id, signedAt))];
  const state = map({ image: Buffer.from(id, "hex"), signatures: [[BigInt(signedAt), signature]] });
  writeTree(directory, content);
  for (const [file, bytes] of [
    [indexFile(db, id), index],
    [stateFile(db, path), encode(state)],
  ] as const) {
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, bytes);
  }
}

/** Lists the images in a directory, skipping temporary entries, whose names start with a dot. */
export function imagesIn(directory: string): readonly string[] {
  return existsSync(directory)
    ? readdirSync(directory)
        .filter((name) => !name.startsWith("."))
        .sort((a, b) => (a < b ? -1 : 1))
    : [];
}
