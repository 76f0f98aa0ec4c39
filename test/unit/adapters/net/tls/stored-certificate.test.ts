/**
 * Tests the self-signed certificate that a server stores in its database: contents, reuse, renewal and the expiry
 * metric.
 */
import { X509Certificate } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { securityMetrics } from "../../../../../adapters/daemon/monitoring/security-metrics.ts";
import { generateCertificate } from "../../../../../adapters/crypto/auth/self-signed-certificate.ts";
import { authorityPemOf } from "../../../../../adapters/net/tls/cluster-authority.ts";
import { createCertificateStore } from "../../../../../adapters/net/tls/stored-certificate.ts";
import { until } from "../../../../support/poll-until.ts";
import { makeCertificate } from "./test-certificates.ts";
import { CLUSTER_KEY_ONE, CLUSTER_KEY_TWO } from "./test-server.ts";

const DAY_MS = 86_400_000;
const START_MS = Date.parse("2030-06-01T12:00:00Z");
const SERVER_AUTH = "1.3.6.1.5.5.7.3.1";

let db: string;
let file: string;
let wall: number;
beforeEach(() => {
  db = mkdtempSync(join(tmpdir(), "ciruela-certificate-"));
  file = join(db, "certificate.pem");
  wall = START_MS;
});
afterEach(() => rmSync(db, { recursive: true, force: true }));

/** Simulates a server start, and returns its certificate once that has been written to the database. */
async function certificateAfterStart(key = CLUSTER_KEY_ONE): Promise<string> {
  const { chain } = await createCertificateStore(db, () => wall).certificateFor(key);
  await until(() => existsSync(file) && readFileSync(file, "utf8") === chain);
  return chain;
}

test("generates a certificate that browsers accept, with a unique serial number and issuer", async () => {
  const generated = async () =>
    new X509Certificate((await generateCertificate(CLUSTER_KEY_ONE, START_MS)).chain);
  const [own, other] = [await generated(), await generated()];
  expect([own.subjectAltName, own.keyUsage, own.ca]).toEqual(["DNS:ciruela.invalid", [SERVER_AUTH], false]);
  expect(own.checkPrivateKey(CLUSTER_KEY_ONE.privateKey)).toBe(true);
  expect(Date.parse(own.validFrom)).toBeLessThan(START_MS - DAY_MS);
  expect(Date.parse(own.validTo) - Date.parse(own.validFrom)).toBe(365 * DAY_MS);
  expect(own.serialNumber).toMatch(/^[0-7][0-9A-F]{31}$/);
  expect(own.serialNumber).not.toBe(other.serialNumber);
  expect(own.issuer).not.toBe(other.issuer);
});

test("a server reuses its stored certificate across restarts until the cluster key changes, and stores no private key", async () => {
  const first = await certificateAfterStart();
  wall += 349 * DAY_MS;
  expect(await certificateAfterStart()).toBe(first);
  expect(readFileSync(file, "utf8")).not.toContain("PRIVATE");
  expect(
    new X509Certificate(await certificateAfterStart(CLUSTER_KEY_TWO)).checkPrivateKey(
      CLUSTER_KEY_TWO.privateKey,
    ),
  ).toBe(true);
});

test.each([
  ["the old one expires", 364],
  ["the clock was set back", -3],
])("a running server generates exactly one new certificate when %s", async (_, days) => {
  const store = createCertificateStore(null, () => wall);
  const first = await store.certificateFor(CLUSTER_KEY_ONE);
  wall += days * DAY_MS;
  const [next, same] = await Promise.all([
    store.certificateFor(CLUSTER_KEY_ONE),
    store.certificateFor(CLUSTER_KEY_ONE),
  ]);
  expect(next.chain).not.toBe(first.chain);
  expect(same).toBe(next);
  const { validFrom, validTo } = new X509Certificate(next.chain);
  expect([Date.parse(validFrom) < wall, wall < Date.parse(validTo)]).toEqual([true, true]);
});

test("the stored certificate ends with a newline, even if an earlier release stored it without one", async () => {
  const first = await certificateAfterStart();
  expect(first).toMatch(/-\n$/);
  writeFileSync(file, first.trim());
  expect(await certificateAfterStart()).toBe(first);
});

test("servers that were set up together renew their certificates at different times", async () => {
  const stores = Array.from({ length: 40 }, () => createCertificateStore(null, () => wall));
  const certificates = () => Promise.all(stores.map((store) => store.certificateFor(CLUSTER_KEY_ONE)));
  const first = await certificates();
  wall += 356.5 * DAY_MS; // Half of the spread has passed, so equal outcomes have a chance of about 2 ** -39.
  expect(new Set((await certificates()).map((each, at) => each === first[at])).size).toBe(2);
});

test("a server replaces a corrupted certificate file, and still generates a certificate when that path is a directory", async () => {
  const first = await certificateAfterStart();
  writeFileSync(file, first.slice(0, 300));
  expect(await certificateAfterStart()).not.toBe(first);
  rmSync(file);
  mkdirSync(file);
  const { chain } = await createCertificateStore(db, () => wall).certificateFor(CLUSTER_KEY_ONE);
  expect(new X509Certificate(chain).checkPrivateKey(CLUSTER_KEY_ONE.privateKey)).toBe(true);
  await until(() => existsSync(`${file}.new`)); // otherwise the write would race with the clean-up
});

test("the expiry metric reports the earliest expiry in the chain that browsers receive", async () => {
  const authority = await makeCertificate("authority", { days: 10 });
  const own = await makeCertificate("n1", { issuer: authority, days: 90 });
  const certificate = { chain: own.certificate + authority.certificate, privateKey: own.key };
  const { chain: generated } = await generateCertificate(CLUSTER_KEY_ONE);
  const expiryOf = (pem: string): number => Date.parse(new X509Certificate(pem).validTo) / 1_000;
  const samplesOf = (...args: Parameters<typeof securityMetrics>) =>
    securityMetrics(...args).map(({ samples }) => samples);
  expect(samplesOf({ mode: "closed", keys: [CLUSTER_KEY_ONE], certificate }, generated)).toEqual([
    [{ labels: {}, value: 1 }],
    [{ labels: { source: "tls_certificate" }, value: expiryOf(authority.certificate) }],
  ]);
  expect(samplesOf({ mode: "mixed", keys: [CLUSTER_KEY_ONE], certificate: null }, generated)).toEqual([
    [{ labels: {}, value: 0 }],
    [{ labels: { source: "cluster_key" }, value: expiryOf(generated) }],
  ]);
  expect(samplesOf({ mode: "open", keys: [], certificate: null }, null)[1]).toEqual([]);
});

test("authority.pem follows the cluster keys", async () => {
  const store = createCertificateStore(db, () => wall);
  for (const keys of [[CLUSTER_KEY_ONE, CLUSTER_KEY_TWO], [CLUSTER_KEY_TWO]]) {
    await store.saveAuthorities(keys);
    const authorities = await Promise.all(keys.map(authorityPemOf));
    expect(readFileSync(join(db, "authority.pem"), "utf8")).toBe(authorities.join(""));
  }
});
