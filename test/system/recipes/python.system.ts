/** Runs the Python recipe with gunicorn. Every request imports a module and reads a file by name. */
import { expect, test } from "vitest";
import { runRecipe, writeBuild } from "./scenario.ts";

const applicationOf = (version: number): string => `
import importlib, pathlib, sys, time

def application(environ, start_response):
    time.sleep(0.05)
    sys.modules.pop("library", None)
    library = importlib.import_module("library")
    data = pathlib.Path(__file__).with_name("data.txt").read_text()
    start_response("200 OK", [])
    return [f"${version} {library.VERSION} {data}".encode()]
`;

test("gunicorn fails no request, and its workers keep their version if they are not reloaded", async () => {
  const { failures } = await runRecipe("127.0.220", {
    heading: "Python",
    name: "app",
    locksLiveVersion: true,
    async build({ machine, page }, version) {
      writeBuild(machine, {
        "app.py": applicationOf(version),
        "library.py": `VERSION = ${version}`,
        "data.txt": `${version}`,
      });
      await machine.outputOf(page.command("compileall"));
    },
    start: ({ machine }) => machine.startUnit("app"),
    request: ({ machine }) => machine.request(),
    async finish({ machine }) {
      const { stderr } = await machine.run("cd /srv/ciruela/app/current; python3 -B -v -c 'import library'");
      expect(stderr).toMatch(/library\.\S+\.pyc matches/);
    },
  });
  expect(failures).toEqual([]);
});
