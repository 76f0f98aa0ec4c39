/**
 * Checks who signed an existing version before the user signs on top of it.
 *
 * A signature covers every file of a version, including files that the user has never seen, so a command must not
 * blindly sign content that it got from a server. The signer must be one that the user trusts, or that the cluster
 * accepts (`kernel/client/update/signer-acceptance.ts`). Otherwise the command fails, or `ciruela edit` prompts.
 */
import type { VersionSigner } from "../../../kernel/client/deployment/history.ts";
import type { ReadResult } from "../../../kernel/client/read/reader.ts";
import type { ListedVersion } from "../../../kernel/client/survey/survey.ts";
import {
  pollSignerAcceptance,
  type SignerAcceptance,
} from "../../../kernel/client/update/signer-acceptance.ts";
import { type ImageId, keyOf } from "../../../kernel/core/model/ids.ts";
import { printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";
import { addTrustedKey, trustedKeysFile } from "./trusted-keys-file.ts";
import { jsonObject } from "../report/json-schema.ts";
import { printable, quoted, shortId } from "../report/text-formatting.ts";
import { pluralise } from "../../plural.ts";
import type { Reporter } from "../report/reporter.ts";
import type { Prompt } from "../settings.ts";
import { surveyPerformers } from "../update/cluster-tasks.ts";
import { runUpdateRoutine } from "../update/run-routine.ts";
import { identifySigner, lookUpSigner, describeSigner } from "./identify-signer.ts";
import { NO_TRUST, type TrustPolicy, type SignerLookup, warnAboutTrustedKeysFile } from "./trusted-keys.ts";

export type BaseSignerCheck = {
  readonly scope: SignerLookup;
  readonly image: ImageId;
  readonly signer: VersionSigner;
  readonly trust: TrustPolicy;
  /**
   * What a revoked signer causes, instead of a refusal: a warning if the user has named the version, or nothing if the
   * guard `revoked` has yet to run.
   */
  readonly ifRevoked?: "warn" | "defer" | undefined;
  /** Lets the user trust a signer that the cluster does not accept. */
  readonly prompt?: Prompt | undefined;
};

/** Returns an error message, or null if the command may sign the version's files. */
export async function checkBaseSigner(base: BaseSignerCheck, reporter: Reporter): Promise<string | null> {
  const { scope, signer, trust, ifRevoked, prompt } = base;
  if (signer.trust === "trusted") return null;
  if (trust.mustBeSigned) return formatSignerRefusal(base, null, reporter);
  if (signer.isRevoked && ifRevoked !== undefined) {
    if (ifRevoked === "warn") warnAboutRevokedSigner(base, reporter);
    return null;
  }
  const poll = pollSignerAcceptance(scope.path, signer.signers, scope.entryPoints);
  const acceptance = await runUpdateRoutine(poll, surveyPerformers(scope));
  if (acceptance.isAccepted) return null;
  if (prompt !== undefined && (await promptToTrustSigner(base, acceptance, reporter, prompt))) return null;
  return formatSignerRefusal(base, acceptance, reporter);
}

/** @param acceptance null with `--trusted-keys` */
export function formatSignerRefusal(
  { scope, image, signer, trust }: BaseSignerCheck,
  acceptance: SignerAcceptance | null,
  reporter: Reporter,
): string {
  warnAboutTrustedKeysFile(trust, reporter);
  const prefix = `${printable(scope.path)}: not_signed:`;
  if (acceptance === null)
    return `${prefix} the version is not signed by a key in \`--trusted-keys\`: check that the file lists every key that deploys to this path (${describeSigner(image, signer)})`;
  const replacement =
    "deploy a trusted copy with `ciruela sync`, and with --drop-retained if it retains assets";
  const remedy = signer.isRevoked
    ? `${replacement}; if the key was rotated and not stolen, add it to retired-keys/ on the servers instead`
    : "if you trust the signer, put its public key and yours in a file, and add --trusted-keys FILE";
  return `${prefix} ${describeSigner(image, signer)}; ${describeAcceptance(signer, acceptance)}. Nothing was changed, because your signature would cover its files: ${remedy}`;
}

function describeAcceptance(
  { key }: VersionSigner,
  { accepting, rejecting, silent }: SignerAcceptance,
): string {
  if (accepting + rejecting === 0) return "no server reports which keys it accepts";
  if (key === null) return "the other servers therefore cannot vouch for it";
  const absence = silent === 0 ? "" : `, and ${silent} did not respond`;
  return `that key is accepted by ${accepting} of ${pluralise(accepting + rejecting + silent, "server")}${absence}`;
}

/** The versions about which each command has warned. */
const mentioned = new WeakMap<Reporter, Set<string>>();

/** @param isFallback true if the version is being signed as the rollback target of a canary rollout */
export function warnAboutRevokedSigner(
  { scope: { path }, image, signer }: BaseSignerCheck,
  reporter: Reporter,
  isFallback = false,
): void {
  // A rollout with `retain` signs one version's files both as its base and as its fallback.
  const known = mentioned.get(reporter) ?? new Set();
  if (known.has(`${path} ${image}`)) return;
  mentioned.set(reporter, known.add(`${path} ${image}`));
  const consequence = isFallback
    ? "you are signing it as the rollback target of this rollout"
    : "your signature will also cover its files";
  const message = `warning: ${printable(path)}: ${describeSigner(image, signer)}; ${consequence}. If the key was stolen, these files may be forged`;
  const fields = { path, image, key: signer.key && printPublicKey(signer.key), key_comment: signer.comment };
  reporter.note(message, jsonObject("warning", { reason: "untrusted_signer", message, ...fields }));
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
  options: Pick<BaseSignerCheck, "ifRevoked" | "prompt">,
): Promise<string | null> {
  return checkBaseSigner(
    { scope, image, trust, ...options, signer: await lookUpSigner(scope, image, provenance, trust) },
    reporter,
  );
}

/**
 * Asks the user whether to trust the version's signer. If the user agrees and the key is known, adds it to
 * `trusted_keys`.
 */
async function promptToTrustSigner(
  { scope, image, signer, trust }: BaseSignerCheck,
  acceptance: SignerAcceptance,
  reporter: Reporter,
  prompt: Prompt,
): Promise<boolean> {
  warnAboutTrustedKeysFile(trust, reporter);
  reporter.note(
    `${printable(scope.path)}: ${describeSigner(image, signer)}; ${describeAcceptance(signer, acceptance)}. Your signature will also cover its files.`,
  );
  if (signer.key === null || signer.isRevoked) return prompt("Continue anyway?");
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
