/** The in-memory form of a directory tree that a script uploads. */
import type { ByteString } from "../../../../kernel/core/base/text.ts";

export type ContentEntry =
  | { readonly kind: "directory" }
  | { readonly kind: "file"; readonly bytes: Uint8Array; readonly executable: boolean }
  | { readonly kind: "link"; readonly target: ByteString };

/**
 * A directory tree as a map from path (`a/b`, one byte per character) to entry. Each directory precedes its children.
 */
export type Content = ReadonlyMap<string, ContentEntry>;
