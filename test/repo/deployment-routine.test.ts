/** Keeps the decisions of release commands in the kernel, and the manual's tables of guards and roles equal to the kernel's. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { GUARDS } from "../../kernel/client/deployment/guards.ts";
import { ROLES } from "../../kernel/reconciliation/version-role.ts";
import { tableBelow } from "../support/doc-tables.ts";

test("only the adapter that runs the uploader handles its jobs", () => {
  const files = readdirSync("adapters", { recursive: true, encoding: "utf8" }).filter(
    (name) => name.endsWith(".ts") && /\bUploadJob\b/.test(readFileSync(`adapters/${name}`, "utf8")),
  );
  expect(files).toEqual(["client/upload/run-upload.ts"]);
});

test("the manual's table of guards has exactly the cells of the kernel's", () => {
  const columns = {
    deploy: "`sync`",
    promote: "`promote`",
    change: "Named files",
    put_tree: "`patch --put DIR`",
    mount: "`mount commit`",
    rollback: "`rollback`",
    retry: "`release retry`",
    stop: "`release stop`",
  };
  expect(Object.keys(columns)).toEqual(Object.keys(GUARDS));
  const header = `| The version | ${Object.values(columns).join(" | ")} |`;
  expect(readFileSync("docs/versions.md", "utf8").split("\n")).toContain(header);
  const stated = tableBelow("docs/versions.md", "Guards").map(([label, ...cells]) => [
    /\((\w+)\)$/.exec(label ?? "")?.[1],
    ...cells,
  ]);
  expect(stated).toEqual(
    Object.keys(GUARDS.deploy).map((guard) => [guard, ...Object.values(GUARDS).map((rules) => rules[guard])]),
  );
});

test("the manual states what each role inherits", () => {
  const approvals = { none: "No", accepted: "If its key is still accepted", recorded: "Yes" };
  const expected = Object.entries(ROLES).map(([role, { event, author, message, expiry, approval }]) => [
    `\`${role}\``,
    event === null ? "None" : `\`${event}\``,
    ...[author, message, expiry].map((isInherited) => (isInherited ? "Yes" : "No")),
    approvals[approval],
  ]);
  // One column covers both the author and the message.
  const stated = tableBelow("docs/versions.md", "Roles").map(([role, , event, author, ...rest]) => [
    role,
    event,
    author,
    author,
    ...rest,
  ]);
  expect(stated).toEqual(expected);
});
