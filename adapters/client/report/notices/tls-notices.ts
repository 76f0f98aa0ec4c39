/**
 * Formats messages about TLS clusters: the first connection to a cluster, untrusted servers, and rejected user keys.
 */
import { unreachable } from "../../../../kernel/core/base/assert.ts";
import { printPublicKey } from "../../../crypto/ssh-keys/public-keys.ts";
import type { TrustNotice } from "../../../net/tls/client-dialler.ts";
import type { COMMAND_REASONS } from "../reason-codes.ts";
import { printable, quoted } from "../text-formatting.ts";
import type { WARNING_REASONS } from "../warning-codes.ts";
import { NO_KEY_CAUSE } from "./upload-messages.ts";

export type TlsNoticeReason =
  | (keyof typeof WARNING_REASONS & ("new_cluster" | "outdated_fingerprint"))
  | (keyof typeof COMMAND_REASONS & ("unknown_cluster" | "other_cluster_key" | "no_tls" | "key_not_allowed"));

export type TlsNoticeMessage = {
  readonly reason: TlsNoticeReason;
  readonly message: string;
  readonly host: string;
};

/** Builds the message for a TLS trust event. `file` is the path of the user's `known_clusters` file. */
export function formatTlsNotice(notice: TrustNotice, file: string | null): TlsNoticeMessage {
  const { host } = notice;
  const knownClustersPath = quoted(file ?? "known_clusters");
  const name = printable(host);
  switch (notice.kind) {
    case "new_cluster": {
      const saveResult =
        notice.why === null
          ? `the key was saved in ${knownClustersPath}`
          : `the key cannot be saved (${notice.why}), so specify it with --cluster`;
      const message = `${name}: first connection to the cluster with the key ${notice.key}: verify this fingerprint with the cluster's operator; ${saveResult}`;
      return { reason: "new_cluster", message, host };
    }
    case "unknown_cluster": {
      const message = `${name}: not trusted, because CI is set and the cluster's fingerprint is not pinned: verify it with the cluster's operator, and add the line \`cluster: ${notice.key}\` to the target in ciruela.yaml, or set --cluster or CIRUELA_CLUSTER to it`;
      return { reason: "unknown_cluster", message, host };
    }
    case "outdated_fingerprint": {
      const place = notice.origin === "project" ? "the project file" : "--cluster or CIRUELA_CLUSTER";
      const message = `the fingerprint in ${place} is that of a replaced cluster key, so a new client, such as a CI runner, will reject the servers: change it to ${notice.key}`;
      return { reason: "outdated_fingerprint", message, host };
    }
    case "other_cluster": {
      const advice = {
        named: "--cluster specifies a different key: check the host and the fingerprint",
        project:
          "the project file specifies a different key: check the hosts and the `cluster` line of the target",
        known: `${knownClustersPath} lists a different key: ask the cluster's operator whether the key was replaced; if so, remove the line for ${name} from the file, and every line with the same fingerprints`,
        met: "the cluster that lists this server uses a different key: check peers.txt on its servers",
      }[notice.expected];
      const message = `${name}: not trusted, because its cluster key is ${notice.key}, but ${advice}`;
      return { reason: "other_cluster_key", message, host };
    }
    case "no_tls": {
      const advice = {
        named: "--cluster requires it: check the host, or omit the option for an open cluster",
        project:
          "the project file requires it: check the hosts, or remove the target's `cluster` line for an open cluster",
        known: `it did before: ask the cluster's operator whether the cluster is now open; only then remove the line for ${name} from ${knownClustersPath}`,
        met: "the other servers of its cluster do: check its cluster.key and its log",
      }[notice.expected];
      return {
        reason: "no_tls",
        message: `${name}: not trusted, because it does not use TLS, although ${advice}`,
        host,
      };
    }
    case "key_not_allowed": {
      const keys = notice.keys.map(({ publicKey }) => printPublicKey(publicKey));
      const advice =
        keys.length === 0
          ? NO_KEY_CAUSE
          : `accepts none of your keys: ask its operator to add one, or specify another with -i; keys tried: ${keys.join(", ")}`;
      return { reason: "key_not_allowed", message: `${name}: the cluster is closed and ${advice}`, host };
    }
    default:
      return unreachable(notice);
  }
}
