/** Tests the parser for `server.yaml`. */
import { expect, test } from "vitest";
import { DEFAULT_SETTINGS } from "../../../../../kernel/boundary/config.ts";
import {
  DEFAULT_SECURITY_OPTIONS,
  parseServerFile,
} from "../../../../../adapters/daemon/config/server-file.ts";

function parse(text: string, file = "server.yaml") {
  return parseServerFile(file, Buffer.from(text));
}

test.each([
  ["", null],
  ["zone: frankfurt\n", "frankfurt"],
  ["\ufeff# where it stands\r\nzone: 'eu-1.a'\r\n", "eu-1.a"],
  ["_note: anything\nzone: 12\n", "12"],
])("parses the zone from %j", (text, zone) => {
  expect(parse(text)).toEqual({
    ok: true,
    warnings: [],
    locate: expect.any(Function),
    settings: { ...DEFAULT_SETTINGS, zone },
    security: DEFAULT_SECURITY_OPTIONS,
  });
});

test.each([
  ["upload-rate: 10MB\n", { uploadRate: 10_000_000 }],
  ["upload_rate: 10MiB\ndownload-rate: 500kB\n", { uploadRate: 10_485_760, downloadRate: 500_000 }],
  ["download-rate: 2G\n", { downloadRate: 2_000_000_000 }],
  ["download-rate: 100K\n", { downloadRate: 100_000 }],
  ["download-rate: 1_000_000\n", { downloadRate: 1_000_000 }],
])("parses the bandwidth limits from %j", (text, rates) => {
  expect(parse(text)).toEqual({
    ok: true,
    warnings: [],
    locate: expect.any(Function),
    settings: { ...DEFAULT_SETTINGS, ...rates },
    security: DEFAULT_SECURITY_OPTIONS,
  });
});

test("parses the list of directories in enforce-download-keys", () => {
  const settings = { ...DEFAULT_SETTINGS, enforceDownloadKeys: ["site", "blog"] };
  expect(parse("enforce_download_keys: [site, blog]\n")).toMatchObject({ ok: true, settings });
});

test.each([
  [
    "enforce-download-keys: site\n",
    1,
    "enforce-download-keys is not a list",
    "write enforce-download-keys: [NAME, NAME]",
  ],
  ["zone: a b\n", 1, 'zone is "a b"', "use up to 32 letters, digits, dots, hyphens and underscores"],
  ["\nzone: [a]\n", 2, "zone is not a single value", "write zone: VALUE"],
  ["zone:\n", 1, "zone is empty", "add a value after the colon"],
  ["zones: a\n", 1, 'unknown option "zones"', "did you mean zone?"],
  ["upload-rate: 10\n", 1, 'upload-rate is "10"', "use at least 100kB, or remove the option for no limit"],
  [
    "zone: a\ndownload-rate: 10Mbit\n",
    2,
    'download-rate is "10Mbit"',
    "use bytes per second, such as 10MB or 500kB",
  ],
  ["upload-rate: 10 MB\n", 1, 'upload-rate is "10 MB"', "use bytes per second, such as 10MB or 500kB"],
  ["download-rates: 1M\n", 1, 'unknown option "download-rates"', "did you mean download-rate?"],
  ["frankfurt\n", 1, "not a YAML mapping", 'write lines such as "zone: NAME"'],
])(
  "the server.yaml parser rejects %j, and reports the line number and a remedy",
  (text, line, what, remedy) => {
    expect(parse(text)).toMatchObject({ ok: false, problems: [{ file: "server.yaml", line, what, remedy }] });
  },
);

test.each([
  ["mode: mixed\n", { mode: "mixed" }],
  ["mode: closed\n", { mode: "closed" }],
  [
    "tls-certificate: a.pem\ntls-key: /etc/b.pem\n",
    { certificate: { certificate: "a.pem", key: "/etc/b.pem", authority: null } },
  ],
  [
    "tls_authority: c.pem\ntls_certificate: a.pem\ntls_key: b.pem\nmode: closed\n",
    { mode: "closed", certificate: { certificate: "a.pem", key: "b.pem", authority: "c.pem" } },
  ],
])("parses the security options from %j", (text, security) => {
  expect(parse(text)).toMatchObject({ ok: true, security: { ...DEFAULT_SECURITY_OPTIONS, ...security } });
});

test.each([
  ["zone: a\nmode: tls\n", 2, 'mode is "tls"', "use closed, mixed or open"],
  ["tls-certificate: a.pem\n", 1, "tls-certificate is set without tls-key", "add tls-key: FILE"],
  ["\ntls-key: a.pem\n", 2, "tls-key is set without tls-certificate", "add tls-certificate: FILE"],
])(
  "the server.yaml parser rejects the security options %j, and reports the line number and a remedy",
  (text, line, what, remedy) => {
    expect(parse(text)).toMatchObject({ ok: false, problems: [{ file: "server.yaml", line, what, remedy }] });
  },
);

