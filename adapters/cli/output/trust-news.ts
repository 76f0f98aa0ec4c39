/**
 * Formats messages about TLS clusters: the first connection to a cluster, untrusted servers, and rejected user keys.
 */
import { unreachable } from "../../../kernel/assert.ts";
import { printPublicKey } from "../../keys/public.ts";
import type { TrustNews } from "../../trust/client-dialler.ts";
import type { COMMAND_REASONS, WARNING_REASONS } from "./reasons.ts";
import { printable, quoted } from "./text.ts";

export type TrustReason =
  | (keyof typeof WARNING_REASONS & "new_cluster")
  | (keyof typeof COMMAND_REASONS & ("other_cluster_key" | "no_tls" | "key_not_allowed"));

export type TrustLine = { readonly reason: TrustReason; readonly message: string; readonly host: string };

/** Builds the message for a TLS trust event. `file` is the path of the user's `known_clusters` file. */
export function trustLine(news: TrustNews, file: string | null): TrustLine {
  const { host } = news;
  const known = quoted(file ?? "known_clusters");
  const name = printable(host);
  switch (news.kind) {
    case "new_cluster": {
      const kept =
        news.why === null
          ? `the key was saved in ${known}`
          : `the key cannot be saved (${news.why}), so specify it with --cluster`;
      const message = `${name}: first connection to the cluster with the key ${news.key}: verify this fingerprint with the cluster's operator; ${kept}`;
      return { reason: "new_cluster", message, host };
    }
    case "other_cluster": {
      const advice = {
        named: "--cluster specifies a different key: check the host and the fingerprint",
        known: `${known} lists a different key: ask the cluster's operator whether the key was replaced; if so, remove the line for ${name} from the file, and every line with the same fingerprints`,
        met: "the cluster that lists this server uses a different key: check peers.txt on its servers",
      }[news.expected];
      const message = `${name}: not trusted, because its cluster key is ${news.key}, but ${advice}`;
      return { reason: "other_cluster_key", message, host };
    }
    case "no_tls": {
      const advice = {
        named: "--cluster requires it: check the host, or omit the option for an open cluster",
        known: `it did before: ask the cluster's operator whether the cluster is now open; only then remove the line for ${name} from ${known}`,
        met: "the other servers of its cluster do: check its cluster.key and its log",
      }[news.expected];
      return {
        reason: "no_tls",
        message: `${name}: not trusted, because it does not use TLS, although ${advice}`,
        host,
      };
    }
    case "key_not_allowed": {
      const keys = news.keys.map(({ publicKey }) => printPublicKey(publicKey));
      const advice =
        keys.length === 0
          ? "no private key was found: create one with `ssh-keygen -t ed25519`, or specify one with -i"
          : `accepts none of your keys: ask its operator to add one, or specify another with -i; keys tried: ${keys.join(", ")}`;
      return { reason: "key_not_allowed", message: `${name}: the cluster is closed and ${advice}`, host };
    }
    default:
      return unreachable(news);
  }
}
