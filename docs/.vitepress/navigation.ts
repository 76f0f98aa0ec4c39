/** Derives the site's navigation from the manual's front page, so that the list of pages exists only once. */
import type { DefaultTheme } from "vitepress";
import { readText, resolveLink, stagedPathOf } from "./stage-pages.ts";

const FRONT_PAGE = "docs/README.md";
const LINK = /\[([^\]]+)\]\(([^)#]+)\)/g;
/** The groups that newcomers need. The others stay collapsed until one of their pages is open. */
const EXPANDED_GROUPS = new Set(["Tutorial", "Guides"]);

type Link = { readonly text: string; readonly link: string };
type Group = { readonly text: string; readonly items: Link[] };

function urlOf(path: string): string {
  return `/${stagedPathOf(path).replace(/index\.md$|\.md$/, "")}`;
}

/** Each second-level heading is a group, and the links below it are its pages. */
function readGroups(): readonly Group[] {
  const [, ...sections] = readText(FRONT_PAGE).split(/^## /m);
  return sections.map((section) => ({
    text: section.slice(0, section.indexOf("\n")),
    items: Array.from(section.matchAll(LINK), ([, text = "", link = ""]) => ({
      text: text.charAt(0).toUpperCase() + text.slice(1),
      link: urlOf(resolveLink(FRONT_PAGE, link)),
    })),
  }));
}

export function buildSidebar(): DefaultTheme.SidebarItem[] {
  const overview = [
    { text: "Overview", link: urlOf("README.md") },
    { text: "Contents", link: urlOf(FRONT_PAGE) },
  ];
  const groups = readGroups().map((group) => ({ ...group, collapsed: !EXPANDED_GROUPS.has(group.text) }));
  return [{ items: overview }, ...groups];
}

/** Links to the first page of each named group, and highlights the group of the current page. */
export function buildTopBar(names: readonly string[]): DefaultTheme.NavItem[] {
  return readGroups()
    .filter(({ text }) => names.includes(text))
    .map(({ text, items }) => ({
      text,
      link: items[0]?.link ?? urlOf(FRONT_PAGE),
      activeMatch: `^(?:${items.map(({ link }) => link).join("|")})$`,
    }));
}
