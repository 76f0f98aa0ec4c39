/** Parses the URL of an HTTP proxy. The URL may contain a password, so no message quotes it. */
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { type ByteString, byteStringOfText } from "../../../kernel/core/base/text.ts";

export type Proxy = {
  /** True if the connection to the proxy itself uses TLS. */
  readonly isSecure: boolean;
  readonly host: string;
  readonly port: number;
  /** The bytes of `USER:PASSWORD` for basic authentication. */
  readonly credentials: ByteString | null;
  /** The URL without credentials, for messages. */
  readonly label: string;
};

/** As in curl, a URL without a scheme means `http://`. The `detail` of an error completes "the proxy ...". */
export function parseProxyUrl(text: string): Result<Proxy, "proxy"> {
  const [scheme = ""] = /^\s*[a-z][a-z0-9+.-]*:\/\//i.exec(text) ?? [];
  // `URL` would percent-encode some characters of the credentials, and read a backslash as the start of the path.
  const at = text.lastIndexOf("@");
  const userInfo = at < 0 ? "" : text.slice(scheme.length, at);
  if (/[#?/]/.test(userInfo))
    return errorResult("proxy", "has #, ? or / in its user name or password: write them as %23, %3F and %2F");
  const url = (scheme || "http://") + text.slice(Math.max(scheme.length, at + 1));
  if (!URL.canParse(url)) return errorResult("proxy", "is not a URL");
  const { protocol, hostname, port, pathname, search, hash, origin } = new URL(url);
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
    credentials: userInfo === "" || userInfo === ":" ? null : decodeCredentials(userInfo),
    label: origin,
  });
}

/** Returns the URL if it is safe to print or store, and otherwise undefined. */
export function proxyWithoutCredentials(url: string | undefined): string | undefined {
  return url?.includes("@") === true ? undefined : url;
}

/** As in curl, each valid escape is one byte, everything else is literal, and a missing password is empty. */
function decodeCredentials(userInfo: string): ByteString {
  const bytes = byteStringOfText(userInfo.includes(":") ? userInfo : `${userInfo}:`);
  return bytes.replace(/%([0-9a-f]{2})/gi, (_, hex: string) =>
    String.fromCharCode(Number.parseInt(hex, 16)),
  ) as ByteString;
}
