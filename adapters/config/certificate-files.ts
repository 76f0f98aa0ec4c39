/**
 * Loads the operator's TLS certificate from the PEM files named in `server.yaml`. It is presented to browsers and other
 * clients that trust its CA. We validate the files when we load them, because a client would only report a failed
 * handshake.
 */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { resolve } from "node:path";
import { createSecureContext } from "node:tls";
import type { Certificate } from "../trust/certificate.ts";
import { type Chain, chainOf } from "./certificate-chain.ts";
import { type Found, readableByOthers } from "./cluster-key-file.ts";
import { rememberLast } from "./last-result.ts";
import { brief, type Problem, wholeFile } from "./problem.ts";
import type { CertificateFiles } from "./server-file.ts";
import { readTextFile, wideEncoding } from "./text-file.ts";

/** Matches a PEM certificate, including the form that `openssl x509 -trustout` writes. */
const BLOCK = /-----BEGIN ((?:X509 |TRUSTED )?CERTIFICATE)-----[^-]*-----END \1-----/g;
const BYTE_ORDER_MARK = "\xef\xbb\xbf"; // UTF-8 BOM. Concatenated files may contain several.
const DAY_MS = 86_400_000;
const SOON_MS = 30 * DAY_MS; // Leaves enough time to renew a certificate by hand.
const SOON_PART = 1 / 4; // Automatic renewal starts with a third of the lifetime left.

type Pem = { readonly file: string; readonly text: string; readonly mode: number };
type Checked =
  | { readonly certificate: Certificate; readonly validationPath: Chain["validationPath"] }
  | { readonly certificate: null; readonly problems: readonly Problem[] };

const remember = rememberLast<Checked>();

/** Loads and validates the certificate files. `wall` is the current time in milliseconds since the Unix epoch. */
export function readCertificate(
  path: string,
  files: CertificateFiles | null,
  wall: number,
): Found<Certificate | null> {
  if (files === null) return { value: null, problems: [], warnings: [] };
  const problems: Problem[] = [];
  const read = (name: string): Pem | null => readPem(resolve(path, name), problems);
  const own = read(files.certificate);
  const key = read(files.key);
  const authority = files.authority === null ? null : read(files.authority);
  if (own === null || key === null || problems.length > 0) return { value: null, problems, warnings: [] };
  const checked = remember(JSON.stringify([own, key, authority]), () => check(own, key, authority));
  if (checked.certificate === null) return { value: null, problems: checked.problems, warnings: [] };
  const warnings = [...datesOf(own.file, checked.validationPath, wall), ...readableByOthers(key.file, key.mode)];
  return { value: checked.certificate, problems: [], warnings };
}

function readPem(file: string, problems: Problem[]): Pem | null {
  const read = readTextFile(file);
  if (read.kind === "read") {
    const wide = wideEncoding(file, read.bytes);
    if (wide === null)
      return { file, text: read.bytes.toString("latin1").replaceAll(BYTE_ORDER_MARK, ""), mode: read.mode };
    problems.push(wide);
    return null;
  }
  const [what, mend] =
    read.kind === "missing"
      ? ["no such file", "create the file, or correct its name in server.yaml"]
      : [read.what, read.remedy];
  problems.push(wholeFile(file, what, mend));
  return null;
}

