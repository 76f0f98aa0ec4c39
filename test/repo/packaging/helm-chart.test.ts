/** Compares the Helm chart's files with the server, without Helm. The system tests render and install the chart. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { DIRECTORY_OPTIONS } from "../../../adapters/daemon/config/directory-file.ts";
import { IMAGE_OPTIONS } from "../../../adapters/daemon/config/image-settings.ts";
import { SERVER_OPTIONS } from "../../../adapters/daemon/config/server-file.ts";
import { UNIT_VERBS } from "../../../kernel/boundary/config.ts";
import { loadDaemonSet } from "./kubernetes-manifests.ts";

type Schema = {
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema;
};

const keysOf = (schema: Schema | undefined): ReadonlySet<string> =>
  new Set(Object.keys(schema?.properties ?? {}));

test("the chart and the manifest have the version of the package", () => {
  const { version } = JSON.parse(readFileSync("package.json", "utf8")) as { version: string };
  const chart: unknown = parse(readFileSync("packaging/helm/ciruela/Chart.yaml", "utf8"));
  expect(chart).toMatchObject({ version, appVersion: version });
  expect(loadDaemonSet().spec.template.spec.containers[0].image.split(":").at(-1)).toBe(version);
});

test("the chart's schema accepts exactly the server's configuration keys", () => {
  const schema = JSON.parse(readFileSync("packaging/helm/ciruela/values.schema.json", "utf8")) as Schema;
  const { server, directories } = schema.properties ?? {};
  const withoutSystemd = (options: readonly string[]) =>
    new Set(options.filter((each) => !UNIT_VERBS.some((verb) => verb === each)));
  expect(keysOf(server)).toEqual(withoutSystemd(SERVER_OPTIONS));
  expect(keysOf(server?.properties?.["directories"]?.additionalProperties)).toEqual(
    withoutSystemd(IMAGE_OPTIONS),
  );
  expect(keysOf(directories?.additionalProperties)).toEqual(
    new Set(DIRECTORY_OPTIONS.filter((each) => each !== "directory")),
  );
});
