/**
 * Ranks search results in the browser, for keywords as well as for whole questions.
 *
 * Each section of a page is one document. MiniSearch scores the sections with BM25 over stemmed words, and the results
 * list the best section of each page. If the query names a code, an option or a setting, its entries come first.
 * The build and the browser must both use `INDEX_OPTIONS`.
 */
import MiniSearch, { type Options, type SearchResult } from "minisearch";
import { stemmer } from "stemmer";
import { isEntryUrl, namesOf } from "./entries.ts";

const STOP_WORDS = new Set(
  `a about although am an and are as at be been but by can could did do does for from had has have how i if in into is it its
  may me much must my of on or our s should so than that the their them then there these they this to was we were what when
  where which while who why will with would you your`.split(/\s+/),
);
/** The manual writes these verbs as two words and their nouns as one, and a search for either should find both. */
const PHRASAL_VERBS: readonly (readonly [verb: RegExp, noun: string])[] = [
  [/\bback(?:s|ed|ing)?\s+up\b/gi, "backup"],
  [/\broll(?:s|ed|ing)?\s+(back|out)\b/gi, "roll$1"],
  [/\bset(?:s|ting)?\s+up\b/gi, "setup"],
  [/\btim(?:e|es|ed|ing)\s+out\b/gi, "timeout"],
];
const FIELD_WEIGHTS = { title: 2, titles: 0.5, text: 1 };
/** MiniSearch's default floor `d` favours long tables, which contain almost every word once. */
const BM25 = { k: 2, b: 0.75, d: 0 };
/** A guide ranks above an equally good match in the reference, and both rank above the pages for contributors. */
const PAGE_WEIGHTS: readonly (readonly [url: RegExp, weight: number])[] = [
  [/\/(?:dev|project)\/|\/contents\.html/, 0.4],
  [/\/reference\//, 0.6],
];
/** A page's second-best section counts for this share of its score, the third for the square of it, and so on. */
const SECTION_DECAY = 0.5;
const TYPING_ERRORS_PER_LETTER = 0.25;
/** If several pages define a name, their entries appear in this order, before those of other pages. */
const ENTRY_PAGES = ["configuration", "project-file", "setup", "reasons", "server", "cli"].map(
  (name) => `/reference/${name}.html`,
);
/** An option such as `--dry-run` has an entry for each command, and those must leave space for the guides. */
const ENTRIES_MAX = 6;
/** Matches a word that cannot be ordinary English, such as `--retain`, `no_space` or `keep-versions`. */
const IDENTIFIER = /^-|\w[-_]\w/;

/** Splits text into words. A name such as `keep-versions` or `peers.txt` counts both as a whole and as its parts. */
function tokenise(text: string): string[] {
  const plain = PHRASAL_VERBS.reduce(
    (result, [verb, noun]) => result.replace(verb, noun),
    text.replaceAll(/&#?\w+;/g, " "),
  );
  return (plain.match(/[\p{L}\p{N}]+(?:[-_.][\p{L}\p{N}]+)*/gu) ?? []).flatMap((name) => {
    const parts = name.split(/[-_.]/);
    return parts.length > 1 ? [name, ...parts] : parts;
  });
}

function toTerm(word: string): string | null {
  const lowerCase = word.toLowerCase();
  // The Porter stemmer reduces "deploy" to "deploi", but "deployment" to "deploy".
  return STOP_WORDS.has(lowerCase) ? null : stemmer(lowerCase).replace(/y$/, "i");
}

export const INDEX_OPTIONS = { tokenize: tokenise, processTerm: toTerm };

function findSections(index: MiniSearch, query: string): readonly SearchResult[] {
  const exact = { prefix: false, fuzzy: false, processTerm: (term: string) => term };
  const isUnknown = (term: string): boolean => index.search(term, exact).length === 0;
  const isStillTyping = /\w$/.test(query);
  return index.search(query, {
    boost: FIELD_WEIGHTS,
    bm25: BM25,
    boostDocument: (id: string) => PAGE_WEIGHTS.find(([url]) => url.test(id))?.[1] ?? 1,
    prefix: (_term, at, terms) => isStillTyping && at === terms.length - 1,
    fuzzy: (term) => isUnknown(term) && TYPING_ERRORS_PER_LETTER,
  });
}

/** The dialog highlights the keys of `match` wherever they occur. A stem is not a word, so this prefers the query's own words. */
function toHighlights(match: SearchResult["match"], query: string): SearchResult["match"] {
  const words = new Map(tokenise(query).map((word) => [toTerm(word), word]));
  return Object.fromEntries(Object.entries(match).map(([term, fields]) => [words.get(term) ?? term, fields]));
}

/** Finds the entries that the whole query names, or else an identifier in it, as in a pasted error message. */
function findEntries(entries: readonly SearchResult[], query: string): readonly SearchResult[] {
  const words: readonly string[] = query.match(/[\w-]+/g) ?? [];
  const named = (names: readonly string[]): readonly SearchResult[] =>
    entries.filter((entry) => namesOf(String(entry["title"])).some((name) => names.includes(name)));
  const exact = named([query.trim()]);
  const found = exact.length > 0 ? exact : named(words.filter((word) => IDENTIFIER.test(word)));
  // In `rollback --to`, the other word selects one command's entry.
  const isInNamedSection = ({ titles }: SearchResult): number =>
    Number(
      exact.length === 0 &&
        String(titles.at(-1))
          .split(" ")
          .some((word) => words.includes(word)),
    );
  const pageRank = ({ id }: SearchResult): number => {
    const rank = ENTRY_PAGES.findIndex((page) => String(id).includes(page));
    return rank < 0 ? ENTRY_PAGES.length : rank;
  };
  return found
    .toSorted((a, b) => isInNamedSection(b) - isInNamedSection(a) || pageRank(a) - pageRank(b))
    .slice(0, ENTRIES_MAX);
}

function findPages(index: MiniSearch, query: string): SearchResult[] {
  const pages = new Map<string, [SearchResult, ...SearchResult[]]>();
  for (const section of findSections(index, query)) {
    const page = String(section.id).replace(/#.*/, "");
    const sections = pages.get(page);
    if (sections === undefined) pages.set(page, [section]);
    else sections.push(section);
  }
  const results = Array.from(pages.values(), (sections) => ({
    ...sections[0],
    match: toHighlights(sections[0].match, query),
    score: sections.reduce((sum, { score }, rank) => sum + score * SECTION_DECAY ** rank, 0),
  }));
  return results.sort((a, b) => b.score - a.score);
}

/** The part of MiniSearch's interface that the theme's search dialog uses. */
export default {
  loadJSON(json: string, options: Options): { search(query: string): SearchResult[] } {
    const index = MiniSearch.loadJSON(json, { ...options, ...INDEX_OPTIONS });
    const entries = index.search(MiniSearch.wildcard, { filter: ({ id }) => isEntryUrl(String(id)) });
    // Entries would distort the word statistics by which sections are ranked.
    index.removeAll(entries.map(({ id, title, titles }) => ({ id, title, titles, text: "" })));
    return { search: (query) => [...findEntries(entries, query), ...findPages(index, query)] };
  },
};
