/**
 * Checks who signed an existing version before the user signs on top of it.
 *
 * A signature covers every file of a version, including files that the user has never seen, so a command must not
 * blindly sign content that it got from a server. If the existing signer is not trusted, the command fails with
 * `--trusted-keys`, `ciruela edit` prompts on a terminal, and anything else prints a warning. A revoked key is refused
 * before this check (`kernel/client/update/change-guards.ts`), unless the user has named the version.
 */
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { isCiJob } from "../../process/platform.ts";
import type { VersionSigner } from "../../../kernel/client/deployment/history.ts";
import type { ReadResult } from "../../../kernel/client/read/reader.ts";
import type { ListedVersion } from "../../../kernel/client/survey/survey.ts";
import { type ImageId, keyOf } from "../../../kernel/core/model/ids.ts";
import { printFingerprint, printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";
import { addTrustedKey, trustedKeysFile, formatTrustedLine } from "./trusted-keys-file.ts";
import { jsonObject } from "../report/json-schema.ts";
import { READ_REASONS, formatReasonText } from "../report/reason-codes.ts";
import { printable, quoted, shortId } from "../report/text-formatting.ts";
import type { Reporter } from "../report/reporter.ts";
import type { Prompt } from "../settings.ts";
import { COMMENT_LENGTH_MAX, identifySigner, lookUpSigner, describeSigner } from "./identify-signer.ts";
import { NO_TRUST, type TrustPolicy, type SignerLookup, warnAboutTrustedKeysFile } from "./trusted-keys.ts";

export type BaseSignerCheck = {
  readonly scope: SignerLookup;
  readonly image: ImageId;
  readonly signer: VersionSigner;
  readonly trust: TrustPolicy;
  /** Set if the version is being signed as the pre-signed rollback target of a canary rollout. */
  readonly isRollbackTarget?: true;
  /** True if another step refuses or warns about a revoked key, so that a warning would only repeat it. */
  readonly isRevocationHandled?: boolean;
};

/**
 * Returns an error message if `--trusted-keys` excludes the version's signer. Otherwise returns null, after warning if
 * the signer is untrusted.
 */
export function checkBaseSigner(base: BaseSignerCheck, reporter: Reporter): string | null {
  const { scope, image, signer, trust } = base;
  if (signer.trust === "trusted") return null;
  const { path } = scope;
  warnAboutTrustedKeysFile(trust, reporter);
  if (trust.mustBeSigned)
    return `${printable(path)}: not_signed: ${formatReasonText(READ_REASONS.not_signed)} (${describeSigner(image, signer)})`;
  if (signer.isRevoked && base.isRevocationHandled === true) return null;
  const key = signer.key === null ? null : printPublicKey(signer.key);
  // A rollout with `retain` signs one version's files both as its base and as its fallback.
  if (!isFirstMention(reporter, `${path} ${image}`)) return null;
  const advice = isFirstMention(reporter, `${path} ${key}`) ? `. ${formatTrustAdvice(base)}` : "";
  const message = `warning: ${summariseUntrustedSigner(base)}${advice}`;
  const fields = { path, image, key, key_comment: signer.comment };
  reporter.note(message, jsonObject("warning", { reason: "untrusted_signer", message, ...fields }));
  return null;
}

/** The versions and keys about which each command has warned. */
const mentioned = new WeakMap<Reporter, Set<string>>();

function isFirstMention(reporter: Reporter, subject: string): boolean {
  const known = mentioned.get(reporter) ?? new Set();
  if (known.has(subject)) return false;
  mentioned.set(reporter, known.add(subject));
  return true;
}

/**
 * Looks up and checks the signer of a version that was just read. Returns an error message, or null if the command may
 * proceed.
 */
export async function checkSignerOfRead(
  scope: SignerLookup,
  { index: { image }, provenance }: Extract<ReadResult, { ok: true }>,
  trust: TrustPolicy,
  reporter: Reporter,
  isRevocationHandled = false,
): Promise<string | null> {
  return checkBaseSigner(
    { scope, image, trust, isRevocationHandled, signer: await lookUpSigner(scope, image, provenance, trust) },
    reporter,
  );
}

/**
 * Asks the user whether to trust the version's signer. If the user agrees and the key is known, adds it to
 * `trusted_keys`.
 */
export async function promptToTrustSigner(
  base: BaseSignerCheck,
  reporter: Reporter,
  prompt: Prompt,
): Promise<boolean> {
  const { scope, signer, trust } = base;
  if (signer.trust === "trusted") return true;
  warnAboutTrustedKeysFile(trust, reporter);
  reporter.note(`${describeUntrustedSigner(base)}.`);
  if (signer.key === null || signer.isRevoked) {
    reporter.note(formatTrustAdvice(base));
    return prompt("Continue anyway?");
  }
  reporter.note("The key's owner can print its fingerprint with `ssh-keygen -lf KEY.pub`.");
  const where = `all of ${printable(`/${keyOf(scope.path)}`)} at ${scope.entryPoints.join(", ")}`;
  if (!(await prompt(`Trust this key permanently for ${where}?`))) return false;
  const file = trustedKeysFile(process.env);
  const saveError = addTrustedKey(file, scope, signer.key, signer.comment ?? "");
  const savedMessage = `the key was added to ${quoted(file ?? "")}`;
  reporter.note(
    saveError === null ? savedMessage : `warning: the key is trusted for this command only: ${saveError}`,
  );
  return true;
}

/**
 * Formats the refusal to sign the files of a revoked key again.
 *
 * @param remedy how to proceed without those files, and how to name the version
 */
export function formatRevokedRefusal(
  path: string,
  image: ImageId,
  signer: VersionSigner,
  remedy: string,
): string {
  const rotation = "If the key was rotated and not stolen, add it to retired-keys/ on the servers instead";
  return `${printable(path)}: revoked_signer: ${describeSigner(image, signer)}. Nothing was changed, because your signature would cover its files: ${remedy}. ${rotation}`;
}

/** Describes the refusal to change a version that is revoked or has not passed its rollout. */
export async function describeRefusedBase(
  path: string,
  base: ListedVersion,
  command = "repeat the command",
): Promise<{ readonly code: "revoked_signer" | "unverified_base"; readonly message: string }> {
  const remedy = `deploy a trusted copy with \`ciruela sync\`, or check the files and ${command} with --old-image ${base.image}`;
  const signer = await identifySigner(base, NO_TRUST);
  if (base.isRevoked)
    return { code: "revoked_signer", message: formatRevokedRefusal(path, base.image, signer, remedy) };
  const message = `${printable(path)}: unverified_base: ${shortId(base.image)} has not passed its canary rollout. Nothing was changed, because its files would go to every server: ${remedy}`;
  return { code: "unverified_base", message };
}

function describeUntrustedSigner(base: BaseSignerCheck): string {
  const consequence =
    base.isRollbackTarget === true
      ? "you are signing it as the rollback target of this rollout"
      : "your signature will also cover its files";
  return `${printable(base.scope.path)}: ${describeSigner(base.image, base.signer)}; ${consequence}`;
}

/** The common warning, which recurs until the user trusts the key. Its advice has the whole key. */
function summariseUntrustedSigner(base: BaseSignerCheck): string {
  const { key, comment, trust, isRevoked } = base.signer;
  if (key === null || comment === null || isRevoked || trust === "expired" || base.isRollbackTarget)
    return describeUntrustedSigner(base);
  const name = quoted(comment.slice(0, COMMENT_LENGTH_MAX));
  return `${printable(base.scope.path)}: signing the files of ${shortId(base.image)} from the untrusted key ${name} (${printFingerprint(key)})`;
}

function formatTrustAdvice({ scope, signer: { key, trust, isRevoked } }: BaseSignerCheck): string {
  if (isRevoked) return "If the key was stolen, these files may be forged";
  // A fresh runner would lose the line in its home directory.
  if (isCiJob(process.env) && trust !== "expired")
    return "In CI, commit the team's public keys, and add --trusted-keys FILE";
  const found = trustedKeysFile(process.env);
  if (found === null) return "Use --trusted-keys to list the keys that deploy to this path";
  const file = `${quoted(found)}${existsSync(dirname(found)) ? "" : " (create its directory first)"}`;
  if (trust === "expired") return `If the key is still in use, update its expiry-time in ${file}`;
  if (key === null)
    return `Add the keys that deploy to this path to ${file}, or list them with --trusted-keys`;
  return `If you know it, add to ${file}: ${formatTrustedLine(scope, key)}`;
}
