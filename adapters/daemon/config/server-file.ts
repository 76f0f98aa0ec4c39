/** Parses `server.yaml`, which holds server-wide settings. Ciruela 0.6.12 and our older releases ignore this file. */
import { dirname } from "node:path";
import { domainToASCII } from "node:url";
import { DEFAULT_SETTINGS, type ServerSettings } from "../../../kernel/boundary/config.ts";
import { SECURITY_MODES, type SecurityMode } from "../../../kernel/boundary/security-mode.ts";
import { isZone } from "../../../kernel/core/model/zone.ts";
import {
  warnIfMeantToDisable,
  type OptionLocator,
  createOptionLocator,
  PROBLEMS_PER_FILE_MAX,
  type ProblemReporter,
  readOptions,
  optionReaders,
  optionSpellings,
  type OptionValues,
} from "../../config/yaml-options.ts";
import { IMAGE_OPTIONS, readImageSettings } from "./image-settings.ts";
import { type ConfigProblem, quoteForMessage } from "../../config/config-problem.ts";
import { parseRate } from "./values/bandwidth.ts";

const CERTIFICATE_OPTIONS = ["tls-certificate", "tls-key", "tls-authority"] as const;
/** Keep this list in sync with `docs/reference/configuration.md`. */
export const SERVER_OPTIONS = [
  "zone",
  "upload-rate",
  "download-rate",
  "enforce-download-keys",
  "mode",
  ...CERTIFICATE_OPTIONS,
  "page-names",
  ...IMAGE_OPTIONS,
  "directories",
] as const;
const OPTION_SPELLINGS = optionSpellings(SERVER_OPTIONS);

/** The TLS and HTTP settings of `server.yaml`. The cluster key is in a file of its own. */
export type SecurityOptions = {
  /** The configured security mode. If null, a cluster key means `closed`. */
  readonly mode: SecurityMode | null;
  readonly certificate: CertificateFiles | null;
  /** Extra host names, such as proxies and aliases, under which the status pages may be requested. */
  readonly pageNames: readonly string[];
};
/**
 * The paths of the TLS certificate files, as written in `server.yaml`. Relative paths are resolved against the
 * configuration directory.
 */
export type CertificateFiles = {
  readonly certificate: string;
  readonly key: string;
  readonly authority: string | null;
};
export const DEFAULT_SECURITY_OPTIONS: SecurityOptions = { mode: null, certificate: null, pageNames: [] };

export type ParsedServerFile =
  | {
      readonly ok: true;
      readonly settings: ServerSettings;
      readonly security: SecurityOptions;
      readonly warnings: readonly ConfigProblem[];
      readonly locate: OptionLocator;
    }
  | { readonly ok: false; readonly problems: readonly ConfigProblem[] };

export function parseServerFile(file: string, bytes: Uint8Array): ParsedServerFile {
  const { values, problems, report, warnings, warn, positionOf } = readOptions(
    file,
    bytes,
    OPTION_SPELLINGS,
    "zone: NAME",
  );
  if (values === null) return { ok: false, problems: problems.slice(0, PROBLEMS_PER_FILE_MAX) };
  const reader = optionReaders(values, report);
  const { textAt, number, names } = reader;
  const zone = textAt("zone");
  if (zone !== null && !isZone(zone.text))
    report(
      zone.offset,
      `zone is ${quoteForMessage(zone.text)}`,
      "use up to 32 letters, digits, dots, hyphens and underscores",
    );
  warnIfMeantToDisable(values, "zone", "zone", warn);
  for (const option of CERTIFICATE_OPTIONS) warnIfMeantToDisable(values, option, "file", warn);
  const settings: ServerSettings = {
    zone: zone?.text ?? DEFAULT_SETTINGS.zone,
    uploadRate: number("upload-rate", parseRate) ?? DEFAULT_SETTINGS.uploadRate,
    downloadRate: number("download-rate", parseRate) ?? DEFAULT_SETTINGS.downloadRate,
    enforceDownloadKeys: names("enforce-download-keys").map(({ text }) => text),
    ...readImageSettings(values, dirname(file), report, warn),
  };
  const security = readSecurityOptions(values, reader, report);
  if (problems.length > 0) return { ok: false, problems: problems.slice(0, PROBLEMS_PER_FILE_MAX) };
  return {
    ok: true,
    settings,
    security,
    warnings,
    locate: createOptionLocator(values, OPTION_SPELLINGS, positionOf),
  };
}

type ServerOption = (typeof SERVER_OPTIONS)[number];
type ServerOptionReaders = ReturnType<typeof optionReaders<ServerOption>>;

function readSecurityOptions(
  values: OptionValues<ServerOption>,
  { textAt, names }: ServerOptionReaders,
  report: ProblemReporter,
): SecurityOptions {
  const pageNames = names("page-names").map(({ text, offset }) => normaliseHostName(text, offset, report));
  const mode = textAt("mode");
  const configuredMode = SECURITY_MODES.find((each) => each === mode?.text) ?? null;
  if (mode !== null && configuredMode === null)
    report(mode.offset, `mode is ${quoteForMessage(mode.text)}`, "use closed, mixed or open");
  const [certificate, key, authority] = CERTIFICATE_OPTIONS.map(textAt);
  const first = CERTIFICATE_OPTIONS.find((option) => values.has(option));
  for (const option of ["tls-certificate", "tls-key"] as const)
    if (first !== undefined && !values.has(option))
      report(values.get(first)?.keyOffset ?? 0, `${first} is set without ${option}`, `add ${option}: FILE`);
  if (!certificate || !key) return { mode: configuredMode, certificate: null, pageNames };
  const files = { certificate: certificate.text, key: key.text, authority: authority?.text ?? null };
  return { mode: configuredMode, certificate: files, pageNames };
}

/** Normalises a name to the form used in the `Host` header: lower case, with non-ASCII letters in Punycode. */
function normaliseHostName(text: string, offset: number, report: ProblemReporter): string {
  const name = /[/\\?#%]/.test(text) ? "" : domainToASCII(text).replace(/\.$/, "");
  if (name.length > 253 || !/^[\w-]+(\.[\w-]+)*$/.test(name)) {
    const remedy = "use a DNS name such as ciruela.example.org, without a scheme, port, path or wildcard";
    report(offset, `page-names contains ${quoteForMessage(text)}`, remedy);
  }
  return name;
}
