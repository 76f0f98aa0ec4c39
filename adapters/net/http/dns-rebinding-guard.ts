/**
 * Protects against DNS rebinding by checking the `Host` header. A web page can point its own domain at our address, and
 * the browser then lets it read our responses as same-origin. We accept only hosts that such a site cannot own: IP
 * addresses, names without a dot, and names that the operator has configured.
 */
import { isIP } from "node:net";

/** Returns true if the `Host` header refers to this server. The names in `own` must be in lower case. */
export function isOwnHost(header: string | undefined, own: ReadonlySet<string>): boolean {
  if (header === undefined || header === "") return true; // Browsers always send a `Host` header.
  const name = /^\[([^\]]*)\](:\d*)?$/.exec(header)?.[1] ?? header.replace(/:\d*$/, "");
  const host = name.toLowerCase().replace(/\.$/, "");
  return isIP(host) !== 0 || !host.includes(".") || own.has(host);
}
