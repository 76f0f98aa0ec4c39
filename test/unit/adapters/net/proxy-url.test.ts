/** Tests the parsing of proxy URLs. */
import { expect, test } from "vitest";
import { parseProxyUrl } from "../../../../adapters/net/proxy/proxy-url.ts";

test.each(["http://ci:12#x@proxy:3128", "ci:a/b@proxy", "http://ci:a?b@proxy"])(
  "explains that the password in %s must be percent-encoded",
  (url) => {
    expect(parseProxyUrl(url)).toMatchObject({ ok: false, detail: expect.stringContaining("%23") });
  },
);

test("decodes a percent-encoded password", () => {
  expect(parseProxyUrl("http://ci:a%23b@proxy:3128/")).toMatchObject({ value: { credentials: "ci:a#b" } });
});
