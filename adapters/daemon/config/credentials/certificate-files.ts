/**
 * Loads the operator's TLS certificate from the PEM files named in `server.yaml`. It is presented to browsers and other
 * clients that trust its CA. We validate the files when we load them, because a client would only report a failed
 * handshake.
 */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { resolve } from "node:path";
import { createSecureContext } from "node:tls";
import type { TlsCertificate } from "../../../crypto/auth/self-signed-certificate.ts";
import { type CertificateChain, buildCertificateChain } from "./certificate-chain.ts";
import { type LoadResult, permissionWarnings } from "./cluster-key-file.ts";
import { memoiseLast } from "../values/memoise.ts";
import { truncateMessage, type ConfigProblem, fileProblem } from "../../../config/config-problem.ts";
import type { CertificateFiles } from "../server-file.ts";
import { readTextFile, utf16Problem } from "../../../config/text-file.ts";

/** Matches a PEM certificate, including the form that `openssl x509 -trustout` writes. */
const PEM_CERTIFICATE = /-----BEGIN ((?:X509 |TRUSTED )?CERTIFICATE)-----[^-]*-----END \1-----/g;
const BYTE_ORDER_MARK = "\xef\xbb\xbf"; // UTF-8 BOM. Concatenated files may contain several.
const DAY_MS = 86_400_000;
const EXPIRY_WARNING_MS = 30 * DAY_MS; // Leaves enough time to renew a certificate by hand.
const EXPIRY_WARNING_FRACTION = 1 / 4; // Automatic renewal starts with a third of the lifetime left.

type PemFile = { readonly file: string; readonly text: string; readonly mode: number };
type CertificateValidation =
  | { readonly certificate: TlsCertificate; readonly validationPath: CertificateChain["validationPath"] }
  | { readonly certificate: null; readonly problems: readonly ConfigProblem[] };

const memoised = memoiseLast<CertificateValidation>();

/** Loads and validates the certificate files. `wall` is the current time in milliseconds since the Unix epoch. */
export function readCertificate(
  path: string,
  files: CertificateFiles | null,
  wall: number,
): LoadResult<TlsCertificate | null> {
  if (files === null) return { value: null, problems: [], warnings: [] };
  const problems: ConfigProblem[] = [];
  const read = (name: string): PemFile | null => readPem(resolve(path, name), problems);
  const own = read(files.certificate);
  const key = read(files.key);
  const authority = files.authority === null ? null : read(files.authority);
  if (own === null || key === null || problems.length > 0) return { value: null, problems, warnings: [] };
  const validation = memoised(JSON.stringify([own, key, authority]), () =>
    validateCertificate(own, key, authority),
  );
  if (validation.certificate === null) return { value: null, problems: validation.problems, warnings: [] };
  const warnings = [
    ...validityWarnings(own.file, validation.validationPath, wall),
    ...permissionWarnings(key.file, key.mode),
  ];
  return { value: validation.certificate, problems: [], warnings };
}

function readPem(file: string, problems: ConfigProblem[]): PemFile | null {
  const read = readTextFile(file);
  if (read.kind === "read") {
    const encodingProblem = utf16Problem(file, read.bytes);
    if (encodingProblem === null)
      return { file, text: read.bytes.toString("latin1").replaceAll(BYTE_ORDER_MARK, ""), mode: read.mode };
    problems.push(encodingProblem);
    return null;
  }
  const [what, remedy] =
    read.kind === "missing"
      ? ["no such file", "create the file, or correct its name in server.yaml"]
      : [read.what, read.remedy];
  problems.push(fileProblem(file, what, remedy));
  return null;
}

