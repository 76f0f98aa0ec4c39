/** Tests how the dashboard displays untrusted text. */
import { expect, test } from "vitest";
import { escapeBidiControls } from "../../../../../../../adapters/daemon/dashboard/browser/components/format.ts";

test("escapes bidirectional controls, and keeps line breaks and right-to-left letters", () => {
  expect(escapeBidiControls("a\u202eb\u2067\u061c\n\u05d0")).toBe("a\\u202eb\\u2067\\u061c\n\u05d0");
});
