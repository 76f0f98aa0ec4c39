/** Parses the values that the command line, the project file and the library share. Invalid text gives null. */
import { CONFIRM_KEYWORDS, type ConfirmRequirement } from "../../../kernel/core/model/confirm-requirement.ts";

export const HOSTS_MAX = 1_000_000;
export const CONFIRM_SYNTAX = `${CONFIRM_KEYWORDS.map((each) => `"${each}"`).join(", ")} or a whole number from 1 to ${HOSTS_MAX}`;
export const CONFIRM_PLACEHOLDER = `${CONFIRM_KEYWORDS.join("|")}|N`;
export const IMAGE_ID_PREFIX_SYNTAX = "an image ID, or a prefix of at least 4 hexadecimal digits";

/** Parses the number of servers that must confirm that they have the image, or a keyword. */
export function confirmRequirementOf(text: string): ConfirmRequirement | null {
  const keyword = CONFIRM_KEYWORDS.find((each) => each === text);
  if (keyword !== undefined) return keyword;
  const value = /^[0-9]{1,9}$/.test(text) ? Number(text) : 0;
  return value >= 1 && value <= HOSTS_MAX ? value : null;
}

/** Four digits are enough to distinguish a path's versions, and unlikely to match by accident. */
export function imageIdPrefixOf(text: string): string | null {
  return /^[0-9a-f]{4,64}$/i.test(text) ? text.toLowerCase() : null;
}

export const UPLOAD_MODES = ["append", "append_weak", "replace"] as const;
