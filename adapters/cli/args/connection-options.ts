/** The options that the parser adds to every command whose positional arguments are hosts. */
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { parseProxyUrl } from "../../net/proxy/proxy-url.ts";
import { optional } from "./options.ts";

export const CONNECTION_OPTIONS = {
  target: optional(
    "--target <NAME>",
    "take the hosts and other settings from this target of ciruela.yaml (default without HOST: $CIRUELA_TARGET, or the file's default target)",
  ),
  proxy: optional(
    "--proxy <URL>",
    "connect through this HTTP proxy, such as http://proxy:3128, or directly if URL is empty (default: $CIRUELA_PROXY)",
  ),
};

/**
 * Checks the proxy of `--proxy` or `CIRUELA_PROXY`. The option has no parser of its own, because commander would print
 * an invalid value together with its password.
 */
export function checkProxy(option: string | null, variable: string | undefined): Result<null, "usage"> {
  const url = option ?? variable ?? "";
  const proxy = url === "" ? okResult(null) : parseProxyUrl(url);
  if (proxy.ok) return okResult(null);
  const name = option === null ? "CIRUELA_PROXY" : "--proxy";
  return errorResult("usage", `${name} ${proxy.detail}; for example: http://proxy:3128`);
}
