/** Configures the documentation site. Set DOCS_BASE, such as `/ciruela/`, if the site is not served from the root of its host. */
import { join } from "node:path";
import { slug } from "github-slugger";
import { defineConfig, type MarkdownRenderer, type Plugin } from "vitepress";
import { buildSidebar, buildTopBar } from "./navigation.ts";
import { plantBugs } from "./plant-bugs.ts";
import { PLAYGROUND_LINK } from "./playground-page.ts";
import { INDEX_OPTIONS } from "./search.ts";
import { splitIntoDocuments } from "./search-documents.ts";
import { readText, REPOSITORY, stagePages } from "./stage-pages.ts";
import { allowLineBreaks, markTables } from "./tables.ts";

const PAGES = join(import.meta.dirname, "pages");
const { description } = JSON.parse(readText("package.json")) as { readonly description: string };
const ICON = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 32 32"><circle cx="16" cy="19" r="12" fill="#8e3a80"/><path d="M16 8c0-5 4-7 10-7 0 5-4 7-10 7" fill="#4c9a52"/></svg>`;
const ICON_URL = `data:image/svg+xml,${encodeURIComponent(ICON)}`;

/** The theme's search dialog has no option for ranking, so this gives it our index class in place of MiniSearch. */
const useManualSearch: Plugin = {
  name: "manual-search",
  enforce: "pre",
  resolveId: (id, importer) =>
    id === "minisearch" && importer?.includes("VPLocalSearchBox") === true
      ? join(import.meta.dirname, "search.ts")
      : null,
  // The dialog collects excerpts only from headings. This adds the rows of entries.
  transform(source, id) {
    if (!id.endsWith("VPLocalSearchBox.vue")) return null;
    const unmount = "app.unmount()";
    if (!source.includes(unmount)) throw new Error("the theme's search dialog has changed");
    const collectRows = `div.querySelectorAll('tr[id]').forEach((row) => map!.set(row.id, '<table class="prose">' + row.outerHTML.replace(/ id="[^"]*"/, '') + '</table>'))`;
    return source.replace(unmount, `${collectRows}; ${unmount}`);
  },
};

/** Stops Vue from changing the text. */
function keepTextLiteral(markdown: MarkdownRenderer): void {
  // Vue would drop a line break between two elements, and join their words.
  markdown.renderer.rules["softbreak"] = () => " ";
  // It would also evaluate `{{ }}` in inline code, as in the expressions of GitHub Actions and Helm.
  markdown.renderer.rules["code_inline"] = (tokens, at) =>
    `<code v-pre>${allowLineBreaks(markdown.utils.escapeHtml(tokens[at]?.content ?? ""))}</code>`;
}

stagePages(PAGES);

export default defineConfig({
  title: "Ciruela",
  description,
  lang: "en-GB",
  base: process.env["DOCS_BASE"] ?? "/",
  srcDir: PAGES,
  head: [["link", { rel: "icon", href: ICON_URL }]],
  metaChunk: true,
  markdown: {
    // The pages must mean the same here as on GitHub.
    anchor: { slugify: (heading) => slug(heading) },
    attrs: { disable: true },
    linkify: false,
    config: (markdown) => markdown.use(keepTextLiteral).use(markTables),
  },
  vite: { plugins: [useManualSearch], worker: { plugins: () => [plantBugs(REPOSITORY)] } },
  themeConfig: {
    logo: ICON_URL,
    nav: [PLAYGROUND_LINK, ...buildTopBar(["Tutorial", "Guides", "Reference", "Development"])],
    sidebar: buildSidebar(),
    outline: [2, 3],
    search: {
      provider: "local",
      options: {
        detailedView: true,
        miniSearch: { options: INDEX_OPTIONS, _splitIntoSections: splitIntoDocuments },
      },
    },
  },
});
