/** The part of a receipt that names the files which a program had added to the replaced version. */
import { type Decoded, struct } from "./cbor/schema.ts";
import { shortText, unsigned } from "./cbor/value-codecs.ts";

/** The receipt of a peer must fit in a datagram. */
export const ADDED_FILE_LENGTH_MAX = 60;

/** `file` is the first of `count` entries, relative to the deployed path. */
export const ADDED_FILES = struct({ file: shortText, count: unsigned });
export type AddedFilesReport = Decoded<typeof ADDED_FILES>;
