/** Size limits for data received from the network, which is untrusted. */

/**
 * Maximum frame size, the same as in ciruela 0.6.12. It fits the index of about a million small files, or of 50 GB of
 * data.
 */
export const FRAME_BYTES_MAX = 101 * 1024 * 1024;
/** Maximum size of an index that fits into one frame, allowing for the rest of the message. */
export const INDEX_FRAME_BYTES_MAX = FRAME_BYTES_MAX - 1024;
/** Maximum size of a received datagram. This is the IPv4 limit, because ciruela 0.6.12 does not limit its packets. */
export const PACKET_RECEIVE_BYTES_MAX = 65_507;
/** Maximum CBOR nesting depth. The deepest valid message, a gossip packet with download progress, has 6 levels. */
export const CBOR_DEPTH_MAX = 16;
/**
 * Maximum number of CBOR items per message. Validating this many takes 20 ms. The limit does not apply to listings,
 * which have their own decoder.
 */
export const CBOR_ITEMS_MAX = 100_000;
/**
 * Maximum number of CBOR items in a request or notification. It is low because any client can send these, and the
 * largest valid upload request has only 60 items.
 */
export const REQUEST_ITEMS_MAX = 1_000;
/** Maximum CBOR items in a datagram, whose sender may be spoofed. Enough for a datagram full of 8-byte paths. */
export const PACKET_ITEMS_MAX = 8_192;
/** Maximum number of signatures on an upload or a stored version, one per signing key. */
export const SIGNATURES_MAX = 16;
/**
 * The nominal block size in which windows, credit and requests are counted. An image's real block size is in its index.
 */
export const CREDIT_UNIT_BYTES = 32 * 1024;
/**
 * Maximum number of blocks per request. The received blocks are written by a single disk request, which delays all
 * other disk requests.
 */
export const BLOCKS_PER_REQUEST_MAX = 64;
/** The same limit with the `compression` feature, so that files of 4 KiB can fill a long response. */
export const BLOCKS_PER_LONG_REQUEST_MAX = 256;
/** Maximum block data per response: eight full blocks, which take two seconds on a 1 Mbit/s link. */
export const BLOCKS_RESPONSE_BYTES_MAX = 256 * 1024;
/** Maximum block data per response with the `long-answers` feature: 32 full blocks, or 8 ms at 1 Gbit/s. */
export const LONG_RESPONSE_BYTES_MAX = 1024 * 1024;
/** Maximum block data in an uploader's response if the image has large blocks: four of them, or 8 ms at 4 Gbit/s. */
export const LARGE_RESPONSE_BYTES_MAX = 4 * 1024 * 1024;
/**
 * Maximum number of weak block checksums in one `GetSums` response (64 KiB). They cover 256 MiB of a file, which a
 * client reads in under a second.
 */
export const CHECKSUMS_PER_RESPONSE = 8_192;
/**
 * Maximum number of modification times in one `GetTimes` response (256 KiB). A server can stat this many files in about
 * a quarter of a second.
 */
export const MTIMES_PER_RESPONSE = 32_768;
/** Maximum size of an index that a client pushes with its upload. Servers request larger ones themselves. */
export const PUSHED_INDEX_BYTES_MAX = 64 * 1024;
/**
 * The same limit with the `compression` feature. A larger index is cheaper as a compressed response, and would not fit
 * into the first flight of a TCP connection anyway.
 */
export const PUSHED_INDEX_COMPRESSION_BYTES_MAX = 12 * 1024;
/** Maximum size of the changed file that a client pushes with its index, and of the list of servers that receive it. */
export const PUSHED_BLOCK_BYTES_MAX = 8 * 1024;
export const RECIPIENTS_MAX = 16;
/** The highest brotli quality that we use. Higher ones are much slower and save little more. */
export const COMPRESSION_LEVEL_MAX = 5;
/** Base-2 logarithm of the largest brotli window, which a decoder must allocate. It covers a long response. */
export const COMPRESSION_WINDOW_BITS = 20;
/** Maximum number of servers among which a client splits an upload. */
export const PARTS_MAX = 64;
/** Maximum number of entries in any list or map of a message, except a listing. */
export const ENTRIES_MAX = 10_000;
/** Maximum number of images in a listing, and so in a base directory, because a listing is sent as one message. */
export const LISTING_ENTRIES_MAX = 100_000;
/**
 * Maximum size of a listing in bytes, at 400 bytes per entry. That fits a name of maximum length with one signature, or
 * a typical name with three.
 */
export const LISTING_BYTES_MAX = LISTING_ENTRIES_MAX * 400;
/** Maximum length of untrusted free text that we keep for logging. */
export const TEXT_LENGTH_MAX = 256;
/** Maximum length of the explanation in an `AbortedImage`, which may name a file. */
export const DETAIL_LENGTH_MAX = 1_024;
/** A hook report includes at most this many characters from the end of the hook's output. */
export const HOOK_OUTPUT_LENGTH_MAX = 1_000;
/** Maximum timestamp: the largest exact JavaScript integer, which is about 285,000 years in milliseconds. */
export const TIMESTAMP_MAX = Number.MAX_SAFE_INTEGER;

/** Maximum number of records that a client submits at once, or that accompany a listing or an announced version. */
export const RECORDS_PER_MESSAGE_MAX = 64;
/** Maximum number of buckets of a log in one request. In a log of 10,000 entries, they hold about 300 kB. */
export const BUCKETS_PER_REQUEST_MAX = 16;
