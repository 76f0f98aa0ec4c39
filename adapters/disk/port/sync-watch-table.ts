/** The size of the table in `sync-watches.ts`. The thread pool allocates it even where the native bindings do not load. */

/**
 * Maximum number of directory descriptors to keep open. It exceeds the number of stages that a server downloads into at
 * once.
 */
const WATCHES_MAX = 64;
export const SYNC_WATCH_TABLE_BYTES = WATCHES_MAX * Int32Array.BYTES_PER_ELEMENT;
