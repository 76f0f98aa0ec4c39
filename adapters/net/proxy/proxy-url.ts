/** Parses the URL of an HTTP proxy. The URL may contain a password, so no message quotes it. */
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";

export type Proxy = {
  /** True if the connection to the proxy itself uses TLS. */
  readonly isSecure: boolean;
  readonly host: string;
  readonly port: number;
  /** `USER:PASSWORD` for basic authentication. */
  readonly credentials: string | null;
  /** The URL without credentials, for messages. */
  readonly label: string;
};

/** As in curl, a URL without a scheme means `http://`. The `detail` of an error completes "the proxy ...". */
export function parseProxyUrl(text: string): Result<Proxy, "proxy"> {
  const full = text.includes("://") ? text : `http://${text}`;
  if (/[#?/].*@/.test(full.slice(full.indexOf("://") + "://".length)))
    return errorResult("proxy", "has #, ? or / in its user name or password: write them as %23, %3F and %2F");
  if (!URL.canParse(full)) return errorResult("proxy", "is not a URL");
  const { protocol, hostname, port, username, password, pathname, search, hash, origin } = new URL(full);
  if (protocol !== "http:" && protocol !== "https:")
    return errorResult(
      "proxy",
      "must start with http:// or https://, because only HTTP CONNECT is supported",
    );
  if (pathname !== "/" || search !== "" || hash !== "") return errorResult("proxy", "must not have a path");
  if (port === "0") return errorResult("proxy", "has the port 0");
  const isSecure = protocol === "https:";
  const defaultPort = isSecure ? 443 : 80;
  return okResult({
    isSecure,
    host: hostname.replace(/^\[|\]$/g, ""),
    port: port === "" ? defaultPort : Number(port),
    credentials: username === "" && password === "" ? null : `${decode(username)}:${decode(password)}`,
    label: origin,
  });
}

/** Returns the URL if it is safe to print or store, and otherwise undefined. */
export function proxyWithoutCredentials(url: string | undefined): string | undefined {
  return url?.includes("@") === true ? undefined : url;
}

function decode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text; // A literal % in a password.
  }
}
