/**
 * Checks who signed an existing version before the user signs on top of it.
 *
 * A signature covers every file of a version, including files that the user has never seen, so a command must not
 * blindly sign content that it got from a server. If the existing signer is not trusted, the command fails with
 * `--trusted-keys`, `ciruela edit` prompts on a terminal, and anything else prints a warning.
 */
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import type { Reading } from "../../../kernel/client/reader.ts";
import { type ImageId, keyOf } from "../../../kernel/ids.ts";
import { printPublicKey } from "../../keys/public.ts";
import { addTrustedKey, type Scope, trustedKeysFile, trustedLine } from "../../trust/trusted-keys.ts";
import { jsonObject } from "../output/objects.ts";
import { READING_REASONS, sentenceOf } from "../output/reasons.ts";
import { printable, quoted } from "../output/text.ts";
import type { Voice } from "../output/voice.ts";
import { agrees } from "./editor.ts";
import { type Signer, signerAt, signerSentence } from "./signer.ts";
import { trustedKeysSentence, type Trust } from "./trust.ts";

export type Base = {
  readonly scope: Scope;
  readonly image: ImageId;
  readonly signer: Signer;
  readonly trust: Trust;
  /** Set if the version is being signed as the pre-signed rollback target of a canary rollout. */
  readonly isRollbackTarget?: true;
};

/**
 * Returns an error message if `--trusted-keys` excludes the version's signer. Otherwise returns null, after warning if
 * the signer is untrusted.
 */
export function refusalOf(base: Base, voice: Voice): string | null {
  const { scope, image, signer, trust } = base;
  if (signer.trust === "trusted") return null;
  const { path } = scope;
  tellProblems(trust, voice);
  if (trust.mustBeSigned)
    return `${printable(path)}: not_signed: ${sentenceOf(READING_REASONS.not_signed)} (${signerSentence(image, signer)})`;
  const key = signer.key === null ? null : printPublicKey(signer.key);
  const message = `warning: ${strangerSentence(base)}. ${adviceOf(base)}`;
  const about = { path, image, key, key_comment: signer.comment };
  voice.note(message, jsonObject("warning", { reason: "untrusted_signer", message, ...about }));
  return null;
}

/**
 * Looks up and checks the signer of a version that was just read. Returns an error message, or null if the command may
 * proceed.
 */
export async function refusalOfRead(
  scope: Scope,
  { index: { image }, origin }: Extract<Reading, { ok: true }>,
  trust: Trust,
  voice: Voice,
): Promise<string | null> {
  return refusalOf({ scope, image, trust, signer: await signerAt(scope, image, origin, trust) }, voice);
}

/**
 * Asks the user whether to trust the version's signer. If the user agrees and the key is known, adds it to
 * `trusted_keys`.
 */
export async function agreesTo(base: Base, voice: Voice): Promise<boolean> {
  const { scope, signer, trust } = base;
  if (signer.trust === "trusted") return true;
  tellProblems(trust, voice);
  voice.note(`${strangerSentence(base)}.`);
  if (signer.key === null) {
    voice.note(adviceOf(base));
    return agrees("Continue anyway?");
  }
  voice.note("The key's owner can print its fingerprint with `ssh-keygen -lf KEY.pub`.");
  const where = `all of ${printable(`/${keyOf(scope.path)}`)} at ${scope.entryPoints.join(", ")}`;
  if (!(await agrees(`Trust this key permanently for ${where}?`))) return false;
  const file = trustedKeysFile(process.env);
  const why = addTrustedKey(file, scope, signer.key, signer.comment ?? "");
  const kept = `the key was added to ${quoted(file ?? "")}`;
  voice.note(why === null ? kept : `warning: the key is trusted for this command only: ${why}`);
  return true;
}

function tellProblems(trust: Trust, voice: Voice): void {
  const message = trustedKeysSentence(trust);
  if (message !== null) voice.note(message, jsonObject("warning", { reason: "trusted_keys_wrong", message }));
}

function strangerSentence(base: Base): string {
  const yours =
    base.isRollbackTarget === true
      ? "you are signing it as the rollback target of this rollout"
      : "your signature will also cover its files";
  return `${printable(base.scope.path)}: ${signerSentence(base.image, base.signer)}; ${yours}`;
}

function adviceOf({ scope, signer: { key, trust } }: Base): string {
  const found = trustedKeysFile(process.env);
  if (found === null) return "Use --trusted-keys to list the keys that deploy to this path";
  const file = `${quoted(found)}${existsSync(dirname(found)) ? "" : " (create its directory first)"}`;
  if (trust === "expired") return `If the key is still in use, update its expiry-time in ${file}`;
  if (key === null)
    return `Add the keys that deploy to this path to ${file}, or list them with --trusted-keys`;
  return `If you know the key, add this line to ${file}: ${trustedLine(scope, key)}`;
}
