/** Helpers for real servers in closed mode: writing the cluster key, and fetching status pages over TLS. */
import { writeFileSync } from "node:fs";
import { request } from "node:https";
import { join } from "node:path";
import {
  type ClusterKey,
  clusterKeyOf,
  formatClusterKey,
} from "../../../adapters/crypto/auth/cluster-key.ts";
import { derivePageToken } from "../../../adapters/crypto/auth/page-token.ts";

export type PageResponse = { readonly status: number; readonly body: string; readonly type: string };

export const TEST_CLUSTER_KEY = clusterKeyOf(Buffer.alloc(32, 33));

/**
 * Writes `cluster.key` and `server.yaml` to put a server into closed mode (or `mode`). Other configuration files are
 * left alone.
 */
export function configureClosedMode(
  config: string,
  keys: readonly ClusterKey[] = [TEST_CLUSTER_KEY],
  mode = "closed",
): void {
  const lines = keys.map(({ secret }) => formatClusterKey(secret));
  writeFileSync(join(config, "cluster.key"), lines.join(""), { mode: 0o600 });
  writeFileSync(join(config, "server.yaml"), `mode: ${mode}\n`);
}

/** Fetches a status page over TLS, authenticated with the token derived from the cluster key. */
export function fetchSecurePage(
  host: string,
  port: number,
  path: string,
  key = TEST_CLUSTER_KEY,
): Promise<PageResponse> {
  return new Promise((done, failed) => {
    const headers = { authorization: `Bearer ${derivePageToken(key)}` };
    request({ host, port, path, headers, rejectUnauthorized: false, agent: false }, (response) => {
      let body = "";
      response.on("data", (part: Buffer) => (body += part.toString()));
      response.on("error", failed);
      response.on("end", () =>
        done({ status: response.statusCode ?? 0, body, type: response.headers["content-type"] ?? "" }),
      );
    })
      .on("error", failed)
      .end();
  });
}
