/** TLS metrics for `/metrics`: whether this server accepts only TLS, and when its certificate expires. */
import { X509Certificate } from "node:crypto";
import { gauge, type Metric } from "../../../kernel/server/monitoring/status/status.ts";
import { buildCertificateChain } from "../config/credentials/certificate-chain.ts";
import { memoiseLast } from "../config/values/memoise.ts";
import type { ServerCredentials } from "../../crypto/auth/keyring.ts";

const memoised = memoiseLast<number | null>();

/** Returns the TLS metrics. `generated` is the PEM certificate generated from the cluster key, or null if there is none. */
export function securityMetrics(
  { mode, certificate }: ServerCredentials,
  generated: string | null,
): readonly Metric[] {
  const chain = certificate?.chain ?? (mode === "open" ? null : generated);
  const expiry = chain === null ? null : memoised(chain, () => chainExpiryOf(chain));
  const source = certificate === null ? "cluster_key" : "tls_certificate";
  return [
    gauge(
      "ciruela_closed",
      "Whether the server accepts only TLS connections (closed mode): 1 or 0.",
      mode === "closed" ? 1 : 0,
    ),
    gauge(
      "ciruela_certificate_expiry_timestamp_seconds",
      "Earliest expiry time in the certificate chain that browsers receive.",
      expiry === null ? null : [{ labels: { source }, value: expiry / 1_000 }],
    ),
  ];
}

function chainExpiryOf(chain: string): number | null {
  const blocks = chain.split(/(?=-----BEGIN )/);
  const [leaf, ...issuers] = blocks.map((block) => new X509Certificate(block));
  if (leaf === undefined) return null;
  return Math.min(
    ...buildCertificateChain(leaf, issuers).validationPath.map(({ validTo }) => Date.parse(validTo)),
  );
}
