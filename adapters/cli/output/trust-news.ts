/** What a client says of clusters that speak TLS: the first connection, and servers that it does not believe. */
import { unreachable } from "../../../kernel/assert.ts";
import { printPublicKey } from "../../keys/public.ts";
import type { TrustNews } from "../../trust/client-dialler.ts";
import type { COMMAND_REASONS, WARNING_REASONS } from "./reasons.ts";
import { printable, quoted } from "./text.ts";

export type TrustReason =
  | (keyof typeof WARNING_REASONS & "new_cluster")
  | (keyof typeof COMMAND_REASONS & ("other_cluster_key" | "no_tls" | "key_not_allowed"));

export type TrustLine = { readonly reason: TrustReason; readonly message: string; readonly host: string };

/** @param file  with the known clusters */
export function trustLine(news: TrustNews, file: string | null): TrustLine {
  const { host } = news;
  const known = quoted(file ?? "known_clusters");
  const name = printable(host);
  switch (news.kind) {
    case "new_cluster": {
      const kept =
        news.why === null
          ? `it is kept in ${known}`
          : `it cannot be kept (${news.why}), so name it with --cluster`;
      const message = `${name}: first connection to the cluster with the key ${news.key}: compare this fingerprint with that of its operator; ${kept}`;
      return { reason: "new_cluster", message, host };
    }
    case "other_cluster": {
      const advice = {
        named: "--cluster names another one: check the host and the fingerprint",
        known: `${known} has another one: ask the operator of the cluster which key is the present one; if it is this one, remove the line of ${name} from the file, and all lines with the same fingerprints`,
        met: "the cluster that names this server has another one: check peers.txt of its servers",
      }[news.expected];
      const message = `${name}: refused, because its cluster key is ${news.key}, and ${advice}`;
      return { reason: "other_cluster_key", message, host };
    }
    case "no_tls": {
      const advice = {
        named: "--cluster is given: check the host, or leave out the option for an open cluster",
        known: `it did before: ask the operator of the cluster whether it is open now; only then remove the line of ${name} from ${known}`,
        met: "the other servers of its cluster do: check its cluster.key and its log",
      }[news.expected];
      return {
        reason: "no_tls",
        message: `${name}: refused, because it does not speak TLS, and ${advice}`,
        host,
      };
    }
    case "key_not_allowed": {
      const keys = news.keys.map(({ publicKey }) => printPublicKey(publicKey));
      const advice =
        keys.length === 0
          ? "no private key was found: create one with `ssh-keygen -t ed25519`, or name one with -i"
          : `none of your keys is known there: ask its operator to add one, or name another with -i: ${keys.join(", ")}`;
      return { reason: "key_not_allowed", message: `${name}: the cluster is closed, and ${advice}`, host };
    }
    default:
      return unreachable(news);
  }
}
