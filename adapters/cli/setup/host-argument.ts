/** Parses a HOST of `ciruela setup`, which is `[USER@]NAME[=ADDRESS]`. */
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { validateHost } from "../../client/input/hosts.ts";
import { quoted } from "../../client/report/text-formatting.ts";

export type HostArgument = {
  /** The argument for `ssh`. */
  readonly destination: string;
  readonly name: string;
  /** The name or address for `peers.txt`, if the user has chosen one. */
  readonly address: string | null;
};

const HOST_ARGUMENT = /^((?:\w[\w.@-]*@)?(\w[\w.-]*))(?:=(.*))?$/;

/** Returns true for a host name or an IPv4 address, without a port. */
export function isPlainAddress(text: string): boolean {
  return !text.includes(":") && validateHost(text) === null;
}

export function parseHostArgument(text: string): Result<HostArgument, "host"> {
  const [, destination, name, address = null] = HOST_ARGUMENT.exec(text) ?? [];
  if (destination !== undefined && name !== undefined && (address === null || isPlainAddress(address)))
    return okResult({ destination, name, address });
  const hint = text.includes(":") ? "; set an SSH port in ~/.ssh/config, and note that setup needs IPv4" : "";
  return errorResult(
    "host",
    `${quoted(text)} is not a valid host: expected [USER@]NAME[=ADDRESS], such as web1, admin@web1 or web1=10.0.0.1${hint}`,
  );
}
