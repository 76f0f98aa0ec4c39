/** TLS metrics for `/metrics`: whether this server accepts only TLS, and when its certificate expires. */
import { X509Certificate } from "node:crypto";
import type { Metric } from "../../kernel/status.ts";
import { chainOf } from "../config/certificate-chain.ts";
import { rememberLast } from "../config/last-result.ts";
import type { Trusted } from "../trust/keyring.ts";

const remember = rememberLast<number | null>();

/** Returns the TLS metrics. `made` is the PEM certificate generated from the cluster key, or null if there is none. */
export function securityMetrics({ mode, certificate }: Trusted, made: string | null): readonly Metric[] {
  const chain = certificate?.chain ?? (mode === "open" ? null : made);
  const end = chain === null ? null : remember(chain, () => endOf(chain));
  const source = certificate === null ? "cluster_key" : "tls_certificate";
  return [
    {
      name: "ciruela_closed",
      type: "gauge",
      help: "Whether the server accepts only TLS connections (closed mode): 1 or 0.",
      samples: [{ labels: {}, value: mode === "closed" ? 1 : 0 }],
    },
    {
      name: "ciruela_certificate_expiry_timestamp_seconds",
      type: "gauge",
      help: "Earliest expiry time in the certificate chain that browsers receive.",
      samples: end === null ? [] : [{ labels: { source }, value: end / 1_000 }],
    },
  ];
}

function endOf(chain: string): number | null {
  const blocks = chain.split(/(?=-----BEGIN )/);
  const [own, ...issuers] = blocks.map((block) => new X509Certificate(block));
  if (own === undefined) return null;
  return Math.min(...chainOf(own, issuers).validationPath.map(({ validTo }) => Date.parse(validTo)));
}