const DEFAULT_IMAGE_SETTINGS = DEFAULT_SETTINGS.everywhere;
const NGINX = { command: ["nginx", "-t", "-p", "{}"], timeoutMs: 60_000 };

test.each([
  ["check: [nginx, -t, -p, '{}']\n", { check: NGINX }],
  ["check: [nginx, -t, -p, {}]\n", { check: NGINX }],
  ["check: nginx -t  -p {}\n", { check: NGINX }],
  ["after: /usr/bin/true\nhook-timeout: 5s\n", { after: { command: ["/usr/bin/true"], timeoutMs: 5_000 } }],
  ["keep_versions: 5\n", { keepVersions: 5 }],
  ["mtime-step: 1ms\n", { mtimeStepMs: 1 }],
])("applies the top-level setting %j to all base directories", (text, settings) => {
  expect(parse(text)).toMatchObject({
    ok: true,
    settings: { everywhere: { ...DEFAULT_IMAGE_SETTINGS, ...settings } },
  });
});

test("per-directory settings override the top-level ones, and inherit the rest", () => {
  const text = `check: nginx -t -p {}
keep-versions: 3
directories:
  site:
    keep-versions: 9
    hook-timeout: 10min
  rates: {check: none, mtime-step: 1ms}
`;
  const directories = new Map([
    ["site", { ...DEFAULT_IMAGE_SETTINGS, check: { ...NGINX, timeoutMs: 600_000 }, keepVersions: 9 }],
    ["rates", { ...DEFAULT_IMAGE_SETTINGS, keepVersions: 3, mtimeStepMs: 1 }],
  ]);
  expect(parse(text)).toMatchObject({ ok: true, settings: { directories } });
});

test("applies top-level hook-directory and hook-timeout to per-directory hooks", () => {
  const text = `hook-directory: empty
hook-timeout: 5s
directories:
  site: {check: /bin/site}
  rates: {check: /bin/rates, hook-directory: /srv/empty, hook-timeout: 6s}
  search: {check: /bin/search, hook-directory: none}
`;
  const parsed = parse(text, "/etc/ciruela/server.yaml");
  expect(parsed.ok && [...parsed.settings.directories].map(([, { check }]) => check)).toEqual([
    { command: ["/bin/site"], timeoutMs: 5_000, directory: "/etc/ciruela/empty" },
    { command: ["/bin/rates"], timeoutMs: 6_000, directory: "/srv/empty" },
    { command: ["/bin/search"], timeoutMs: 5_000, directory: "{}" },
  ]);
});

test.each([
  ["check: nginx -t && true\n", 1, 'check is "nginx -t && true"'],
  ["check: ['']\n", 1, "check does not specify a program"],
  ["keep-versions: -1\n", 1, 'keep-versions is "-1"'],
  ["keep-versions: 101\n", 1, 'keep-versions is "101"'],
  ["mtime-step: 10ms\n", 1, 'mtime-step is "10ms"'],
  ["hook-timeout: 10\n", 1, 'hook-timeout is "10"'],
  ["hook-timeout: 10ms\n", 1, 'hook-timeout is "10ms"'],
  ["hook-directory:\n", 1, "hook-directory is empty"],
  ["hook-directory: [/srv]\n", 1, "hook-directory is not a single value"],
  ['hook-directory: "/srv/\\0"\n', 1, 'hook-directory is "/srv/\\u0000"'],
  ["directories: [site]\n", 1, "directories is not a mapping"],
  ["directories:\n  site: 3\n", 2, "not a YAML mapping"],
  ["directories:\n  site: {}\n  check: [a]\n", 3, "check is an option, but a name is expected here"],
  ["directories:\n  site:\n    zone: a\n", 3, 'unknown option "zone"'],
])(
  "the server.yaml parser rejects the hook or retention setting %j, and reports the line number",
  (text, line, what) => {
    expect(parse(text)).toMatchObject({ ok: false, problems: [{ line, what }] });
  },
);

test("normalises page-names to the form that browsers send in the Host header", () => {
  const pageNames = ["ciruela.example.org", "xn--bcher-kva.example"];
  expect(parse("page-names: [Ciruela.Example.org., bücher.example]\n")).toMatchObject({
    security: { pageNames },
  });
});

test.each(["https://a.example", "a.example:443", "a.example/ciruela", "*.example", "a b", "a..example", ""])(
  "rejects %j as an entry in page-names",
  (name) => {
    expect(parse(`zone: a\npage-names: ["${name}"]\n`)).toMatchObject({
      ok: false,
      problems: [{ line: 2, remedy: expect.stringContaining("without a scheme, port, path or wildcard") }],
    });
  },
);
