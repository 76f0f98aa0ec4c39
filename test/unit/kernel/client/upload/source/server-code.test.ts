/** Tests the recognition of server code on the file names of typical projects and builds. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { scanDirectoryIndex } from "../../../../../../adapters/client/local/local-index.ts";
import { serverCodeOf } from "../../../../../../kernel/client/upload/source/server-code.ts";
import { writeFileTree } from "../../../../../support/rig/cluster-rig.ts";

async function recognise(names: string): Promise<string | null> {
  const source = mkdtempSync(join(tmpdir(), "ciruela-code-"));
  onTestFinished(() => rmSync(source, { recursive: true }));
  writeFileTree(source, Object.fromEntries(names.split(" ").map((name) => [name, ""])));
  const index = await scanDirectoryIndex(source);
  if (!index.ok) throw new Error(index.detail);
  const code = serverCodeOf(index.value);
  return code && `${code.language} ${code.file}`;
}

test.each([
  ["WordPress", "index.php wp-load.php readme.html wp-admin/index.php", "PHP index.php"],
  ["Laravel", "artisan package.json public/index.php vendor/autoload.php", "PHP public/index.php"],
  ["PHP pages", "a/b.css www/list.php www/show.php", "PHP www/list.php"],
  ["Flask", "app.py templates/index.html", "Python app.py"],
  ["Django", "blog/a/b/models.py blog-old/c/views.py site/wsgi.py", "Python site/wsgi.py"],
  ["FastAPI", "requirements.txt app/main.py app/models.py", "Python app/main.py"],
  ["a Node.js server", "server.mjs page.txt", "Node.js server.mjs"],
  ["Express", "package.json app.js public/index.html node_modules/a/index.js", "Node.js app.js"],
  ["NestJS", "package.json dist/main.js node_modules/a/index.js", "Node.js dist/main.js"],
  ["Next.js", "package.json .next/required-server-files.json", "Node.js .next/required-server-files.json"],
  ["Nuxt", "nitro.json public/_nuxt/a.js server/index.mjs", "Node.js server/index.mjs"],
])("recognises %s", async (_, names, expected) => expect(await recognise(names)).toBe(expected));

test.each([
  ["a Vite build", "index.html assets/index-BxK3_a9Q.js assets/server-D1x9aaQ2.js"],
  ["bundles without a page", "main.js app.js vendor.js manifest.json"],
  ["a library for a CDN", "package.json index.js dist/index.js"],
  ["a site that links to its dependencies", "index.html app.js package.json node_modules/a/index.js"],
  ["a site with a development server", "index.html server.js package.json"],
  ["a site with form handlers", "index.html contact.php subscribe.php"],
  ["a React project", "package.json public/index.html src/index.js node_modules/flatted/php/flatted.php"],
  ["a Vue project", "package.json index.html src/main.ts node_modules/a/index.js"],
  ["a manual with examples", "index.html _downloads/app.py examples/wsgi.py"],
  ["a PyScript page", "index.html main.py game.py"],
  ["a model", "config.json model.safetensors modeling_x.py configuration_x.py requirements.txt"],
  ["a data set with its script", "train.csv main.py"],
  ["a package mirror", "simple/flask/index.html packages/flask-3.0.0-py3-none-any.whl"],
  ["configuration", "flags.json config.php"],
])("is silent about %s", async (_, names) => expect(await recognise(names)).toBeNull());
