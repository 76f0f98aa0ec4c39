/** Bounds of what comes from the network, each with its unit and reason. */

/** Largest frame, that of 0.6.12: an index of about a million small files, or of 50 GB. */
export const FRAME_BYTES_MAX = 101 * 1024 * 1024;
/** Text of an index that fits into one, with what stands around it. */
export const INDEX_FRAME_BYTES_MAX = FRAME_BYTES_MAX - 1024;
/** What we receive in one datagram: 0.6.12 packs without a limit, IPv4 ends here. */
export const PACKET_RECEIVE_BYTES_MAX = 65_507;
/** Nested containers; the deepest message of the protocol, a packet with progress, has 6. */
export const CBOR_DEPTH_MAX = 16;
/** Items of one message that the codec reads, which listings are not; walking as many takes 20 ms. */
export const CBOR_ITEMS_MAX = 100_000;
/** The same of a request or notification: an upload with all its signatures has 60. Any client may send them. */
export const REQUEST_ITEMS_MAX = 1_000;
/** The same of a datagram: as many paths of eight bytes as fit. Its sender may be made up. */
export const PACKET_ITEMS_MAX = 8_192;
/** Signatures of one state: as many keys as an upload is signed with. */
export const SIGNATURES_MAX = 16;
/** The unit in which windows, credit and requests count: a "large block". How long the blocks of an image are, its index says. */
export const CREDIT_UNIT_BYTES = 32 * 1024;
/** Blocks of one question: their files are written by one request of the disk, which others wait for. */
export const BLOCKS_ASKED_MAX = 64;
/** Bytes of its answer: eight large blocks, which a line of a megabit carries in two seconds. */
export const BLOCKS_ANSWER_BYTES_MAX = 256 * 1024;
/** The same with the feature `long-answers`: 32 large blocks, which a line of a gigabit carries in 8 ms. */
export const LONG_ANSWER_BYTES_MAX = 1024 * 1024;
/** Blocks whose sums are one answer, of 64 KiB: 256 MiB of a file, which a client reads in less than a second. */
export const SUMS_BLOCKS = 8_192;
/** Entries whose times are one answer, of 256 KiB: a server looks at as many files in about a quarter of a second. */
export const TIMES_ENTRIES = 32_768;
/** Of an index that a client sends with its upload; servers request longer ones. */
export const INDEX_SENT_BYTES_MAX = 64 * 1024;
/** Servers among which a client divides its work. */
export const PARTS_MAX = 64;
/** Entries of any list or map of a message, but for a listing. */
export const ENTRIES_MAX = 10_000;
/** Images of one base directory. A listing is one message, so a server with more images could not send it. */
export const LISTING_ENTRIES_MAX = 100_000;
/** The same in bytes: names as long as a disk takes and one signature each, or names of usual length and three. */
export const LISTING_BYTES_MAX = LISTING_ENTRIES_MAX * 400;
/** Free text from outside that is kept for a log line. */
export const TEXT_LENGTH_MAX = 256;
/** Maximum length of the explanation in an `AbortedImage`, which may name a file. */
export const DETAIL_LENGTH_MAX = 1_024;
/** The last lines of what a hook has printed. */
export const HOOK_OUTPUT_LENGTH_MAX = 1_000;
/** Timestamps are numbers: exact up to here, some 285,000 years. */
export const TIMESTAMP_MAX = Number.MAX_SAFE_INTEGER;
