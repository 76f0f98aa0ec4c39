/** Checks that the manual answers common questions, and that a reader of the README can find the answers. */
import { posix } from "node:path";
import { expect, test } from "vitest";
import { readPages } from "./read-pages.ts";
import { USER_QUESTIONS } from "./user-questions.ts";

const pages = new Map(readPages().map((page) => [page.path, page]));

function pagesLinkedFrom(path: string): readonly string[] {
  const links = pages.get(path)?.links ?? [];
  return links.map(({ to }) => posix.join(posix.dirname(path), to.replace(/#.*/, "")));
}

const withinOneLink = pagesLinkedFrom("README.md");
const withinTwoLinks = [...withinOneLink, ...withinOneLink.flatMap(pagesLinkedFrom)];

test.each(USER_QUESTIONS)("answers within two links of the README: %s", (_question, section, fact) => {
  const [path = "", anchor = ""] = section.split("#");
  const answer = pages.get(path)?.sections.get(anchor);
  expect(answer, `${section} exists`).toBeDefined();
  expect(answer?.replaceAll(/\s+/g, " ")).toMatch(fact);
  expect(withinTwoLinks).toContain(path);
});
