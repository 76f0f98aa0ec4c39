/** The format of `services` in the database: the facts about listed services that must survive a restart. Older releases ignore the file. */
import { encodeCbor } from "../cbor/codec.ts";
import { type Decoded, advisory, decodeFile, orElse, struct, validItemsOf } from "../cbor/schema.ts";
import { flag, text, unsigned } from "../cbor/value-codecs.ts";

const FILE = struct({
  /** True if the server started without data, and `/caught-up` has not succeeded since. */
  joining: orElse(flag, false),
  /** The failed units that the server is about to reset and start, with the invocation that failed. */
  starting: orElse(validItemsOf(struct({ unit: text, invocation: text })), []),
  /** The wall-clock times of the latest starts of each unit that polkit does not let the server reset. */
  paced: advisory(validItemsOf(struct({ unit: text, times: validItemsOf(unsigned) }))),
});
export type PersistedServices = Decoded<typeof FILE>;

export function encodeServices(state: PersistedServices): Uint8Array<ArrayBuffer> {
  return encodeCbor(FILE.encode(state));
}

export function decodeServices(bytes: Uint8Array): PersistedServices | null {
  return decodeFile(FILE, bytes);
}
