/** Parses the URL of an HTTP or SSH proxy. The URL may contain a password, so no message quotes it. */
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { type ByteString, byteStringOfText } from "../../../kernel/core/base/text.ts";

export type Proxy = HttpProxy | SshProxy;

export type SshHost = {
  /** `[USER@]HOST`. It keeps its case, because the aliases of an SSH configuration are case-sensitive. */
  readonly destination: string;
  /** Null leaves the port to the SSH configuration. */
  readonly port: number | null;
  readonly label: string;
};

export type SshProxy = {
  readonly kind: "ssh";
  /** Alternatives, in order of preference. */
  readonly hosts: readonly SshHost[];
  readonly credentials: null;
  readonly label: string;
};

export type HttpProxy = {
  readonly kind: "http";
  /** True if the connection to the proxy itself uses TLS. */
  readonly isSecure: boolean;
  readonly host: string;
  readonly port: number;
  /** The bytes of `USER:PASSWORD` for basic authentication. */
  readonly credentials: ByteString | null;
  /** The URL without credentials, for messages. */
  readonly label: string;
};

/**
 * The URL may come from a cloned repository, and `ssh` substitutes the user and host into shell commands (`ProxyCommand`).
 * `ssh -G` also prints the IPv4 address of a jump host in brackets.
 */
const SSH_URL =
  /^ssh:\/\/(\w[\w.@-]{0,252}@)?(?:(\w[\w.-]{0,252})|\[([\da-f]*:[\da-f:.]{1,44}|\d{1,3}(?:\.\d{1,3}){3})\])(?::([1-9]\d{0,4}))?\/?$/i;
const PORT_MAX = 65_535;

/** As in curl, a URL without a scheme means `http://`. The `detail` of an error completes "the proxy ...". */
export function parseProxyUrl(text: string): Result<Proxy, "proxy"> {
  if (/(?:^|\s)ssh:\/\//i.test(text)) return parseSshUrls(text);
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
    return errorResult("proxy", "must start with http://, https:// or ssh://");
  if (pathname !== "/" || search !== "" || hash !== "") return errorResult("proxy", "must not have a path");
  if (port === "0") return errorResult("proxy", "has the port 0");
  const isSecure = protocol === "https:";
  const defaultPort = isSecure ? 443 : 80;
  return okResult({
    kind: "http",
    isSecure,
    host: hostname.replace(/^\[|\]$/g, ""),
    port: port === "" ? defaultPort : Number(port),
    credentials: userInfo === "" || userInfo === ":" ? null : decodeCredentials(userInfo),
    label: origin,
  });
}

function parseSshUrls(text: string): Result<SshProxy, "proxy"> {
  const hosts: SshHost[] = [];
  for (const label of new Set(text.trim().split(/ +/))) {
    const [, user = "", name, ip, port] = SSH_URL.exec(label) ?? [];
    const host = name ?? ip;
    if (host === undefined || Number(port) > PORT_MAX)
      return errorResult(
        "proxy",
        "must be ssh://[USER@]HOST[:PORT], or several such URLs separated by spaces, with only letters, digits, dots, hyphens and underscores in names",
      );
    hosts.push({ destination: user + host, port: port === undefined ? null : Number(port), label });
  }
  return okResult({
    kind: "ssh",
    hosts,
    credentials: null,
    label: hosts.map(({ label }) => label).join(" "),
  });
}

/** Returns the URL if it is safe to print or store, and otherwise undefined. */
export function proxyWithoutCredentials(url: string | undefined): string | undefined {
  return url?.includes("@") === true && !parseSshUrls(url).ok ? undefined : url;
}

/** As in curl, each valid escape is one byte, everything else is literal, and a missing password is empty. */
function decodeCredentials(userInfo: string): ByteString {
  const bytes = byteStringOfText(userInfo.includes(":") ? userInfo : `${userInfo}:`);
  return bytes.replace(/%([0-9a-f]{2})/gi, (_, hex: string) =>
    String.fromCharCode(Number.parseInt(hex, 16)),
  ) as ByteString;
}
