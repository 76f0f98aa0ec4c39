/**
 * Tests the self-signed certificate that a server stores in its database: contents, reuse, renewal and the expiry
 * metric.
 */
import { X509Certificate } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { securityMetrics } from "../../../adapters/daemon/security-metrics.ts";
import { certificateOf } from "../../../adapters/trust/certificate.ts";
import { keepCertificate } from "../../../adapters/trust/kept-certificate.ts";
import { until } from "../until.ts";
import { makeCertificate } from "./pem.ts";
import { one, two } from "./port.ts";

const DAY_MS = 86_400_000;
const START = Date.parse("2030-06-01T12:00:00Z");
const SERVER_AUTH = "1.3.6.1.5.5.7.3.1";

let db: string;
let file: string;
let wall: number;
beforeEach(() => {
  db = mkdtempSync(join(tmpdir(), "ciruela-certificate-"));
  file = join(db, "certificate.pem");
  wall = START;
});
afterEach(() => rmSync(db, { recursive: true, force: true }));

/** Simulates a server start, and returns its certificate once that has been written to the database. */
async function started(key = one): Promise<string> {
  const { chain } = await keepCertificate(db, () => wall).certificateFor(key);
  await until(() => existsSync(file) && readFileSync(file, "utf8").trim() === chain.trim());
  return chain;
}

test("generates a certificate that browsers accept, with a unique serial number and issuer", async () => {
  const made = async () => new X509Certificate((await certificateOf(one, START)).chain);
  const [own, other] = [await made(), await made()];
  expect([own.subjectAltName, own.keyUsage, own.ca]).toEqual(["DNS:ciruela.invalid", [SERVER_AUTH], false]);
  expect(own.checkPrivateKey(one.privateKey)).toBe(true);
  expect(Date.parse(own.validFrom)).toBeLessThan(START - DAY_MS);
  expect(Date.parse(own.validTo) - Date.parse(own.validFrom)).toBe(365 * DAY_MS);
  expect(own.serialNumber).toMatch(/^[0-7][0-9A-F]{31}$/);
  expect(own.serialNumber).not.toBe(other.serialNumber);
  expect(own.issuer).not.toBe(other.issuer);
});

test("reuses the certificate across restarts until the key changes, and stores no private key", async () => {
  const first = await started();
  wall += 360 * DAY_MS;
  expect(await started()).toBe(first);
  expect(readFileSync(file, "utf8")).not.toContain("PRIVATE");
  expect(new X509Certificate(await started(two)).checkPrivateKey(two.privateKey)).toBe(true);
});

test.each([
  ["the old one expires", 364],
  ["the clock was set back", -3],
])("a running server generates exactly one new certificate when %s", async (_, days) => {
  const kept = keepCertificate(null, () => wall);
  const first = await kept.certificateFor(one);
  wall += days * DAY_MS;
  const [next, same] = await Promise.all([kept.certificateFor(one), kept.certificateFor(one)]);
  expect(next.chain).not.toBe(first.chain);
  expect(same).toBe(next);
  const { validFrom, validTo } = new X509Certificate(next.chain);
  expect([Date.parse(validFrom) < wall, wall < Date.parse(validTo)]).toEqual([true, true]);
});

test("replaces a corrupted certificate file, and tolerates a directory in its place", async () => {
  const first = await started();
  writeFileSync(file, first.slice(0, 300));
  expect(await started()).not.toBe(first);
  rmSync(file);
  mkdirSync(file);
  const { chain } = await keepCertificate(db, () => wall).certificateFor(one);
  expect(new X509Certificate(chain).checkPrivateKey(one.privateKey)).toBe(true);
  await until(() => existsSync(`${file}.new`)); // otherwise the write would race with the clean-up
});

test("the expiry metric reports the earliest expiry in the chain that browsers receive", async () => {
  const authority = await makeCertificate("authority", { days: 10 });
  const own = await makeCertificate("n1", { issuer: authority, days: 90 });
  const certificate = { chain: own.certificate + authority.certificate, privateKey: own.key };
  const { chain: made } = await certificateOf(one);
  const endOf = (pem: string): number => Date.parse(new X509Certificate(pem).validTo) / 1_000;
  const samplesOf = (...given: Parameters<typeof securityMetrics>) =>
    securityMetrics(...given).map(({ samples }) => samples);
  expect(samplesOf({ mode: "closed", keys: [one], certificate }, made)).toEqual([
    [{ labels: {}, value: 1 }],
    [{ labels: { source: "tls_certificate" }, value: endOf(authority.certificate) }],
  ]);
  expect(samplesOf({ mode: "mixed", keys: [one], certificate: null }, made)).toEqual([
    [{ labels: {}, value: 0 }],
    [{ labels: { source: "cluster_key" }, value: endOf(made) }],
  ]);
  expect(samplesOf({ mode: "open", keys: [], certificate: null }, null)[1]).toEqual([]);
});
