/** Parses the values that the command line, the project file and the library share. Invalid text gives null. */
import type { ConfirmRequirement } from "../../../kernel/client/upload/uploader.ts";

export const HOSTS_MAX = 1_000_000;
export const CONFIRM_SYNTAX = `"all", "majority" or a whole number from 1 to ${HOSTS_MAX}`;
export const IMAGE_ID_PREFIX_SYNTAX = "an image ID, or a prefix of at least 4 hexadecimal digits";

/** Parses the number of servers that must confirm that they have the image, "all" or "majority". */
export function confirmRequirementOf(text: string): ConfirmRequirement | null {
  if (text === "all" || text === "majority") return text;
  const value = /^[0-9]{1,9}$/.test(text) ? Number(text) : 0;
  return value >= 1 && value <= HOSTS_MAX ? value : null;
}

/** Four digits are enough to distinguish a path's versions, and unlikely to match by accident. */
export function imageIdPrefixOf(text: string): string | null {
  return /^[0-9a-f]{4,64}$/i.test(text) ? text.toLowerCase() : null;
}

export const UPLOAD_MODES = ["append", "append_weak", "replace"] as const;
