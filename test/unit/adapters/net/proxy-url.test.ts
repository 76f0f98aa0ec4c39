/** Tests the parsing of proxy URLs. */
import { expect, test } from "vitest";
import { parseProxyUrl, proxyWithoutCredentials } from "../../../../adapters/net/proxy/proxy-url.ts";

test.each(["http://ci:12#x@proxy:3128", "ci:a/b@proxy", "http://ci:a?b@proxy"])(
  "explains that the password in %s must be percent-encoded",
  (url) => {
    expect(parseProxyUrl(url)).toMatchObject({ ok: false, detail: expect.stringContaining("%23") });
  },
);

test.each([
  ["ci:a%23b", "ci:a#b"],
  ["builder:top=10%", "builder:top=10%"],
  ["me:50%off=yes^%41", "me:50%off=yes^A"],
  ["me:p%E9ss", "me:p\xe9ss"],
  ["me:péss", "me:p\xc3\xa9ss"],
  ["CORP\\me:se:cret", "CORP\\me:se:cret"],
  ["me:%2541", "me:%41"],
  ["token", "token:"],
  ["me@example.org:p@ss", "me@example.org:p@ss"],
])("sends the credentials %j as %j", (typed, credentials) => {
  for (const scheme of ["http://", ""])
    expect(parseProxyUrl(`${scheme}${typed}@proxy:3128/`)).toMatchObject({
      value: { credentials, host: "proxy", label: "http://proxy:3128" },
    });
});

test("keeps the case and the users of SSH alternatives", () => {
  const url = "ssh://Jump_1 ssh://me@corp@web1:2222 ssh://[::1] ssh://me@[10.0.0.1]:22";
  const hosts = [
    { destination: "Jump_1", port: null },
    { destination: "me@corp@web1", port: 2222 },
    { destination: "::1" },
    { destination: "me@10.0.0.1", port: 22 },
  ];
  expect(parseProxyUrl(url)).toMatchObject({ value: { hosts, credentials: null } });
  expect(proxyWithoutCredentials(url)).toBe(url);
});

test.each([
  "",
  "-v",
  "-l@a",
  "me@-v",
  "a$(b)",
  "`b`@a",
  "a%h",
  "a\nb",
  "me:secret@a",
  "a:0",
  "a:65536",
  "a/b",
  "a http://b",
])("rejects the SSH host %j", (host) => {
  expect(parseProxyUrl(`ssh://${host}`)).toMatchObject({ ok: false });
});
