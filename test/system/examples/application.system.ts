/** Runs `examples/application` with its supervisor. */
import { expect, test } from "vitest";
import { keepExample } from "../../support/rig/example-process.ts";

test("the application never mixes two releases, and outlives a release that cannot start", async () => {
  const example = await keepExample("application");
  const pages = [...example.log().matchAll(/^Code of release (\d), page of release (\d)$/gm)];
  expect(pages.map(([, code, page]) => `${code}${page}`)).toEqual(["11", "11", "22", "11", "11"]);

  const readPage = async () => (await example.fetchFrom(1, "/")).text();
  const crash = `import { writeFileSync } from "node:fs"; writeFileSync("$PWD/crashed", ""); process.exit(1);`;
  const deployCrash = `cp app/server.mjs saved; cat > app/server.mjs <<END\n${crash}\nEND\nciruela sync`;
  expect(await example.shell(deployCrash)).toMatchObject({ status: 0 });
  await expect.poll(() => example.shell("test -e crashed")).toMatchObject({ status: 0 });
  expect(await readPage()).toBe("Code of release 1, page of release 1\n");
  // The last line is the example's syntax error.
  expect(await example.shell("sed '$d' saved > app/server.mjs; ciruela sync")).toMatchObject({ status: 0 });
  await expect.poll(readPage).toBe("Code of release 2, page of release 2\n");
  example.signal("SIGINT");
  await example.expectCleanExit(130);
});
