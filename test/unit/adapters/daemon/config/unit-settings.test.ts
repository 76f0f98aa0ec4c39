/** Tests `reload` and `restart` in `server.yaml`, and the polkit rule that allows them. */
import { readFileSync } from "node:fs";
import { runInNewContext } from "node:vm";
import { expect, onTestFinished, test, vi } from "vitest";
import { formatPolkitRule, unitActionsOf } from "../../../../../adapters/daemon/config/polkit-rule.ts";
import { parseServerFile } from "../../../../../adapters/daemon/config/server-file.ts";
import {
  findHookErrors,
  hookWarnings,
} from "../../../../../adapters/daemon/config/warnings/hook-warnings.ts";
import { type ServerSettings, settingsOf } from "../../../../../kernel/boundary/config.ts";

const parse = (text: string) => parseServerFile("server.yaml", Buffer.from(text));

function parseSettings(text: string): ServerSettings {
  const parsed = parse(text);
  if (!parsed.ok) throw new Error(JSON.stringify(parsed.problems));
  return parsed.settings;
}

const NGINX = { verb: "reload", unit: "nginx.service" } as const;
const APP = { verb: "restart", unit: "app.service" } as const;
const SETTINGS = parseSettings(`reload: [nginx.service, nginx.service]
directories:
  app: {restart: [app.service], after: smoke-test, hook-directory: /empty}
  site: {after: none, hook-directory: /empty}
  flags: {reload: []}
  rates: {reload: none}
`);

test.each([
  ["other", { command: [], units: [NGINX], settleMs: 2_000, timeoutMs: 60_000 }],
  ["site", { command: [], units: [NGINX], settleMs: 2_000, timeoutMs: 60_000 }],
  [
    "app",
    { command: ["smoke-test"], units: [APP, NGINX], settleMs: 2_000, timeoutMs: 60_000, directory: "/empty" },
  ],
  ["flags", null],
  ["rates", null],
])("the directory %s inherits reload, restart and after separately", (key, after) => {
  expect(settingsOf(SETTINGS, key)).toEqual({ check: null, after, keepVersions: 0 });
});

test.each(["php8.4-fpm.service", "app@1.service", "app@a\\x2db.service"])(
  "accepts the service %s",
  (unit) => {
    expect(unitActionsOf(parseSettings(`restart: ['${unit}']`))).toEqual([{ verb: "restart", unit }]);
  },
);

test.each([
  "nginx",
  "reboot.target",
  "*.service",
  "app@[12].service",
  "app@.service",
  "-H.service",
  "/a.service",
  'a".service',
  "a.service b.service",
  "a.service\n",
  `${"a".repeat(248)}.service`,
  "ciruela-server.service",
  "ciruela-server@2.service",
])("rejects the unit %j", (unit) => {
  expect(parse(`zone: a\nreload: [${JSON.stringify(unit)}]`)).toMatchObject({
    problems: [{ line: 2, what: expect.stringContaining("reload contains") }],
  });
});

test("inherits the settling time, and rejects one above ten minutes", () => {
  const settings = parseSettings(`restart: [app.service]
service-settle-time: 30s
directories: {fast: {service-settle-time: 0s}, slow: {after: smoke-test}}`);
  expect(["fast", "slow"].map((key) => settingsOf(settings, key).after?.settleMs)).toEqual([0, 30_000]);
  expect(parse("service-settle-time: 11m")).toMatchObject({
    problems: [{ remedy: "use a duration from 0s to 10 minutes" }],
  });
});

test("rejects a service that is not in a list", () => {
  expect(parse("reload: nginx.service")).toMatchObject({ problems: [{ what: "reload is not a list" }] });
});

test("warns if systemctl is missing", () => {
  vi.stubEnv("PATH", "/no/such/directory");
  onTestFinished(() => void vi.unstubAllEnvs());
  const config = { settings: parseSettings("reload: [nginx.service]"), directories: [], locators: new Map() };
  const what = "reload needs systemctl, which cannot be started: it was not found in PATH";
  expect(hookWarnings("/etc/ciruela", config)).toMatchObject([{ what }]);
  expect(findHookErrors(config, "site")).toEqual([{ option: "after", what }]);
});

test.each([
  ["ciruela", "manage-units", NGINX, "yes"],
  ["ciruela", "manage-units", APP, "yes"],
  ["ciruela", "manage-units", { ...NGINX, verb: "restart" }, undefined],
  ["ciruela", "manage-units", { ...NGINX, verb: "start" }, "yes"],
  ["ciruela", "manage-units", { ...NGINX, verb: "reset-failed" }, "yes"],
  ["ciruela", "manage-units", { ...APP, verb: "reset-failed" }, "yes"],
  ["ciruela", "manage-units", { ...APP, verb: "start" }, undefined],
  ["ciruela", "manage-units", { ...APP, verb: "stop" }, undefined],
  ["ciruela", "manage-units", { ...APP, unit: "ssh.service" }, undefined],
  ["ciruela", "manage-units", {}, undefined],
  ["ciruela", "manage-unit-files", NGINX, undefined],
  ["www-data", "manage-units", NGINX, undefined],
])("for %s, %s and %j, the polkit rule returns %s", (user, id, details: Record<string, string>, expected) => {
  const action = { id: `org.freedesktop.systemd1.${id}`, lookup: (name: string) => details[name] };
  const addRule = (rule: (action: unknown, subject: unknown) => unknown) => rule(action, { user });
  const polkit = { addRule, Result: { YES: "yes" } };
  expect(runInNewContext(formatPolkitRule(unitActionsOf(SETTINGS)), { polkit })).toBe(expected);
});

test("the manual shows the generated polkit rule", () => {
  const page = readFileSync("docs/reference/configuration.md", "utf8");
  expect(page).toContain(formatPolkitRule(unitActionsOf(SETTINGS)));
});
