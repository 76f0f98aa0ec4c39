/**
 * What the page `/downloading/` says of a path to which a newer version is on its way: listings name that one, since
 * servers agree on it, and readers go on with the one that is there.
 */
import { type ImageId, parseImageId, type VPath } from "../ids.ts";
import { isPage, type Page, textIn } from "../page.ts";
import { parseRfc3339 } from "../rfc3339.ts";
import { fromBase64 } from "../text.ts";
import type { Signature, SignedState } from "../wire/signed-state.ts";

export type Arriving = {
  /** The one on its way. */
  readonly image: ImageId;
  /** What is there meanwhile; null: nothing. Undefined: the server does not say, as one of 0.6.12. */
  readonly committed: SignedState | null | undefined;
  /** A client or other servers have the rest of it, as far as the server knows. */
  readonly hasSource: boolean;
  /** Why it does not show although it may be complete; null: it is fetched, or the server does not say. */
  readonly hold: Hold | null;
};
/** Servers that have to be content first, by name; and the step of the canary release. Or the check of the server itself. */
export type Hold = {
  readonly waitsFor: readonly string[];
  readonly step: number | null;
  readonly steps: number | null;
  readonly isChecked: boolean;
};

const ALGORITHM = "ssh-ed25519 ";
const SIGNATURE_BYTES = 64;

/** Null when nothing is on its way there. */
export function arrivingIn(page: Page, path: VPath): Arriving | null {
  const entry = Object.hasOwn(page, path) ? page[path] : null;
  if (!isPage(entry)) return null;
  const image = parseImageId(textIn(entry, "image_id") ?? "");
  return image === null
    ? null
    : {
        image,
        committed: committedIn(entry),
        hasSource: entry["has_source"] !== false,
        hold: holdIn(entry),
      };
}

function holdIn({ waits_for, canary, is_checked }: Page): Hold | null {
  const waitsFor = (Array.isArray(waits_for) ? waits_for : []).filter((each) => typeof each === "string");
  const isChecked = is_checked === true;
  if (waitsFor.length === 0 && !isChecked) return null;
  const [step, steps] = isPage(canary) ? [canary["step"], canary["steps"]] : [];
  const count = (value: unknown): number | null => (Number.isSafeInteger(value) ? Number(value) : null);
  return { waitsFor, step: count(step), steps: count(steps), isChecked };
}

function committedIn({ committed }: Page): Arriving["committed"] {
  if (!isPage(committed)) return committed === null ? null : undefined;
  return signedStateIn(committed) ?? undefined;
}

/** An image with its signatures, as pages list it. */
export function signedStateIn(entry: Page): SignedState | null {
  const image = parseImageId(textIn(entry, "image") ?? "");
  if (image === null) return null;
  const { signatures } = entry;
  return { image, signatures: Array.isArray(signatures) ? signatures.flatMap(signatureIn) : [] };
}

function signatureIn(entry: unknown): readonly Signature[] {
  const text = isPage(entry) ? textIn(entry, "signature") : null;
  const timestamp = isPage(entry) ? parseRfc3339(textIn(entry, "timestamp") ?? "") : null;
  const bytes = text?.startsWith(ALGORITHM) === true ? fromBase64(text.slice(ALGORITHM.length)) : null;
  return timestamp === null || bytes?.length !== SIGNATURE_BYTES ? [] : [{ timestamp, bytes }];
}