function validateCertificate(
  ownPem: PemFile,
  keyPem: PemFile,
  authorityPem: PemFile | null,
): CertificateValidation {
  const refused = (...problems: readonly ConfigProblem[]): CertificateValidation => ({
    certificate: null,
    problems,
  });
  const file = parseCertificates(ownPem);
  const authority = authorityPem === null ? null : parseCertificates(authorityPem);
  const key = parsePrivateKey(keyPem);
  const parseProblems = [
    ...file.problems,
    ...(authority?.certificates.length === 0 ? authority.problems : []),
  ];
  if ("what" in key) return refused(...parseProblems, key);
  if (parseProblems.length > 0) return refused(...parseProblems);
  const own = file.certificates.find((each) => each.checkPrivateKey(key));
  if (own === undefined) {
    const remedy = "install this server's certificate, and set tls-key to its private key";
    return refused(fileProblem(ownPem.file, `the certificate does not match the key ${keyPem.file}`, remedy));
  }
  const { sent, validationPath } = buildCertificateChain(own, [
    ...file.certificates,
    ...(authority?.certificates ?? []),
  ]);
  if (
    authorityPem !== null &&
    !authority?.certificates.some((each) => sent.some((one) => one.raw.equals(each.raw)))
  ) {
    const remedy =
      "set tls-authority to the CA that issued it, and add any intermediate certificates to the file";
    const what = `the certificate was not issued by the CA in ${authorityPem.file}`;
    return refused(fileProblem(ownPem.file, what, remedy), ...(authority?.problems ?? []));
  }
  const certificate = { chain: sent.map((each) => each.toString()).join(""), privateKey: keyPem.text };
  try {
    createSecureContext({ cert: certificate.chain, key: certificate.privateKey, minVersion: "TLSv1.3" });
  } catch (error) {
    const what = `the certificate cannot be used for TLS (${truncateMessage(error instanceof Error ? error.message : String(error))})`;
    const remedy = "request a new certificate with a P-256 key or a 2048-bit RSA key";
    return refused(fileProblem(ownPem.file, what, remedy));
  }
  return { certificate, validationPath };
}

type ParsedCertificates = {
  readonly certificates: readonly X509Certificate[];
  readonly problems: readonly ConfigProblem[];
};

function parseCertificates({ file, text }: PemFile): ParsedCertificates {
  const certificates: X509Certificate[] = [];
  const problems: ConfigProblem[] = [];
  for (const { 0: block, index } of text.matchAll(PEM_CERTIFICATE)) {
    try {
      certificates.push(new X509Certificate(block));
    } catch {
      const line = text.slice(0, index).split("\n").length;
      problems.push({ file, line, col: 1, what: "invalid certificate", remedy: "copy the file again" });
    }
  }
  if (certificates.length === 0 && problems.length === 0)
    problems.push(fileProblem(file, "no certificate found", "specify a PEM file that contains one"));
  return { certificates, problems };
}

function parsePrivateKey({ file, text }: PemFile): KeyObject | ConfigProblem {
  try {
    return createPrivateKey(text);
  } catch {
    // Do not report the library's error message, which may contain part of the private key.
    const isEncrypted = text.includes("ENCRYPTED");
    const what = isEncrypted ? "the private key is protected by a passphrase" : "no private key found";
    const remedy = isEncrypted
      ? `remove the passphrase with: openssl pkey -in ${file} -out NEW`
      : "specify a PEM file that contains one";
    return fileProblem(file, what, remedy);
  }
}

/** Returns a warning for the first certificate in the chain that is not yet valid, has expired or will expire soon. */
function validityWarnings(
  file: string,
  validationPath: CertificateChain["validationPath"],
  wall: number,
): readonly ConfigProblem[] {
  const dates = validationPath.map((each, at) => {
    const [from, to] = [Date.parse(each.validFrom), Date.parse(each.validTo)];
    const warnAt = to - Math.min(EXPIRY_WARNING_MS, (to - from) * EXPIRY_WARNING_FRACTION);
    return {
      from,
      to,
      soon: warnAt,
      issuer: at === 0 ? null : truncateMessage(each.subject.replaceAll("\n", ", ")),
    };
  });
  const early = dates.find(({ from }) => from > wall);
  if (early !== undefined) {
    const what = `${issuerPrefix(early)}not valid before ${formatMinute(early.from)}`;
    return [fileProblem(file, what, "check this server's clock, or wait")];
  }
  const [late] = dates.filter(({ soon: warnAt }) => warnAt <= wall).toSorted((a, b) => a.to - b.to);
  if (late === undefined) return [];
  const what = `${issuerPrefix(late)}${late.to <= wall ? "expired" : "expires"} on ${formatMinute(late.to)}`;
  const remedy =
    late.issuer === null
      ? "replace the certificate and its key; the server reloads them automatically"
      : "install the issuer's renewed certificate, or get your certificate from another CA";
  return [fileProblem(file, what, remedy)];
}

function issuerPrefix({ issuer }: { readonly issuer: string | null }): string {
  return issuer === null ? "" : `its issuer ${issuer} `;
}

function formatMinute(time: number): string {
  return `${new Date(time).toISOString().slice(0, 16).replace("T", " at ")} UTC`;
}
