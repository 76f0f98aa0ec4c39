/**
 * Accepts WebSocket upgrades from ciruela clients and servers, and rejects those that a browser makes on behalf of a
 * web page.
 */
import type { IncomingMessage } from "node:http";

/**
 * Clients and servers of 0.6.12 end their origin with a slash: `http://ciruela/`, or `http://HOST:PORT/` for the
 * `upload` command. A web page cannot produce that, because a browser's origin has no path (RFC 6454, section 6.2) and
 * pages cannot set the header.
 */
const OWN_ORIGIN = /^https?:\/\/[^/]+\/$/;

/** Returns the HTTP status with which to reject the upgrade, or null to accept it. */
export function upgradeRejectionOf(request: IncomingMessage): string | null {
  if (request.url !== "/") return "404 Not Found";
  const { origin } = request.headers;
  // The `ws` library also accepts protocol version 8, whose frames 0.6.12 does not understand.
  if (request.headers["sec-websocket-version"] !== "13") return "400 Bad Request";
  if (origin !== undefined && !OWN_ORIGIN.test(origin)) return "403 Forbidden";
  if (request.headers["sec-fetch-site"] !== undefined) return "403 Forbidden";
  return null;
}