function check(ownPem: Pem, keyPem: Pem, authorityPem: Pem | null): Checked {
  const refused = (...problems: readonly Problem[]): Checked => ({ certificate: null, problems });
  const file = certificatesIn(ownPem);
  const authority = authorityPem === null ? null : certificatesIn(authorityPem);
  const key = privateKeyIn(keyPem);
  const unread = [...file.problems, ...(authority?.certificates.length === 0 ? authority.problems : [])];
  if ("what" in key) return refused(...unread, key);
  if (unread.length > 0) return refused(...unread);
  const own = file.certificates.find((each) => each.checkPrivateKey(key));
  if (own === undefined) {
    const mend = "install this server's certificate, and set tls-key to its private key";
    return refused(wholeFile(ownPem.file, `the certificate does not match the key ${keyPem.file}`, mend));
  }
  const { sent, validationPath: way } = chainOf(own, [...file.certificates, ...(authority?.certificates ?? [])]);
  if (
    authorityPem !== null &&
    !authority?.certificates.some((each) => sent.some((one) => one.raw.equals(each.raw)))
  ) {
    const mend =
      "set tls-authority to the CA that issued it, and add any intermediate certificates to the file";
    const what = `the certificate was not issued by the CA in ${authorityPem.file}`;
    return refused(wholeFile(ownPem.file, what, mend), ...(authority?.problems ?? []));
  }
  const certificate = { chain: sent.map((each) => each.toString()).join(""), privateKey: keyPem.text };
  try {
    createSecureContext({ cert: certificate.chain, key: certificate.privateKey, minVersion: "TLSv1.3" });
  } catch (error) {
    const what = `the certificate cannot be used for TLS (${brief(error instanceof Error ? error.message : String(error))})`;
    const mend = "request a new certificate with a P-256 key or a 2048-bit RSA key";
    return refused(wholeFile(ownPem.file, what, mend));
  }
  return { certificate, validationPath: way };
}

type Certificates = {
  readonly certificates: readonly X509Certificate[];
  readonly problems: readonly Problem[];
};

function certificatesIn({ file, text }: Pem): Certificates {
  const certificates: X509Certificate[] = [];
  const problems: Problem[] = [];
  for (const { 0: block, index } of text.matchAll(BLOCK)) {
    try {
      certificates.push(new X509Certificate(block));
    } catch {
      const line = text.slice(0, index).split("\n").length;
      problems.push({ file, line, col: 1, what: "invalid certificate", remedy: "copy the file again" });
    }
  }
  if (certificates.length === 0 && problems.length === 0)
    problems.push(wholeFile(file, "no certificate found", "specify a PEM file that contains one"));
  return { certificates, problems };
}

function privateKeyIn({ file, text }: Pem): KeyObject | Problem {
  try {
    return createPrivateKey(text);
  } catch {
    // Do not report the library's error message, which may contain part of the private key.
    const isLocked = text.includes("ENCRYPTED");
    const what = isLocked ? "the private key is protected by a passphrase" : "no private key found";
    const mend = isLocked
      ? `remove the passphrase with: openssl pkey -in ${file} -out NEW`
      : "specify a PEM file that contains one";
    return wholeFile(file, what, mend);
  }
}

/** Warns about the first certificate in the path that is not yet valid, has expired or will expire soon. */
function datesOf(file: string, way: Chain["validationPath"], wall: number): readonly Problem[] {
  const dates = way.map((each, at) => {
    const [from, to] = [Date.parse(each.validFrom), Date.parse(each.validTo)];
    const soon = to - Math.min(SOON_MS, (to - from) * SOON_PART);
    return { from, to, soon, issuer: at === 0 ? null : brief(each.subject.replaceAll("\n", ", ")) };
  });
  const early = dates.find(({ from }) => from > wall);
  if (early !== undefined) {
    const what = `${nameOf(early)}not valid before ${minuteOf(early.from)}`;
    return [wholeFile(file, what, "check this server's clock, or wait")];
  }
  const [late] = dates.filter(({ soon }) => soon <= wall).toSorted((a, b) => a.to - b.to);
  if (late === undefined) return [];
  const what = `${nameOf(late)}${late.to <= wall ? "expired" : "expires"} on ${minuteOf(late.to)}`;
  const mend =
    late.issuer === null
      ? "replace the certificate and its key; the server reloads them automatically"
      : "install the issuer's renewed certificate, or get your certificate from another CA";
  return [wholeFile(file, what, mend)];
}

function nameOf({ issuer }: { readonly issuer: string | null }): string {
  return issuer === null ? "" : `its issuer ${issuer} `;
}

function minuteOf(time: number): string {
  return `${new Date(time).toISOString().slice(0, 16).replace("T", " at ")} UTC`;
}
