/** Splits a page's HTML into the documents of the search index: one for each section, and one for each entry. */

type SearchDocument = { readonly anchor: string; readonly titles: string[]; readonly text: string };

const HEADING = /<h([1-6]) id="([^"]*)"[^>]*>(.*?)<a class="header-anchor".*?<\/h\1>/g;
const ENTRY = /<tr id="([^"]*)" data-entry="([^"]*)"/g;

function withoutTags(html: string): string {
  return html.replaceAll(/<[^>]*>/g, "");
}

export function* splitIntoDocuments(_file: string, html: string): Generator<SearchDocument> {
  const headings = [...html.matchAll(HEADING)];
  const titlesByLevel: string[] = [];
  for (const [at, { 0: heading, 1: level, 2: anchor = "", 3: title = "", index }] of headings.entries()) {
    titlesByLevel.length = Number(level) - 1;
    titlesByLevel.push(withoutTags(title).trim());
    const titles = titlesByLevel.filter(Boolean);
    const content = html.slice(index + heading.length, headings[at + 1]?.index);
    yield { anchor, titles, text: withoutTags(content) };
    // An entry is found by its name. Its text belongs to the section.
    for (const [, id = "", names = ""] of content.matchAll(ENTRY))
      yield { anchor: id, titles: [...titles, names], text: "" };
  }
}
