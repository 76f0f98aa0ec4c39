/** Tests the parsing of proxy URLs. */
import { expect, test } from "vitest";
import { parseProxyUrl } from "../../../../adapters/net/proxy/proxy-url.ts";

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
