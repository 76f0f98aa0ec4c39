/** Runs the Python recipe with gunicorn. Every request imports a dependency, which pip has installed, and reads a file by name. */
import { expect, test } from "vitest";
import { writeFileTree } from "../../support/rig/cluster-rig.ts";
import { writeBuild } from "./scenario.ts";
import {
  BROKEN_VERSION,
  expectRecoveryFromBrokenBuilds,
  runServiceRecipe,
  type ServiceRecipe,
} from "./service-recipe.ts";

/** The broken version fails only after the settling time. */
const applicationOf = (version: number): string => `
import importlib, pathlib, sys, time
import library
${version === BROKEN_VERSION ? "time.sleep(3); import missing" : ""}

def application(environ, start_response):
    time.sleep(0.05)
    sys.modules.pop("library", None)
    library = importlib.import_module("library")
    data = pathlib.Path(__file__).with_name("data.txt").read_text()
    start_response("200 OK", [])
    return [f"${version} {library.VERSION} {data}".encode()]
`;

const wheelOf = (version: number): Readonly<Record<string, string>> => ({
  "library.py": `VERSION = ${version}`,
  [`library-${version}.dist-info/METADATA`]: `Metadata-Version: 2.1\nName: library\nVersion: ${version}\n`,
  [`library-${version}.dist-info/WHEEL`]: "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
  [`library-${version}.dist-info/RECORD`]: "",
});

const PYTHON: ServiceRecipe = {
  heading: "Python",
  locksLiveVersion: true,
  survivesBrokenBuild: true,
  async build({ machine, page }, version) {
    const wheel = `library-${version}-py3-none-any.whl`;
    writeFileTree(machine.inProject(`wheel-${version}`), wheelOf(version));
    await machine.outputOf(`echo ./${wheel} > requirements.txt
      cd wheel-${version}; python3 -m zipfile -c ../${wheel} *`);
    writeBuild(machine, { "app.py": applicationOf(version), "data.txt": `${version}` });
    await machine.outputOf(`export PIP_NO_INDEX=1\n${page.command("pip install")}`);
  },
  async finish({ machine }) {
    const { stderr } = await machine.run("cd /srv/ciruela/app/current; python3 -B -v -c 'import library'");
    expect(stderr).toMatch(/library\.\S+\.pyc matches/);
  },
};

test("gunicorn fails no request, and its workers keep their version if they are not reloaded", async () => {
  expect((await runServiceRecipe(PYTHON)).failures).toEqual([]);
});

test("a Python build that cannot start fails its deployment, and the site recovers", () =>
  expectRecoveryFromBrokenBuilds(PYTHON));
